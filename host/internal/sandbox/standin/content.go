package standin

import (
	"bytes"
	"encoding/json"
	"maps"
	"math/big"
	"slices"
)

// Content is an expected result or body in a sample. A JSON string stands for that very text, and any other JSON value
// stands for an equal JSON document.
type Content struct {
	text        string
	Set, isJSON bool
}

// UnmarshalJSON implements json.Unmarshaler.
func (c *Content) UnmarshalJSON(b []byte) error {
	c.Set = true
	if b[0] == '"' {
		return json.Unmarshal(b, &c.text)
	}
	c.text = string(b)
	c.isJSON = true
	return nil
}

// Matches reports whether b is the expected content. If no content is set, everything matches.
func (c Content) Matches(b []byte) bool {
	if !c.isJSON {
		return !c.Set || c.text == string(b)
	}
	want, _ := parseJSON([]byte(c.text))
	got, ok := parseJSON(b)
	return ok && sameJSON(want, got)
}

// String returns the content for the test's output. JSON is printed on one line.
func (c Content) String() string {
	var line bytes.Buffer
	if c.isJSON && json.Compact(&line, []byte(c.text)) == nil {
		return line.String()
	}
	return c.text
}

// parseJSON decodes one value. Numbers keep all their digits.
func parseJSON(b []byte) (v any, ok bool) {
	d := json.NewDecoder(bytes.NewReader(b))
	d.UseNumber()
	ok = json.Valid(b) && d.Decode(&v) == nil
	return v, ok
}

// sameJSON compares results of parseJSON. Numbers are compared by their exact value, so 14.0 equals 14.
func sameJSON(a, b any) bool {
	switch a := a.(type) {
	case map[string]any:
		b, ok := b.(map[string]any)
		return ok && maps.EqualFunc(a, b, sameJSON)
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, sameJSON)
	case json.Number:
		b, _ := b.(json.Number)
		x, okX := new(big.Rat).SetString(string(a))
		y, okY := new(big.Rat).SetString(string(b))
		return a == b || okX && okY && x.Cmp(y) == 0
	}
	return a == b
}
