package stage

import (
	"iter"
	"math/bits"
	"strings"

	"github.com/guesthand/guesthand/abi"
)

// A message passes only the stages that it needs, so that a feature costs nothing where it is not used. Stage.Headers and
// Stage.Uses say which messages those are.

// set has one bit for each stage of a List, by the stage's index.
type set uint64

// maxStages is how many stages a set can hold.
const maxStages = 64

func (s set) has(index int) bool { return s&(1<<index) != 0 }

// needs is what an attempt knows about the stages that it can skip. The zero value skips none.
type needs struct {
	named   set // the stages with Headers, if the message has one of those
	skipped set
	plain   bool // see Attempt.Plain
	// selected and handled are true once List.Select and List.Use were called.
	selected, handled bool
}

// Select reads the headers of an attempt's message, once for all stages. It comes before Arrive.
func (l List) Select(a *Attempt) {
	n := needs{plain: true, selected: true}
	for name := range a.Headers {
		if name == abi.HeaderID || name == abi.HeaderJob {
			continue
		}
		n.plain = n.plain && !sameName(name[:min(len(name), len(abi.HeaderPrefix))], abi.HeaderPrefix)
		for i := range l {
			for _, known := range l[i].Headers {
				if sameName(name, known) {
					n.named |= 1 << i
				}
			}
		}
	}
	a.needs = n
}

func sameName(a, b string) bool { return len(a) == len(b) && strings.EqualFold(a, b) }

// Use must follow each change of Attempt.Handler. A stage that one version of the handler needs stays for the whole attempt.
func (l List) Use(a *Attempt) {
	n := &a.needs
	undecided := n.skipped
	if !n.handled {
		n.handled = true
		undecided = ^n.named
	}
	n.skipped = 0
	for rest := undecided & l.all(); rest != 0; rest &= rest - 1 {
		i := bits.TrailingZeros64(uint64(rest))
		if s := &l[i]; (s.Uses == nil && s.Headers != nil) || (s.Uses != nil && !s.Uses(a)) {
			n.skipped |= 1 << i
		}
	}
}

// Plain reports whether the message is known to have none of the host's headers, apart from its id and its job.
func (a *Attempt) Plain() bool { return a.needs.plain }

// Skips reports whether an attempt does not need the stage at an index of its List.
func (a *Attempt) Skips(index int) bool { return a.needs.skipped.has(index) }

func (l List) all() set { return 1<<len(l) - 1 }

// without yields the stages that are not in a set, in their order.
func (l List) without(skipped set) iter.Seq[*Stage] {
	return func(yield func(*Stage) bool) {
		for rest := l.all() &^ skipped; rest != 0; rest &= rest - 1 {
			if !yield(&l[bits.TrailingZeros64(uint64(rest))]) {
				return
			}
		}
	}
}
