// Package largest decides who gives way in a full store: the largest holders, until they are level with the next.
package largest

import (
	"cmp"
	"maps"
	"slices"
)

// Cut says how much each holder must still give up.
type Cut[K comparable] struct {
	due  map[K]int64
	left int64
}

// NewCut returns the cut that frees about need. held and need have the same unit, such as bytes.
func NewCut[K comparable](held map[K]int64, need int64) *Cut[K] {
	sizes := slices.Collect(maps.Values(held))
	// The level is the highest one above which the holders have enough together.
	level, high := int64(0), slices.Max(append(sizes, 0))
	for level < high {
		middle, above := high-(high-level)/2, int64(0)
		for _, size := range sizes {
			above += max(0, size-middle)
		}
		if above >= need {
			level = middle
		} else {
			high = middle - 1
		}
	}
	c := &Cut[K]{due: map[K]int64{}, left: need}
	for holder, size := range held {
		if size > level {
			c.due[holder] = size - level
		}
	}
	return c
}

// Done reports whether enough was taken.
func (c *Cut[K]) Done() bool { return c.left <= 0 || len(c.due) == 0 }

// Owes reports whether a holder must still give something up.
func (c *Cut[K]) Owes(holder K) bool { return c.left > 0 && c.due[holder] > 0 }

// Take reports whether a holder must give up an item, and counts it if so. The caller offers the oldest items first.
func (c *Cut[K]) Take(holder K, size int64) bool {
	if !c.Owes(holder) {
		return false
	}
	c.left -= size
	if c.due[holder] -= size; c.due[holder] <= 0 {
		delete(c.due, holder)
	}
	return true
}

// Holders returns the holders that must still give something up, the largest first.
func (c *Cut[K]) Holders() []K {
	return slices.SortedFunc(maps.Keys(c.due), func(a, b K) int { return cmp.Compare(c.due[b], c.due[a]) })
}

// Sum returns what all holders have together, what the largest one has, and what the next one has.
func Sum[K comparable](held map[K]int64) (total, first, second int64) {
	for _, size := range held {
		total += size
		first, second = max(first, size), max(second, min(first, size))
	}
	return total, first, second
}

// Scale converts an amount of a store's real bytes into the estimated bytes of its holders.
func Scale(amount, estimated, actual int64) int64 {
	return max(1, int64(float64(amount)*float64(estimated)/float64(actual)))
}
