package config

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/BurntSushi/toml"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/saved"
)

// maxFile is the largest size of a configuration file, in bytes.
const maxFile = 1 << 20

// maxQuoted is how many letters of a value an issue shows.
const maxQuoted = 60

// reader walks a decoded document and collects its issues.
type reader struct {
	file     string
	dir      string // relative paths start here
	env      *environment
	noEnv    bool // refuse ${NAME}, because the file's author must not see the environment
	kinds    []*drivers.Kind
	features []Settings
	named    []string        // the files and folders that the document names for the host
	part     *part           // nil if everything that the document refers to must exist
	secrets  *sidecarSecrets // nil unless the document is a sidecar
	lines    lines
	top      Fields // the keys that the document may have above its tables
	issues   []Issue
	warnings []Issue
	// unchecked are the issues that only say what this machine lacks outside of part.
	unchecked []Issue
}

// Keys are the keys that a table of the document has.
type Keys map[string]bool

// Setter stores a value of the document, or reports what is wrong with it.
type Setter func(Node)

// Fields are the keys that a table may have.
type Fields map[string]Setter

// Node is one value of the document.
type Node struct {
	*reader
	path  toml.Key
	Value any
	shape *shape // nil unless the node is a probe; see jsonschema.go
}

// decode parses TOML. After a syntax error or a duplicate key it returns false, and that is the only issue.
func (r *reader) decode(data []byte) (Node, bool) {
	root := Node{reader: r}
	if len(data) > maxFile {
		root.Fail("the file is over %s", FormatSize(maxFile))
		return root, false
	}
	data, err := saved.Lines(data)
	if err != nil {
		root.Fail("the file %v", err)
		return root, false
	}
	// locate goes first, because it refuses deep nesting, for which the decoder would take very long.
	found, err := locate(data)
	r.lines = found
	doc := map[string]any{}
	if err == nil {
		_, err = toml.Decode(string(data), &doc)
	}
	if err != nil {
		line := syntaxLine(err, found)
		r.issues = append(r.issues, Issue{File: r.file, Line: line, Text: "syntax: " + syntaxText(err) + lookalike(data, line)})
		return root, false
	}
	root.Value = doc
	return root, true
}

// lookalike names a character in a line that only looks like one of TOML's, as after a copy from a web page.
func lookalike(data []byte, line int) string {
	lines := strings.Split(string(data), "\n")
	if line < 1 || line > len(lines) {
		return ""
	}
	for _, r := range lines[line-1] {
		switch {
		case r > unicode.MaxASCII && invisible(r):
			return fmt.Sprintf("; the line has the invisible character %U, so write a plain space in its place", r)
		case strings.ContainsRune("“”„‘’", r):
			return fmt.Sprintf(`; the line has the quote %c, so write a plain " in its place`, r)
		}
	}
	return ""
}

func syntaxText(err error) string {
	var pe toml.ParseError
	if errors.As(err, &pe) {
		return strings.TrimSuffix(pe.Message, ".")
	}
	return strings.TrimPrefix(err.Error(), "toml: ")
}

func syntaxLine(err error, found lines) int {
	var pe toml.ParseError
	if errors.As(err, &pe) {
		return pe.Position.Line
	}
	return found.failed
}

// result returns the issues as an *Error, or nil if there are none.
func (r *reader) result() error {
	r.issues = slices.DeleteFunc(r.issues, func(i Issue) bool { return slices.Contains(r.unchecked, i) })
	sortIssues(r.issues)
	sortIssues(r.unchecked)
	sortIssues(r.warnings)
	r.warnings = slices.Compact(r.warnings) // a value may be read twice
	if len(r.issues) == 0 {
		return nil
	}
	return &Error{Issues: r.issues}
}

func sortIssues(issues []Issue) {
	slices.SortStableFunc(issues, func(a, b Issue) int {
		return cmp.Or(cmp.Compare(a.Line, b.Line), cmp.Compare(a.Key, b.Key))
	})
}

func (n Node) issue(format string, args ...any) Issue {
	return Issue{File: n.file, Line: n.lines.of(n.path), Key: n.path.String(), Text: fmt.Sprintf(format, args...)}
}

