package records

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/engine"
)

// redacted takes the place of a value.
const redacted = "redacted"

// alwaysRedacted are headers that hold passwords.
var alwaysRedacted = []string{"Authorization", "Proxy-Authorization", "Cookie", "Set-Cookie"}

// minSecret is the length from which a secret of the handler is replaced wherever it stands. Shorter ones would also
// hit other text.
const minSecret = 6

// redactor replaces values in a record. The same values are replaced in a run that is compared with it, so that both
// sides stay equal.
type redactor struct {
	names   []string // of headers and JSON fields
	secrets []secretText
}

// secretText is a form in which a secret of the handler can appear, and what takes its place.
type secretText struct{ text, mark string }

func newRedactor(names []string, secrets map[string]string) redactor {
	d := redactor{names: names}
	for name, value := range secrets {
		if len(value) < minSecret {
			continue
		}
		for _, form := range secretForms {
			text := form.encode(value)
			if !slices.ContainsFunc(d.secrets, func(s secretText) bool { return s.text == text }) {
				d.secrets = append(d.secrets, secretText{text, "[secret." + name + form.place + "]"})
			}
		}
	}
	// A secret can be a part of another one.
	slices.SortFunc(d.secrets, func(a, b secretText) int {
		return cmp.Or(len(b.text)-len(a.text), strings.Compare(a.text, b.text))
	})
	return d
}

// secretForms are the ways in which programs write a text into a body or a URL.
var secretForms = []struct {
	place  string
	encode func(string) string
}{
	{"", func(s string) string { return s }},
	{" in JSON", func(s string) string { return inJSON(s, false) }},
	{" in Go's JSON", func(s string) string { return inJSON(s, true) }},
	{" in a form", url.QueryEscape},
	{" in a URL", inURL},
	{" in JavaScript's URL", func(s string) string { return unescaped.Replace(inURL(s)) }},
	{" in JavaScript's form", func(s string) string { return urlSearchParams.Replace(url.QueryEscape(s)) }},
	{" in Python's path", func(s string) string { return strings.ReplaceAll(inURL(s), "%2F", "/") }},
	{" in Go's path", url.PathEscape},
}

func inJSON(s string, escapeHTML bool) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(escapeHTML)
	if e.Encode(s) != nil { // not possible for a text
		return s
	}
	return strings.Trim(b.String(), "\n")[1 : b.Len()-2]
}

func inURL(s string) string { return strings.ReplaceAll(url.QueryEscape(s), "+", "%20") }

// unescaped is what encodeURIComponent leaves as it is, other than Go and Python.
var unescaped = strings.NewReplacer("%21", "!", "%27", "'", "%28", "(", "%29", ")", "%2A", "*")

// urlSearchParams is how URLSearchParams differs from Go and Python.
var urlSearchParams = strings.NewReplacer("~", "%7E", "%2A", "*")

// redact changes only r itself, not what its fields refer to.
func (d redactor) redact(r *engine.Record) {
	r.Headers = d.header(r.Headers)
	r.Payload, r.State = d.body(r.Payload), d.body(r.State)
	r.Output, r.NewState = d.body(r.Output), d.body(r.NewState)
	r.End.Text = string(d.withoutSecrets([]byte(r.End.Text)))
	r.Calls = slices.Clone(r.Calls)
	for i := range r.Calls {
		c := &r.Calls[i]
		c.Target = string(d.withoutSecrets([]byte(c.Target)))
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
				values[i] = string(d.withoutSecrets([]byte(values[i])))
			}
		}
		out[name] = values
	}
	return out
}

func (d redactor) withoutSecrets(b []byte) []byte {
	for _, s := range d.secrets {
		if bytes.Contains(b, []byte(s.text)) {
			b = bytes.ReplaceAll(b, []byte(s.text), []byte(s.mark))
		}
	}
	return b
}

// reveal puts the handler's secrets back, so that a replay finds and asks for the same as the recorded run. Like
// redact, it changes only r itself.
func (d redactor) reveal(r *engine.Record) {
	r.Headers, r.Payload, r.State = d.headerWithSecrets(r.Headers), d.withSecrets(r.Payload), d.withSecrets(r.State)
	r.Calls = slices.Clone(r.Calls)
	for i := range r.Calls {
		c := &r.Calls[i]
		c.Target = string(d.withSecrets([]byte(c.Target)))
		c.Header, c.Body = d.headerWithSecrets(c.Header), d.withSecrets(c.Body)
		if c.Answer != nil {
			a := *c.Answer
			a.Header, a.Body = d.headerWithSecrets(a.Header), d.withSecrets(a.Body)
			c.Answer = &a
		}
	}
}

func (d redactor) headerWithSecrets(h map[string][]string) map[string][]string {
	out := http.Header(h).Clone()
	for _, values := range out {
		for i := range values {
			values[i] = string(d.withSecrets([]byte(values[i])))
		}
	}
	return out
}

func (d redactor) withSecrets(b []byte) []byte {
	for _, s := range d.secrets {
		b = bytes.ReplaceAll(b, []byte(s.mark), []byte(s.text))
	}
	return b
}

// body replaces the secrets last, because a mark in the place of a number is not valid JSON.
func (d redactor) body(b []byte) []byte { return d.withoutSecrets(d.withoutFields(b)) }

// withoutFields replaces the values of the named fields, at any depth, if b is JSON. All other bytes stay as they are.
func (d redactor) withoutFields(b []byte) []byte {
	if len(d.names) == 0 || !json.Valid(b) {
		return b
	}
	var out []byte
	kept := 0 // what of b is in out
	for _, v := range d.values(b) {
		if d.inSecret(b, v) { // withoutSecrets would no longer find the rest of it
			continue
		}
		out = append(append(out, b[kept:v.from]...), standIn(b[v.from])...)
		kept = v.to
	}
	return append(out, b[kept:]...)
}

// inSecret reports whether a value is a part of a secret that is itself JSON.
func (d redactor) inSecret(b []byte, v span) bool {
	return slices.ContainsFunc(d.secrets, func(s secretText) bool {
		n := len(s.text)
		return n > v.to-v.from && bytes.Contains(b[max(0, v.to-n):min(len(b), v.from+n)], []byte(s.text))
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
