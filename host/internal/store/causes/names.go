package causes

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// Errors that differ only in quoted text are a family. But the languages' own errors also quote names from the source, and two names
// are two bugs. So each name is a cause of its own, and the family's letters without a name are another. The family keeps its id.

const (
	// maxParts is the most causes of a family. With more, the family is one cause.
	maxParts = 16
	// namesOfValues is how many names at one line of one version show that the line computes them. The family is then one cause.
	namesOfValues = 3
)

const identifier = `[\pL_$][\pL\pN_$.]{0,39}`

// namings find a name in their second group, after the words in the first.
var namings = []struct {
	pattern interface{ FindStringSubmatch(string) []string }
	hint    string // spares most reasons the search
	lookup  bool   // the same error quotes the value of k in a[k]
}{
	{lazy.Regexp(`TypeError: (cannot (?:read|set) property )('` + identifier + `') of (?:undefined|null)`), "property '", true},
	{lazy.Regexp(`\b(KeyError: )('[\pL_$][\pL\pN_$.-]{0,39}')`), "KeyError", true},
	{lazy.Regexp(`\b(ReferenceError: )('` + identifier + `') is not `), "ReferenceError", false},
	{lazy.Regexp(`AttributeError: .*?(has no attribute )('` + identifier + `')`), "AttributeError", false},
	{lazy.Regexp(`(?:NameError|UnboundLocalError|ImportError|ModuleNotFoundError): .*?(name |variable |named )('` + identifier + `')`),
		"Error: ", false},
	{lazy.Regexp(`TypeError: .*?(required (?:positional|keyword-only) argument: )('` + identifier + `')`), "argument: '", false},
	{lazy.Regexp("(missing field )(`" + identifier + "`)"), "missing field", false}, // Rust's serde
}

// name is a name from the source, with its quotes. It is zero for an error without one.
type name struct{ before, text string }

// nameIn returns the name that the line of a letter's reason quotes.
func nameIn(line string, l drivers.DeadLetter) name {
	for _, n := range namings {
		if !strings.Contains(line, n.hint) {
			continue
		}
		if match := n.pattern.FindStringSubmatch(line); match != nil && (!n.lookup || !isValueOf(l, strings.Trim(match[2], "'"))) {
			return name{match[1], match[2]}
		}
	}
	return name{}
}

// isValueOf reports whether a word is a header's value, or a value in the payload or a part of one, in any case of letters. Keys of
// JSON do not count, because the source names them too. Nor do words in sentences.
func isValueOf(l drivers.DeadLetter, word string) bool {
	for _, values := range l.Headers {
		if slices.ContainsFunc(values, func(v string) bool { return strings.EqualFold(v, word) }) {
			return true
		}
	}
	text, wanted := bytes.ToLower(l.Payload), []byte(strings.ToLower(word))
	separates := func(at int) bool {
		return at < 0 || at == len(text) || strings.IndexByte("\"'\r\n,;:=&/@.-<>", text[at]) >= 0
	}
	for end := 0; ; {
		at := bytes.Index(text[end:], wanted)
		if at < 0 {
			return false
		}
		at += end
		end = at + len(wanted)
		rest, quoted := bytes.CutPrefix(text[end:], []byte(`"`))
		isKey := quoted && bytes.HasPrefix(bytes.TrimLeft(rest, " "), []byte(":"))
		if separates(at-1) && separates(end) && !isKey {
			return true
		}
	}
}

// in puts a name back into what the errors of its family have in common.
func (n name) in(common string) string {
	if head, tail, found := strings.Cut(common, n.before+gap); found {
		return short(head + n.before + n.text + tail)
	}
	return withPlace(common, " ("+n.before+n.text+")")
}

func partID(l drivers.DeadLetter, reason reading, n name) string {
	return ID(l.Queue, l.Job, reason.identity+"\x00"+n.text)
}

// family has the causes into which the names divide a group.
type family struct {
	parts map[string]*group // by name; empty while no letter has one, and if whole
	whole bool              // the names have turned out to be values
}

// partFor returns the cause of a letter that is about to be added to its family, or nil if that is the family itself.
func (c *group) partFor(l drivers.DeadLetter, reason reading, n name, line int) *group {
	if c.whole || (n.text == "" && c.parts == nil) {
		return nil
	}
	if c.parts == nil {
		c.parts = map[string]*group{}
		if c.Count > 0 { // the letters so far have no name
			rest := &group{Cause: c.Cause, reason: c.reason, varies: c.varies, customers: maps.Clone(c.customers), versions: c.versions.clone()}
			rest.ID, rest.Family = partID(l, reason, name{}), c.ID
			c.parts[""] = rest
		}
	}
	if c.parts[n.text] == nil {
		part := &group{Cause: Cause{ID: partID(l, reason, n), Queue: c.Queue, Job: c.Job, Text: c.Text, Family: c.ID},
			customers: map[string]int{}}
		if n.text != "" {
			part.Text = n.in(c.Text)
		}
		c.parts[n.text] = part
	}
	names := 1
	for other, part := range c.parts {
		if other != n.text && part.versions.has(l.Digest, line) {
			names++
		}
	}
	if names >= namesOfValues || len(c.parts) > maxParts {
		c.family = family{whole: true}
	}
	return c.parts[n.text]
}
