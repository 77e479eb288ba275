package drivers

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// Header is a message's headers. Names keep their spelling, but upper and lower case compare
// as equal.
type Header map[string][]string

// Get returns the first value of a name and reports whether there is one.
func (h Header) Get(name string) (string, bool) {
	if v, ok := h[name]; ok && len(v) > 0 {
		return v[0], true
	}
	if len(h) == 0 {
		return "", false
	}
	found := ""
	for k, v := range h {
		// Of several spellings the smallest wins, so that the answer is always the same.
		if len(k) == len(name) && strings.EqualFold(k, name) && len(v) > 0 && (found == "" || k < found) {
			found = k
		}
	}
	if found == "" {
		return "", false
	}
	return h[found][0], true
}

// Set replaces every spelling of a name with one value. h must not be nil.
func (h Header) Set(name, value string) {
	h.Del(name)
	h[name] = []string{value}
}

// Del removes every spelling of a name.
func (h Header) Del(name string) {
	if len(h) == 0 {
		return
	}
	for k := range h {
		if len(k) == len(name) && strings.EqualFold(k, name) {
			delete(h, k)
		}
	}
}

// Clone returns a deep copy, which is never nil.
func (h Header) Clone() Header {
	c := make(Header, len(h)+4)
	if len(h) == 0 {
		return c
	}
	values := make([]string, 0, len(h)) // one array serves all names, since most have one value
	for k, v := range h {
		if v == nil {
			c[k] = nil
			continue
		}
		values = append(values, v...)
		c[k] = slices.Clip(values[len(values)-len(v):])
	}
	return c
}

// Names returns the names in alphabetical order.
func (h Header) Names() []string {
	names := make([]string, 0, len(h))
	for k := range h {
		names = append(names, k)
	}
	slices.Sort(names)
	return names
}

// Validate returns an error for headers that some broker would not deliver as they were sent.
// A name must be a token as in HTTP. A value must be UTF-8, without control characters except
// for tabs, and without spaces at its ends. The error wraps ErrInvalid.
//
// Message.Outgoing calls it, so every broker refuses the same headers. Received messages are
// not validated.
func (h Header) Validate() error {
	var bad error
	worst := ""
	size := 0
	for name, values := range h {
		for _, v := range values {
			size += len(name) + len(v)
		}
		if err := validField(name, values); err != nil && (bad == nil || name < worst) {
			bad, worst = err, name
		}
	}
	if bad == nil && size > maxHeaders {
		bad = fmt.Errorf("headers of %d bytes, at most %d: %w", size, maxHeaders, ErrInvalid)
	}
	return bad
}

func validField(name string, values []string) error {
	if name == "" || !isToken(name) {
		return fmt.Errorf("header %s: a name has letters, digits and !#$%%&'*+-.^_`|~ only: %w", quoted(name), ErrInvalid)
	}
	if len(name) > MaxName {
		return fmt.Errorf("header %s: a name of %d bytes, at most %d: %w", quoted(name), len(name), MaxName, ErrInvalid)
	}
	for _, v := range values {
		switch {
		case isVisibleASCII(v):
		case !utf8.ValidString(v):
			return fmt.Errorf("header %q: the value is not UTF-8: %w", name, ErrInvalid)
		case strings.ContainsFunc(v, control):
			return fmt.Errorf("header %q: the value has a control character: %w", name, ErrInvalid)
		case v != strings.Trim(v, " \t"):
			return fmt.Errorf("header %q: the value begins or ends with a space: %w", name, ErrInvalid)
		}
	}
	return nil
}

func isToken(name string) bool {
	for i := range len(name) {
		c := name[i]
		letter := c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9'
		if !letter && c != '-' && strings.IndexByte("!#$%&'*+.^_`|~", c) < 0 {
			return false
		}
	}
	return true
}

// isVisibleASCII reports whether a value needs no closer look, as ids and names of jobs do not.
func isVisibleASCII(value string) bool {
	for i := range len(value) {
		if value[i] <= ' ' || value[i] >= 0x7f {
			return false
		}
	}
	return true
}

func control(r rune) bool { return r < ' ' && r != '\t' || r == 0x7f }
