package memdriver

import (
	"math/rand/v2"
	"slices"
	"testing"
)

// The heap changes between a sorted list and a real heap, and must always agree with a plain list.
func TestHeapKeepsTheOrder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	h := msgHeap{less: byOrder}
	var all []*message
	first := func() *message {
		return slices.MinFunc(all, func(a, b *message) int { return int(a.order) - int(b.order) })
	}
	remove := func(m *message) {
		h.remove(m)
		all = slices.DeleteFunc(all, func(other *message) bool { return other == m })
	}
	for step := uint64(100); step < 50_000; step++ {
		switch n := random.IntN(100); {
		case len(all) == 0 || n < 47:
			m := &message{order: step}
			if n < 2 {
				m.order -= random.Uint64N(100)
			}
			h.add(m)
			all = append(all, m)
		case n < 96:
			remove(h.first())
		case n < 98:
			remove(all[random.IntN(len(all))])
		case n < 99:
			m := all[random.IntN(len(all))]
			m.order = step
			h.moved(m)
		default:
			h = h.clone()
			all = slices.Clone(h.ms)
		}
		if h.Len() != len(all) || (len(all) > 0 && h.first().order != first().order) {
			t.Fatalf("at step %d, the heap has %d messages and %+v first; want %d", step, h.Len(), h.first(), len(all))
		}
	}
}
