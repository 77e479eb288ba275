package sharedlist

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/store/restores"
)

const (
	format = 1
	// maxRevisions is how many revisions a list names. A host that has missed so many changes writes nothing back.
	maxRevisions = 32
)

// revisions are the times of a list's last changes in Unix milliseconds, in order. They all differ.
type revisions []int64

// last returns the zero time if there is none.
func (r revisions) last() time.Time {
	if len(r) == 0 {
		return time.Time{}
	}
	return time.UnixMilli(r[len(r)-1])
}

func (r revisions) with(others revisions) revisions {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(r, others))))
}

// value is one state of a list.
type value[T any] struct {
	list      T
	revisions revisions
	text      []byte
	fromDisk  bool
	stamp     restores.Stamp // only on the disk
}

// follows reports whether the value has surely come from an earlier one with these revisions, and so has lost nothing of it.
func (v *value[T]) follows(earlier revisions) bool {
	if len(earlier) == 0 { // an older host has written it
		return false
	}
	last := earlier[len(earlier)-1]
	return slices.Contains(v.revisions, last) || (len(v.revisions) == maxRevisions && v.revisions[0] > last)
}

// decode takes an empty text for an empty list.
func (k Kind[T]) decode(text []byte) (*value[T], error) {
	v := &value[T]{text: text}
	if len(text) == 0 {
		return v, nil
	}
	if err := stored.Check("the list of "+k.Name, text, format); err != nil {
		return nil, err
	}
	var head struct {
		Revisions revisions      `json:"revisions"`
		Stamp     restores.Stamp `json:"stamp"`
	}
	for _, part := range []any{&head, &v.list} {
		if err := json.Unmarshal(text, part); err != nil {
			return nil, fmt.Errorf("the list of %s: %w", k.Name, err)
		}
	}
	v.revisions, v.stamp = head.Revisions, head.Stamp
	return v, nil
}

// encode makes the value a new revision, and sets its text.
func (v *value[T]) encode() error {
	next := max(time.Now().UnixMilli(), v.revisions.last().UnixMilli()+1)
	v.revisions = append(v.revisions[max(0, len(v.revisions)-maxRevisions+1):], next)
	object, err := json.Marshal(v.list)
	if err != nil {
		return err
	}
	numbers, err := json.Marshal(v.revisions)
	if object = object[:len(object)-1]; len(object) > 1 {
		object = append(object, ',')
	}
	v.text = fmt.Appendf(object, `"revisions":%s}`, numbers)
	return err
}

// Entries does the work of Kind.Merge for one slice of a list, and returns it in the order of the entries' times. at returns when an
// entry was made.
func Entries[E any](list, own []E, until time.Time, at func(E) time.Time) []E {
	// Entries are equal if their texts are. Types of a stored list always have one.
	textOf := func(e E) string { text, _ := json.Marshal(e); return string(text) }
	known := map[string]bool{}
	for _, e := range own {
		known[textOf(e)] = true
	}
	list = slices.DeleteFunc(list, func(e E) bool { return known[textOf(e)] || !at(e).Truncate(time.Millisecond).After(until) })
	list = append(list, own...)
	slices.SortStableFunc(list, func(a, b E) int { return at(a).Compare(at(b)) })
	return list
}
