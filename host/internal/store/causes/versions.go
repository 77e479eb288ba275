package causes

import (
	"slices"
	"strconv"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// A deploy can shift a line, so lines do not tell causes apart. But a version that fails at more lines than the one before has a new bug.

// A cause lists up to maxVersions versions, with up to maxLines lines each.
const maxVersions, maxLines = 5, 10

// Version is where one version of a module has failed with a cause.
type Version struct {
	Digest string    `json:"digest"`
	First  time.Time `json:"first"` // the earliest death
	Lines  []int     `json:"lines"` // in rising order
	// MoreLines is true if the version has failed at more lines than the one before it.
	MoreLines bool `json:"more_lines,omitempty"`
	// Truncated is true if Lines lacks some.
	Truncated bool `json:"truncated,omitempty"`
}

// lineInPlace skips a column.
var lineInPlace = lazy.Regexp(`:(\d{1,9})(?::\d+)?\)?$`)

// lineOf returns the line of the source that a reason names, or 0. The line of a timeout depends on the moment, and does not count.
func lineOf(reason string) int {
	match := lineInPlace.FindStringSubmatch(placeOf(reason))
	if match == nil || timeoutPlace.MatchString(line(reason)) {
		return 0
	}
	n, _ := strconv.Atoi(match[1]) // it has only digits
	return n
}

// versions has the earliest version first.
type versions []Version

func (all versions) index(digest string) int {
	return slices.IndexFunc(all, func(v Version) bool { return v.Digest == digest })
}

func (all versions) has(digest string, line int) bool {
	i := all.index(digest)
	return i >= 0 && slices.Contains(all[i].Lines, line)
}

func (all *versions) add(l drivers.DeadLetter, line int) {
	if line == 0 {
		return
	}
	if all.index(l.Digest) < 0 {
		*all = append(*all, Version{Digest: l.Digest, First: l.Died})
	}
	v := &(*all)[all.index(l.Digest)]
	if l.Died.Before(v.First) {
		v.First = l.Died
	}
	switch at, listed := slices.BinarySearch(v.Lines, line); {
	case listed:
	case len(v.Lines) == maxLines:
		v.Truncated = true
	default:
		v.Lines = slices.Insert(v.Lines, at, line)
	}
	slices.SortStableFunc(*all, func(a, b Version) int { return a.First.Compare(b.First) })
	*all = (*all)[max(0, len(*all)-maxVersions):]
}

func (all versions) clone() versions {
	all = slices.Clone(all)
	for i := range all {
		all[i].Lines = slices.Clone(all[i].Lines)
	}
	return all
}

func (all versions) list() []Version {
	all = all.clone()
	for i := 1; i < len(all); i++ {
		all[i].MoreLines = len(all[i].Lines) > len(all[i-1].Lines) || (all[i].Truncated && !all[i-1].Truncated)
	}
	return all
}
