package image

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
)

// A layer is an image that leaves out long runs of pages which another image, its base, has too. A space maps those runs from
// the base, copy-on-write like the rest. Each run takes two more of the process's mappings, and their number is limited. So
// only a few spaces of a layer are made in this way. If it needs more, the layer copies the runs after all.

const (
	// minBorrowed is how many pages a run must save.
	minBorrowed = 4
	// maxBorrowed is the most runs that a layer leaves out.
	maxBorrowed = 32
	// maxScattered is the most spaces of a layer that map runs from the base at the same time.
	maxScattered = 4
)

// Account learns what a layer takes after it was made.
type Account interface {
	// GrowImage says that the layer's Cost has risen by size bytes.
	GrowImage(size uint64)
	// AddMappings says how many more mappings its spaces take than those of other images. n is negative when they end.
	AddMappings(n int)
}

// borrowing is what a layer has from its base.
type borrowing struct {
	base    *Image
	runs    []span
	has     []bool // marks the pages of the runs
	saved   int    // the number of those pages that are not blank
	account Account

	mu        sync.Mutex
	scattered int         // the spaces that map the runs from the base
	copied    atomic.Bool // the layer's own file has the runs too; set under mu
}

// Layer is New for the memory of one of the image's spaces. The image must outlive the result, and is only read.
func (i *Image) Layer(memory []byte, account Account) (*Image, error) {
	if i.unshared != nil {
		return newImage(memory, i.maximum, allPages)
	}
	written := writtenPages(memory)
	layer := outline(memory, i.maximum, written)
	changed := make([]bool, len(i.blank))
	for _, w := range written {
		for p := w.at / osPage; p < min((w.at+w.size)/osPage, len(changed)); p++ {
			changed[p] = i.differs(memory, p)
		}
	}
	for p, blank := range i.blank {
		if !changed[p] && !blank && layer.blank[p] {
			layer.blank[p] = false
			layer.kept++
		}
	}
	layer.borrowed = i.lend(changed, account)
	if err := layer.share(memory); err != nil {
		return newUnshared(memory, i.maximum, err)
	}
	return layer, nil
}

// lend chooses the runs of unchanged pages that save the most.
func (i *Image) lend(changed []bool, account Account) *borrowing {
	type run struct{ first, end, saves int }
	var runs []run
	for p := 0; p < len(changed); p++ {
		r := run{first: p}
		for ; p < len(changed) && !changed[p]; p++ {
			if !i.blank[p] {
				r.saves++
			}
		}
		r.end = p
		if r.saves >= minBorrowed {
			runs = append(runs, r)
		}
	}
	slices.SortStableFunc(runs, func(a, b run) int { return cmp.Compare(b.saves, a.saves) })
	b := &borrowing{base: i, has: make([]bool, len(changed)), account: account}
	for _, r := range runs[:min(len(runs), maxBorrowed)] {
		b.add(r.first, r.end)
	}
	return b
}

// add borrows the pages from first up to end.
func (b *borrowing) add(first, end int) {
	b.runs = append(b.runs, span{first * osPage, (end - first) * osPage})
	for p := first; p < end; p++ {
		b.has[p] = true
		if !b.base.blank[p] {
			b.saved++
		}
	}
}

// borrows reports whether the image has left a page to its base.
func (i *Image) borrows(p int) bool {
	return i.borrowed != nil && p < len(i.borrowed.has) && i.borrowed.has[p]
}
