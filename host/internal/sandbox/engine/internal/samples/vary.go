package samples

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// If all samples set a variable, but not all messages do, the samples cannot show that it stays. A variation that lacks a
// field, or has another value there, can.

const (
	maxVariations = 256
	maxItems      = 8 // that are varied in an array
)

// Variation is a sample with one change.
type Variation struct {
	Sample
	Change string // such as "without coupon"
}

// Vary returns variations of the payloads and headers, and then of the answers that are not fixed. It makes each change once.
func Vary(all []Sample, fixed func(*capability.Call) bool) []Variation {
	var made []Variation
	add := func(s Sample, change string, apply func(*Sample)) {
		if len(made) < maxVariations && !slices.ContainsFunc(made, func(v Variation) bool { return v.Change == change }) {
			apply(&s)
			made = append(made, Variation{s, change})
		}
	}
	for _, s := range all {
		for _, e := range editsOf(s.Payload, "payload") {
			add(s, e.change, func(s *Sample) { s.Payload = e.apply(s.Payload) })
		}
		add(s, "with slow answers", (*Sample).slowDown)
		add(s, "with another subject", func(s *Sample) { s.Subject += "other" })
		for _, name := range s.Headers.Names() {
			add(s, "without the header "+name, func(s *Sample) {
				s.Headers = maps.Clone(s.Headers)
				delete(s.Headers, name)
			})
		}
	}
	for _, s := range all {
		for i, c := range s.Calls {
			if c.Answer == nil || fixed(&c) || !json.Valid(c.Answer.Body) {
				continue
			}
			for _, e := range editsOf(c.Answer.Body, "value") {
				add(s, fmt.Sprintf("%s in answer %d", e.change, i+1), func(s *Sample) {
					s.Calls = slices.Clone(s.Calls)
					s.Calls[i].Answer = new(*c.Answer)
					s.Calls[i].Answer.Body = e.apply(c.Answer.Body)
				})
			}
		}
	}
	return made
}

// slowDown gives timers the time to send what the samples have left in a buffer.
func (s *Sample) slowDown() {
	s.Calls = slices.Clone(s.Calls)
	for i, c := range s.Calls {
		if c.Answer != nil {
			s.Calls[i].Answer = new(*c.Answer)
			s.Calls[i].Answer.At += int64(15 * time.Second)
		}
	}
}

// edit replaces a range of a text. The rest stays as it is, because the order of fields may matter.
type edit struct {
	change   string
	from, to int
	with     string
}

func (e edit) apply(b []byte) []byte { return slices.Concat(b[:e.from], []byte(e.with), b[e.to:]) }

func editsOf(text []byte, name string) []edit {
	if !json.Valid(text) {
		return []edit{{"with an empty " + name, 0, len(text), ""}, {"with another " + name, 0, len(text), another(string(text))}}
	}
	return appendEdits(nil, bytes.TrimSpace(text), len(text)-len(bytes.TrimLeft(text, " \t\r\n")), name)
}

// appendEdits adds the edits of a valid JSON value that begins at an offset. Names with $ are the host's own.
func appendEdits(all []edit, value []byte, at int, name string) []edit {
	end := at + len(value)
	if value[0] != '{' && value[0] != '[' {
		if value[0] == 'n' || strings.HasPrefix(name, "$") {
			return all
		}
		return append(all, edit{"with another " + name, at, end, anotherValue(value)}, edit{"with null for " + name, at, end, "null"})
	}
	d := json.NewDecoder(bytes.NewReader(value))
	_, _ = d.Token() // nothing here can fail on valid JSON
	for n := 0; d.More() && len(all) < maxVariations; n++ {
		from, inner := at+int(d.InputOffset()), fmt.Sprintf("%s[%d]", name, min(n, maxItems))
		if value[0] == '{' {
			key, _ := d.Token()
			inner = key.(string)
		}
		var member json.RawMessage
		_ = d.Decode(&member)
		to := at + int(d.InputOffset())
		if !strings.HasPrefix(inner, "$") {
			without := edit{"without " + inner, from, to, ""}
			if n == 0 { // the others begin with their comma
				without.to += bytes.IndexByte(value[to-at:], ',') + 1
			}
			all = append(all, without)
		}
		all = appendEdits(all, member, to-len(member), inner)
	}
	return all
}

func anotherValue(value []byte) string {
	var text string
	switch {
	case value[0] == 't':
		return "false"
	case value[0] == 'f':
		return "true"
	case json.Unmarshal(value, &text) == nil:
		b, _ := json.Marshal(another(text)) // a string always fits
		return string(b)
	}
	return another(string(value))
}

// another changes the first letter or digit, so that an address, a date or a number still looks like one.
func another(text string) string {
	for i, r := range text {
		switch {
		case r == '1', r == 'a', r == 'A':
			return text[:i] + string(r+1) + text[i+1:]
		case '0' <= r && r <= '9':
			return text[:i] + "1" + text[i+1:]
		case 'a' <= r && r <= 'z':
			return text[:i] + "a" + text[i+1:]
		case 'A' <= r && r <= 'Z':
			return text[:i] + "A" + text[i+1:]
		}
	}
	return text + "a"
}
