// Package redact takes secrets and named fields out of recorded runs and samples.
package redact

import (
	"bytes"
	"net/http"
	"slices"

	"github.com/guesthand/guesthand/host/internal/base/fields"
	"github.com/guesthand/guesthand/host/internal/base/secrets"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// redacted takes the place of a value.
const redacted = fields.Redacted

// alwaysRedacted are headers that hold passwords.
var alwaysRedacted = fields.NewNames([]string{"Authorization", "Proxy-Authorization", "Cookie", "Set-Cookie"})

// Redactor replaces values in a record. The same values are replaced in a run that is compared with it, so that both
// sides stay equal.
type Redactor struct {
	names   *fields.Names // also of headers
	always  *fields.Names // only of headers
	secrets secrets.Set
	scrub   *secrets.Scrubber
	// passed are the values of the fields in one record. A handler may pass them on under another name, or in a path.
	passed fields.Passed
	// split is true if the record has streams. A field at the end of a text may then have its value in the next.
	split bool
}

// New returns a redactor for a handler's own secrets, and for the ones that the host adds to its requests.
func New(names []string, own map[string]string, added ...map[string]string) Redactor {
	return Redactor{names: fields.NewNames(names), always: alwaysRedacted, secrets: secrets.Of(own),
		scrub: secrets.NewScrubber(append(added, own)...)}
}

// Redact changes only r itself, not what its fields refer to.
func (d Redactor) Redact(r *engine.Record) {
	streams := streamsOf(r)
	d = d.knowing(*r, streams)
	d.split = len(streams) > 0
	for _, s := range streams {
		d.redactStream(s)
	}
	rewrite(r, d.header, d.incoming, d.Outgoing)
}

// PlainMarks makes a redacted record comparable with one whose secrets had other values. Like Redact, it changes only r itself.
func PlainMarks(r *engine.Record) {
	rewrite(r, func(_ string, value []byte, text change) []byte { return text(value) }, secrets.PlainMarks, secrets.PlainMarks)
}

// rewrite replaces each text of a record: with in if a replay reads it, else with out.
func rewrite(r *engine.Record, header func(name string, value []byte, text change) []byte, in, out change) {
	headers := func(h map[string][]string, text change) map[string][]string {
		h = http.Header(h).Clone()
		for name, values := range h {
			for i := range values {
				values[i] = string(header(name, []byte(values[i]), text))
			}
		}
		return h
	}
	r.Headers, r.Payload, r.State = headers(r.Headers, in), in(r.Payload), in(r.State)
	r.Output, r.NewState = out(r.Output), out(r.NewState)
	r.End.Text, r.End.Outcome.Text = out.of(r.End.Text), out.of(r.End.Outcome.Text)
	r.Calls = slices.Clone(r.Calls)
	for i := range r.Calls {
		c := &r.Calls[i]
		c.Target, c.Header, c.Body = out.of(c.Target), headers(c.Header, out), out(c.Body)
		if c.Answer != nil {
			a := *c.Answer
			a.Header, a.Body, a.Error = headers(a.Header, in), in(a.Body), out.of(a.Error)
			c.Answer = &a
		}
	}
	r.Sends = slices.Clone(r.Sends)
	for i := range r.Sends {
		m := &r.Sends[i].Message
		m.Key, m.Headers, m.Payload = out.of(m.Key), headers(m.Headers, out), out(m.Payload)
	}
}

// change returns another text, and leaves its argument as it is.
type change func([]byte) []byte

func (c change) of(text string) string { return string(c([]byte(text))) }

// Knowing returns a redactor that knows the values of the fields in a record.
func (d Redactor) Knowing(r engine.Record) Redactor { return d.knowing(r, nil) }

func (d Redactor) knowing(r engine.Record, streams []stream) Redactor {
	if d.passed = (fields.Passed{}); d.names.Empty() {
		return d
	}
	note := func(e fields.Edit) {
		// A secret gets its mark, so that a replay finds it again.
		if d.passed.Wants(e.Value) && change(d.secrets.Hide).of(e.Value) == e.Value {
			d.passed.Note(e)
		}
	}
	look := func(text []byte) []byte {
		for _, e := range d.names.Edits(text) {
			note(e)
		}
		return text
	}
	rewrite(&r, func(name string, value []byte, _ change) []byte {
		if d.names.Has(name) {
			note(fields.Edit{Value: string(value)})
		}
		return look(value)
	}, look, look)
	for _, s := range streams {
		look(s.pieces().Joined())
	}
	return d
}

func (d Redactor) header(name string, value []byte, text change) []byte {
	if d.names.Has(name) || d.always.Has(name) {
		return []byte(redacted)
	}
	return text(value)
}

// Reveal puts the handler's secrets back, so that a replay finds and asks for the same as the recorded run. Like
// Redact, it changes only r itself.
func (d Redactor) Reveal(r *engine.Record) {
	r.Headers, r.Payload, r.State = d.headerWithSecrets(r.Headers), d.secrets.Reveal(r.Payload), d.secrets.Reveal(r.State)
	for _, body := range slices.Concat(streamsOf(r)...) { // which copies r.Calls
		*body = d.secrets.RevealParts(*body)
	}
	for i := range r.Calls {
		c := &r.Calls[i]
		c.Target = string(d.secrets.Reveal([]byte(c.Target)))
		c.Header, c.Body = d.headerWithSecrets(c.Header), d.secrets.Reveal(c.Body)
		if c.Answer != nil {
			a := *c.Answer
			a.Header, a.Body = d.headerWithSecrets(a.Header), d.secrets.Reveal(a.Body)
			c.Answer = &a
		}
	}
}

func (d Redactor) headerWithSecrets(h map[string][]string) map[string][]string {
	out := http.Header(h).Clone()
	for _, values := range out {
		for i := range values {
			values[i] = string(d.secrets.Reveal([]byte(values[i])))
		}
	}
	return out
}

// Body replaces the secrets last, because a mark in the place of a number is not valid JSON.
func (d Redactor) Body(b []byte) []byte { return d.secrets.Hide(d.withoutPassed(d.withoutFields(b))) }

// incoming is Body for a text that a replay reads. If a server has echoed a secret in a form that cannot be put back, the
// replay finds the plain secret, or the mark of an injected one. Fragments stay: they may be harmless, and the handler
// may need them.
func (d Redactor) incoming(b []byte) []byte { return d.scrub.Whole(d.Body(b)) }

// Outgoing is Body for a text that a replay does not read.
func (d Redactor) Outgoing(b []byte) []byte { return d.scrub.Bytes(d.Body(b)) }

// withoutFields replaces the values of the named fields. All other bytes stay as they are.
func (d Redactor) withoutFields(b []byte) []byte {
	stays := func(e fields.Edit) bool { return d.split && e.From == len(b) || d.inSecret(b, e) }
	return fields.Apply(b, slices.DeleteFunc(d.names.Edits(b), stays))
}

// inSecret reports whether a value is a part of a secret that has fields itself. Hide would not find the rest of it.
func (d Redactor) inSecret(b []byte, v fields.Edit) bool {
	return slices.ContainsFunc(d.secrets, func(s secrets.Form) bool {
		n := len(s.Text)
		return n > v.To-v.From && bytes.Contains(b[max(0, v.To-n):min(len(b), v.From+n)], []byte(s.Text))
	})
}

// withoutPassed replaces the values in passed wherever they stand as whole words, also with escapes.
func (d Redactor) withoutPassed(b []byte) []byte {
	return d.passed.Without(b, func(e fields.Edit) bool { return d.inSecret(b, e) })
}
