package config

import (
	"maps"
	"slices"
	"strings"
)

// Nearest returns the name that was probably meant by written, or "" if none is similar.
func Nearest(written string, names []string) string {
	// At most every third letter may be wrong, at most three in all, and never all of them.
	best, minimum := "", min(len(written)/3+1, len(written)-1, 3)
	for _, name := range slices.Sorted(slices.Values(names)) {
		// Skip names of another length, because comparing a string of thousands of letters takes long.
		if d := len(written) - len(name); d > minimum || -d > minimum {
			continue
		}
		if d := distance(strings.ToLower(written), strings.ToLower(name)); d < minimum || d == minimum && best == "" {
			best, minimum = name, d
		}
	}
	return best
}

// distance returns how many letters must be inserted, removed, changed or swapped with a neighbour to turn a
// into b (optimal string alignment).
func distance(a, b string) int {
	before, last, row := make([]int, len(b)+1), make([]int, len(b)+1), make([]int, len(b)+1)
	for j := range last {
		last[j] = j
	}
	for i := 1; i <= len(a); i++ {
		row[0] = i
		for j := 1; j <= len(b); j++ {
			cost := 1
			if a[i-1] == b[j-1] {
				cost = 0
			}
			row[j] = min(last[j]+1, row[j-1]+1, last[j-1]+cost)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				row[j] = min(row[j], before[j-2]+1)
			}
		}
		before, last, row = last, row, before
	}
	return last[len(b)]
}

// didYouMean returns a remedy for an unknown name: the nearest known one, else all of them.
func didYouMean[T any](written string, known map[string]T) string {
	names := slices.Sorted(maps.Keys(known))
	if near := Nearest(written, names); near != "" {
		return "did you mean " + near + "?"
	}
	if len(names) == 0 {
		return "nothing is known here"
	}
	return "known here: " + strings.Join(names, ", ")
}
