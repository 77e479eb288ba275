package compat_test

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
)

// jsonLines decodes text with one JSON value on each line.
func jsonLines(t *testing.T, text string) (values []any) {
	t.Helper()
	for line := range strings.Lines(text) {
		values = append(values, decode[any](t, line))
	}
	return values
}

// firstEvent returns the first of a stream of server-sent events as JSON, with its name and its data.
func firstEvent(stream io.Reader) ([]byte, error) {
	lines := bufio.NewScanner(stream)
	lines.Buffer(nil, 1<<20)
	var name string
	for lines.Scan() {
		if rest, ok := strings.CutPrefix(lines.Text(), "event:"); ok {
			name = strings.TrimSpace(rest)
		}
		if data, ok := bytes.CutPrefix(lines.Bytes(), []byte("data:")); ok {
			return fmt.Appendf(nil, "{%q:%s}", name, data), nil
		}
	}
	return nil, cmp.Or(lines.Err(), io.ErrUnexpectedEOF)
}

// walk calls visit for a decoded JSON value and for everything in it. index names the element of a list in a path.
func walk(path string, value any, index func(int) string, visit func(path string, value any)) {
	visit(path, value)
	switch value := value.(type) {
	case map[string]any:
		for name, field := range value {
			walk(path+"."+name, field, index, visit)
		}
	case []any:
		for i, element := range value {
			walk(path+index(i), element, index, visit)
		}
	}
}

// facts is a set of statements about a version, such as ".id is a string". The tree must keep those of the release.
type facts map[string]bool

// lostIn returns the facts that do not hold for the tree, one on each line.
func (f facts) lostIn(tree facts) string {
	lost := slices.DeleteFunc(slices.Sorted(maps.Keys(f)), func(fact string) bool { return tree[fact] })
	return strings.Join(lost, "\n")
}

// words are the fields whose values are part of the promise, because programs compare them.
var words = []string{"cause", "code", "dialect", "instances", "outcome", "settlement", "state", "verb", "why"}

// addShape adds the path and the type of each field of a JSON value.
func (f facts) addShape(value any) {
	walk("", value, func(int) string { return "[]" }, func(path string, value any) {
		switch value.(type) {
		case map[string]any:
			f[path+" is an object"] = true
		case []any:
			f[path+" is a list"] = true
		case float64:
			f[path+" is a number"] = true
		case bool:
			f[path+" is a boolean"] = true
		case string:
			f[path+" is a string"] = true
			if slices.Contains(words, path[strings.LastIndex(path, ".")+1:]) {
				f[fmt.Sprintf("%s is %q", path, value)] = true
			}
		}
	})
}

// valuesOf returns each string, number and boolean of a JSON value, with its path.
func valuesOf(value any) facts {
	f := facts{}
	walk("", value, func(i int) string { return fmt.Sprintf("[%d]", i) }, func(path string, value any) {
		switch value.(type) {
		case string, float64, bool:
			f[fmt.Sprintf("%s is %#v", path, value)] = true
		}
	})
	return f
}

// expectKept expects that the tree shows each object that the release showed, with the same values. The fields in key
// identify an object.
func expectKept(t *testing.T, what string, before, after []any, key ...string) {
	t.Helper()
	if len(before) == 0 {
		t.Fatalf("%s: the release showed nothing to compare", what)
	}
	name := func(object any) (name string) {
		for _, field := range key {
			name += fmt.Sprintf("%s %v, ", field, object.(map[string]any)[field])
		}
		return name
	}
	for _, object := range before {
		i := slices.IndexFunc(after, func(other any) bool { return name(other) == name(object) })
		if i < 0 {
			t.Errorf("%s: %sis gone", what, name(object))
		} else if lost := valuesOf(object).lostIn(valuesOf(after[i])); lost != "" {
			t.Errorf("%s: %shas changed to %v. In the release:\n%s", what, name(object), after[i], lost)
		}
	}
}
