package redact

import (
	"bytes"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/fields"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Sample returns a record without what d redacts, and without all else that looks like a secret, apart from the fields in keep.
// masked has the names of those other fields. Only the parts that a sample stores are safe: the message, the targets and the
// answers. Sample does not change what r refers to.
func (d Redactor) Sample(r engine.Record, keep []string) (_ engine.Record, masked []string) {
	f := fields.NewFinder(keep)
	before := r.Calls
	r.Calls = slices.Clone(before)
	packings, plain := make([]*fields.Packing, len(before)), make([][]byte, len(before))
	for i, c := range before {
		if c.Answer == nil {
			continue
		}
		a := *c.Answer
		r.Calls[i].Answer = &a
		var ok bool
		if plain[i], packings[i], ok = fields.Unpack(a.Body, a.Header.Get("Content-Encoding")); ok {
			a.Body = plain[i]
		} else if string(a.Body) != redacted {
			a.Body = fields.Apply(a.Body, f.Unreadable("body", a.Body))
		}
	}
	d.always = nil // the Finder knows these headers too, and lists them
	d.Redact(&r)
	maskRecord(f, &r)
	for i, c := range r.Calls {
		switch a := c.Answer; {
		case a == nil:
		case bytes.Equal(a.Body, plain[i]):
			a.Body = before[i].Answer.Body
		default:
			a.Body = packings[i].Pack(a.Body)
			for name := range a.Header {
				if checksum.MatchString(name) {
					delete(a.Header, name)
				}
			}
		}
	}
	return r, f.Found()
}

// checksum matches the headers by which a client would refuse a masked body.
var checksum = lazy.Regexp(`(?i)^(content-(length|md5)|(content-|repr-)?digest|x-amz-(crc32|checksum-.*)|x-goog-hash|x-ms-content-crc64)$`)

// maskRecord changes the headers and answers of r, so these must be copies.
func maskRecord(f *fields.Finder, r *engine.Record) {
	for _, c := range r.Calls {
		f.Learn("body", c.Body)
		eachHeader(c.Header, func(name string, value []byte) []byte {
			f.Learn(name, value)
			return value
		})
	}
	eachText(r, f.Edits)
	eachText(r, func(_ string, text []byte) []fields.Edit { return f.Copies(text) })
	for i, c := range r.Calls {
		if hasFreeTarget(c) {
			r.Calls[i].Target = f.InPath(c.Target)
		}
	}
}

// hasFreeTarget reports whether a replay finds a call's answer also if the target is masked. A statement of SQL must stay, and
// has no values.
func hasFreeTarget(c engine.OutsideCall) bool {
	_, op := builtin.Of(c.Name)
	return !op.Tentative && !op.Piecewise
}

// eachText edits the texts that a sample stores. find gets each with a name.
func eachText(r *engine.Record, find func(name string, text []byte) []fields.Edit) {
	edit := func(name string, text []byte) []byte { return fields.Apply(text, find(name, text)) }
	for _, s := range allStreams(r) {
		overwrite(s, find("body", s.pieces().Joined()))
	}
	eachHeader(r.Headers, edit)
	r.Payload = edit("payload", r.Payload)
	for i, c := range r.Calls {
		if hasFreeTarget(c) {
			r.Calls[i].Target = string(edit("url", []byte(c.Target)))
		}
		if _, op := builtin.Of(c.Name); c.Answer != nil && !op.Piecewise {
			eachHeader(c.Answer.Header, edit)
			c.Answer.Body = edit(nameOfAnswer(c), c.Answer.Body)
			c.Answer.Error = string(edit("error", []byte(c.Answer.Error)))
		}
	}
}

func eachHeader(h map[string][]string, edit func(name string, value []byte) []byte) {
	for name, values := range h {
		for i, value := range values {
			values[i] = string(edit(name, []byte(value)))
		}
	}
}

var oneWord = lazy.Regexp(`^[^\s{\[<=]{8,}=*\s*$`)

// nameOfAnswer returns the name for a whole answer. If that is one word, only the target can tell that it is a secret.
func nameOfAnswer(c engine.OutsideCall) string {
	path, _, _ := strings.Cut(c.Target, "?")
	segments := strings.Split(path, "/")
	if strings.Contains(path, "://") {
		segments = segments[3:]
	}
	if i := slices.IndexFunc(segments, fields.IsSecret); i >= 0 && hasFreeTarget(c) && oneWord.Match(c.Answer.Body) {
		return segments[i]
	}
	return "body"
}

// overwrite applies edits to a stream. Each value keeps its length, which the protocol may have announced.
func overwrite(s stream, all []fields.Edit) {
	text := s.pieces().Joined()
	for _, e := range all {
		copy(text[e.From:e.To], e.StandIn+strings.Repeat(" ", e.To-e.From))
	}
	for _, body := range s {
		*body, text = slices.Clip(text[:len(*body)]), text[len(*body):]
	}
}
