package records

import (
	"bytes"
	"encoding/json"
	"net/http"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/secrets"
)

// redacted takes the place of a value.
const redacted = "redacted"

// alwaysRedacted are headers that hold passwords.
var alwaysRedacted = []string{"Authorization", "Proxy-Authorization", "Cookie", "Set-Cookie"}

// redactor replaces values in a record. The same values are replaced in a run that is compared with it, so that both
// sides stay equal.
type redactor struct {
	names   []string // of headers and JSON fields
	secrets secrets.Set
}

func newRedactor(names []string, values map[string]string) redactor {
	return redactor{names, secrets.Of(values)}
}

// redact changes only r itself, not what its fields refer to.
func (d redactor) redact(r *engine.Record) {
	r.Headers = d.header(r.Headers)
	r.Payload, r.State = d.body(r.Payload), d.body(r.State)
	r.Output, r.NewState = d.body(r.Output), d.body(r.NewState)
	r.End.Text = string(d.secrets.Hide([]byte(r.End.Text)))
	r.Calls = slices.Clone(r.Calls)
	for i := range r.Calls {
		c := &r.Calls[i]
		c.Target = string(d.secrets.Hide([]byte(c.Target)))
		c.Header, c.Body = http.Header(d.header(c.Header)), d.body(c.Body)
		if c.Answer != nil {
			a := *c.Answer
			a.Header, a.Body = http.Header(d.header(a.Header)), d.body(a.Body)
			c.Answer = &a
		}
	}
	r.Sends = slices.Clone(r.Sends)
	for i := range r.Sends {
		m := &r.Sends[i].Message
		m.Headers, m.Payload = d.header(m.Headers), d.body(m.Payload)
	}
}

func (d redactor) named(name string) bool {
	return slices.ContainsFunc(d.names, func(n string) bool { return strings.EqualFold(n, name) })
}

func (d redactor) header(h map[string][]string) map[string][]string {
	if h == nil {
		return nil
	}
	out := make(map[string][]string, len(h))
	for name, values := range h {
		values = slices.Clone(values)
		hide := d.named(name) || slices.ContainsFunc(alwaysRedacted, func(n string) bool { return strings.EqualFold(n, name) })
		for i := range values {
			if hide {
				values[i] = redacted
			} else {
				values[i] = string(d.secrets.Hide([]byte(values[i])))
			}
		}
		out[name] = values
	}
	return out
}

// reveal puts the handler's secrets back, so that a replay finds and asks for the same as the recorded run. Like
// redact, it changes only r itself.
func (d redactor) reveal(r *engine.Record) {
	r.Headers, r.Payload, r.State = d.headerWithSecrets(r.Headers), d.secrets.Reveal(r.Payload), d.secrets.Reveal(r.State)
	r.Calls = slices.Clone(r.Calls)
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

func (d redactor) headerWithSecrets(h map[string][]string) map[string][]string {
	out := http.Header(h).Clone()
	for _, values := range out {
		for i := range values {
			values[i] = string(d.secrets.Reveal([]byte(values[i])))
		}
	}
	return out
}

// body replaces the secrets last, because a mark in the place of a number is not valid JSON.
func (d redactor) body(b []byte) []byte { return d.secrets.Hide(d.withoutFields(b)) }

// withoutFields replaces the values of the named fields, at any depth, if b is JSON. All other bytes stay as they are.
func (d redactor) withoutFields(b []byte) []byte {
	if len(d.names) == 0 || !json.Valid(b) {
		return b
	}
	var out []byte
	kept := 0 // what of b is in out
	for _, v := range d.values(b) {
		if d.inSecret(b, v) { // Hide would no longer find the rest of it
			continue
		}
		out = append(append(out, b[kept:v.from]...), standIn(b[v.from])...)
		kept = v.to
	}
	return append(out, b[kept:]...)
}

// inSecret reports whether a value is a part of a secret that is itself JSON.
func (d redactor) inSecret(b []byte, v span) bool {
	return slices.ContainsFunc(d.secrets, func(s secrets.Form) bool {
		n := len(s.Text)
		return n > v.to-v.from && bytes.Contains(b[max(0, v.to-n):min(len(b), v.from+n)], []byte(s.Text))
	})
}

// standIn returns a value of the same type as the one that begins with c, so that the handler can still read it.
func standIn(c byte) string {
	switch c {
	case '"':
		return `"` + redacted + `"`
	case '{':
		return "{}"
	case '[':
		return "[]"
	case 't', 'f':
		return "false"
	case 'n':
		return "null"
	}
	return "0"
}

type span struct{ from, to int }

// values returns where the values of the named fields are. b is valid JSON.
func (d redactor) values(b []byte) (found []span) {
	t := json.NewDecoder(bytes.NewReader(b))
	t.UseNumber()
	type level struct{ object, value bool } // value: a field's value comes next
	var stack []level
	for {
		token, err := t.Token()
		if err != nil { // the end
			return found
		}
		if delim, ok := token.(json.Delim); ok && (delim == '}' || delim == ']') {
			stack = stack[:len(stack)-1]
			continue
		}
		if n := len(stack); n > 0 && stack[n-1].object {
			top := &stack[n-1]
			top.value = !top.value
			if name, ok := token.(string); ok && top.value && d.named(name) {
				var v json.RawMessage
				if t.Decode(&v) != nil {
					return found
				}
				to := int(t.InputOffset())
				found = append(found, span{to - len(v), to})
				top.value = false
				continue
			}
		}
		if delim, ok := token.(json.Delim); ok {
			stack = append(stack, level{object: delim == '{'})
		}
	}
}
