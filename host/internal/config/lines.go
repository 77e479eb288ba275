package config

import (
	"errors"
	"fmt"
	"sort"
	"strings"

	"github.com/pelletier/go-toml/v2/unstable"
)

// lines has the line of each key of a document. The decoder does not report positions, so they come from a
// second parser.
type lines struct {
	at     map[string]int // by path; pathSep joins its parts
	failed int            // the line of the syntax error, or 0
}

// pathSep joins the parts of a path. If a key contains an escaped NUL, its line may be wrong.
const pathSep = "\x00"

// of returns the line of a key, else of the nearest table around it, else 0.
func (l lines) of(path []string) int {
	for n := len(path); n > 0; n-- {
		if line, ok := l.at[strings.Join(path[:n], pathSep)]; ok {
			return line
		}
	}
	return 0
}

// maxDepth is how deep tables may nest. No known key is deeper, and the decoder's time grows with the cube of
// the depth.
const maxDepth = 8

var errDepth = fmt.Errorf("tables nest more than %d deep", maxDepth)

// locator collects the lines of keys from the syntax tree.
type locator struct {
	lines
	starts []int // the offset of each line
	deep   bool
}

// locate returns the lines of a document's keys. The error is the first syntax error.
func locate(data []byte) (lines, error) {
	l := locator{lines: lines{at: map[string]int{}}, starts: []int{0}}
	for i, c := range data {
		if c == '\n' {
			l.starts = append(l.starts, i+1)
		}
	}
	var p unstable.Parser
	p.Reset(data)
	var table []string
	for !l.deep && p.NextExpression() {
		e := p.Expression()
		switch e.Kind {
		case unstable.Table, unstable.ArrayTable:
			table = l.add(nil, e.Key())
		case unstable.KeyValue:
			l.keyValue(table, e)
		}
	}
	if l.deep {
		return l.lines, errDepth
	}
	var pe *unstable.ParserError
	if errors.As(p.Error(), &pe) {
		// Highlight is a slice of data. Both have the same end of capacity, so this is its offset.
		l.failed = l.line(cap(data) - cap(pe.Highlight))
	}
	return l.lines, p.Error()
}

// topLevel returns the string of a key before the first table, and whether the key exists. It ignores syntax
// errors after that key.
func topLevel(text []byte, name string) (value string, written bool, err error) {
	var p unstable.Parser
	p.Reset(text)
	for p.NextExpression() && p.Expression().Kind == unstable.KeyValue {
		e := p.Expression()
		key := e.Key()
		if key.Next(); string(key.Node().Data) != name {
			continue
		}
		if e.Value().Kind != unstable.String {
			return "", true, fmt.Errorf("%s is not a string", name)
		}
		return string(e.Value().Data), true, nil
	}
	return "", false, p.Error()
}

func (l *locator) keyValue(table []string, n *unstable.Node) {
	l.value(l.add(table, n.Key()), n.Value())
}

// value also walks arrays, only to measure their depth.
func (l *locator) value(path []string, v *unstable.Node) {
	if l.deep || v.Kind != unstable.InlineTable && v.Kind != unstable.Array {
		return
	}
	for it := v.Children(); it.Next(); {
		if n := it.Node(); n.Kind == unstable.KeyValue {
			l.keyValue(path, n)
		} else {
			l.value(append(path[:len(path):len(path)], "[]"), n)
		}
	}
}

// add records the line of each part of a dotted key, unless it already has one. It returns the key's path.
func (l *locator) add(table []string, key unstable.Iterator) []string {
	path := table[:len(table):len(table)]
	for key.Next() && !l.deep {
		path = append(path, string(key.Node().Data))
		joined := strings.Join(path, pathSep)
		line := l.line(int(key.Node().Raw.Offset))
		if _, ok := l.at[joined]; !ok {
			l.at[joined] = line
		}
		if len(path) > maxDepth {
			l.deep, l.failed = true, line
		}
	}
	return path
}

func (l *locator) line(offset int) int {
	return sort.SearchInts(l.starts, offset+1)
}