// Fail records a mistake at this node.
func (n Node) Fail(format string, args ...any) {
	n.reader.issues = append(n.reader.issues, n.issue(format, args...))
}

// Warn records a warning at this node.
func (n Node) Warn(format string, args ...any) {
	n.reader.warnings = append(n.reader.warnings, n.issue(format, args...))
}

// Key returns the node of a key below this one, without its value. It serves to report issues.
func (n Node) Key(names ...string) Node {
	return Node{reader: n.reader, path: append(slices.Clone(n.path), names...)}
}

// child returns the node of a table's key.
func (n Node) child(name string, v any) Node {
	c := n.Key(name)
	c.Value = v
	return c
}

// Name returns the last part of the key.
func (n Node) Name() string { return n.path[len(n.path)-1] }

// children returns the nodes of a table in the order of their names. It reports a node that is not a table.
func (n Node) children() []Node {
	if n.shape != nil {
		child := n.Key(probeName).probe()
		n.accepts(shape{Type: "object", Others: child.shape})
		return []Node{child}
	}
	m, ok := n.Value.(map[string]any)
	if !ok {
		n.Fail("is %s; write a table, [%s] or { ... }", typeOf(n.Value), n.path)
		return nil
	}
	var list []Node
	for _, name := range slices.Sorted(maps.Keys(m)) {
		list = append(list, n.child(name, m[name]))
	}
	return list
}

// Table reads a table of known keys, and returns the keys that it has.
func (n Node) Table(known Fields) Keys {
	given := Keys{}
	if n.shape != nil {
		n.accepts(n.tableShape(known))
		return given
	}
	if len(n.path) == 0 {
		n.top = known
	}
	for _, child := range n.children() {
		set, ok := known[child.Name()]
		if !ok {
			child.Fail("unknown key; %s", child.remedyForUnknown(known))
			continue
		}
		given[child.Name()] = true
		set(child)
	}
	return given
}

// text returns the node's string with environment variables replaced. It reports another type and suggests the
// example; "" suggests the value itself in quotes.
func (n Node) text(example string) (string, bool) {
	n.accepts(stringShape)
	s, ok := n.Value.(string)
	if !ok {
		if example == "" {
			example = strings.Trim(n.quote(), `"`)
		}
		n.Fail("%s is %s; write a string such as %q", n.quote(), typeOf(n.Value), example)
		return "", false
	}
	if n.noEnv {
		if strings.Contains(s, "${") {
			n.Fail("environment variables are not allowed here; write the value itself")
			return "", false
		}
		return s, true
	}
	s, err := expandEnv(s, n.variable)
	switch {
	case errors.Is(err, errUnset):
		n.lack("%v", err)
	case err != nil:
		n.Fail("%v", err)
	}
	return s, err == nil
}

// quote returns the value as it was written. Environment variables are not replaced, so that no issue shows
// their values.
func (n Node) quote() string {
	switch v := n.Value.(type) {
	case string:
		if r := []rune(v); len(r) > maxQuoted {
			v = string(r[:maxQuoted]) + "..."
		}
		return strconv.Quote(v)
	case int64, float64, bool:
		return fmt.Sprint(v)
	}
	return "this"
}

// typeOf names the type of a value like the TOML specification.
func typeOf(v any) string {
	switch v.(type) {
	case string:
		return "a string"
	case int64:
		return "an integer"
	case float64:
		return "a float"
	case bool:
		return "a boolean"
	case time.Time:
		return "a date or time"
	case map[string]any:
		return "a table"
	case []map[string]any:
		return "an array of tables"
	}
	return "an array"
}

// misshapen reports whether the node has this key but its value is not a table.
func (n Node) misshapen(name string) bool {
	m, _ := n.Value.(map[string]any)
	v, there := m[name]
	_, table := v.(map[string]any)
	return there && !table
}

// written reports whether the document has this key.
func (n Node) written() bool {
	_, ok := n.lines.at[strings.Join(n.path, pathSep)]
	return ok
}
