package fields

import (
	"iter"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Names are the names of the fields whose values must not be kept. The cost of a search does not grow with their number. A nil
// Names has no names.
type Names struct {
	folded map[string]bool

	// These are a trie of the lowered names. Its nodes are numbered from 1, and first has the children of its root.
	first [256]int32
	next  map[step]int32
	ends  []bool // by node: a name ends there

	spent func() bool // may be nil; see Redactor
}

type step struct {
	node int32
	c    byte
}

// NewNames returns nil for an empty list.
func NewNames(names []string) *Names {
	if len(names) == 0 {
		return nil
	}
	f := &Names{folded: map[string]bool{}, next: map[step]int32{}, ends: []bool{false}}
	for _, name := range names {
		f.folded[string(appendFolded(nil, name))] = true
		node := int32(0)
		for _, c := range lowered([]byte(name)) {
			node = f.grow(node, c)
		}
		f.ends[node] = true
	}
	return f
}

// grow returns the child of a node, which it adds if necessary.
func (f *Names) grow(node int32, c byte) int32 {
	if child := f.child(node, c); child != 0 {
		return child
	}
	child := int32(len(f.ends))
	f.ends = append(f.ends, false)
	if node == 0 {
		f.first[c] = child
	} else {
		f.next[step{node, c}] = child
	}
	return child
}

func (f *Names) child(node int32, c byte) int32 {
	if node == 0 {
		return f.first[c]
	}
	return f.next[step{node, c}]
}

// beginning yields the node and the length of each name with which a lowered text begins.
func (f *Names) beginning(lower []byte) iter.Seq2[int32, int] {
	return func(yield func(int32, int) bool) {
		node := int32(0)
		for i, c := range lower {
			node = f.child(node, c)
			if node == 0 || (f.ends[node] && !yield(node, i+1)) {
				return
			}
		}
	}
}

// Empty reports whether the list of names is empty.
func (f *Names) Empty() bool { return f == nil }

// Has ignores case. It also looks at the parts of a name like order[card], which a form keeps when it is turned into JSON.
func (f *Names) Has(name string) bool {
	if f == nil {
		return false
	}
	is := func(name string) bool {
		var room [64]byte
		return f.folded[string(appendFolded(room[:0], name))]
	}
	return is(name) || (strings.Contains(name, "[") && slices.ContainsFunc(strings.Split(strings.ReplaceAll(name, "]", ""), "["), is))
}

// appendFolded appends a spelling that is the same for two names exactly if strings.EqualFold accepts them.
func appendFolded(out []byte, name string) []byte {
	for _, r := range name {
		minimum := r
		if r < utf8.RuneSelf {
			minimum = unicode.ToUpper(r)
		} else {
			for other := unicode.SimpleFold(r); other != r; other = unicode.SimpleFold(other) {
				minimum = min(minimum, other)
			}
		}
		out = utf8.AppendRune(out, minimum)
	}
	return out
}

// givesUp reports whether the search must end. Its results are then incomplete, and must not be used.
func (f *Names) givesUp() bool { return f != nil && f.spent != nil && f.spent() }
