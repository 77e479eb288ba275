// Package secrets finds the values of secrets in texts, in the forms in which programs write them.
package secrets

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net/url"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// shortest is the length from which a secret is replaced wherever it stands. Shorter ones would also hit other text.
const shortest = 6

// Form is a way in which a secret can appear, and what takes its place. Records and journals store the marks.
type Form struct{ Text, Mark string }

// Set has the forms of some secrets, longest first, because a secret can be a part of another one.
type Set []Form

// Of returns the set of secrets that are given by their names.
func Of(values map[string]string) (set Set) {
	for name, value := range values {
		if len(value) < shortest {
			continue
		}
		for _, form := range encodings {
			text := form.encode(value)
			if !slices.ContainsFunc(set, func(f Form) bool { return f.Text == text }) {
				set = append(set, Form{text, "[secret." + name + form.place + "]"})
			}
		}
	}
	slices.SortFunc(set, func(a, b Form) int { return cmp.Or(len(b.Text)-len(a.Text), strings.Compare(a.Text, b.Text)) })
	return set
}

// Hide returns b with marks in the place of secrets. It does not change b.
func (s Set) Hide(b []byte) []byte {
	for _, f := range s {
		if bytes.Contains(b, []byte(f.Text)) {
			b = bytes.ReplaceAll(b, []byte(f.Text), []byte(f.Mark))
		}
	}
	return b
}

// Reveal is the opposite of Hide.
func (s Set) Reveal(b []byte) []byte {
	for _, f := range s {
		b = bytes.ReplaceAll(b, []byte(f.Mark), []byte(f.Text))
	}
	return b
}

var encodedMark = lazy.Regexp(`(\[secret\.[^] ]+) in [^]]+\]`)

// PlainMarks takes the encoding out of each mark. Whether an encoding changes a secret depends on its value.
func PlainMarks(b []byte) []byte {
	if !encodedMark.Match(b) {
		return b
	}
	return encodedMark.ReplaceAll(b, []byte("$1]"))
}

// encodings are the ways in which programs write a text into a body or a URL.
var encodings = []struct {
	place  string
	encode func(string) string
}{
	{"", func(s string) string { return s }},
	{" in JSON", func(s string) string { return InJSON(s, false) }},
	{" in Go's JSON", func(s string) string { return InJSON(s, true) }},
	{" in a form", url.QueryEscape},
	{" in a URL", inURL},
	{" in JavaScript's URL", func(s string) string { return unescaped.Replace(inURL(s)) }},
	{" in JavaScript's form", func(s string) string { return urlSearchParams.Replace(url.QueryEscape(s)) }},
	{" in Python's path", func(s string) string { return strings.ReplaceAll(inURL(s), "%2F", "/") }},
	{" in Go's path", url.PathEscape},
}

// InJSON returns a text as it stands between the quotes of JSON.
func InJSON(s string, escapeHTML bool) string {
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
