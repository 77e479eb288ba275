package limit

import "testing"

// A host that loses the slots which it was about to give up may ask for slots again.
func TestLostSlotsAreNotOwed(t *testing.T) {
	l := New(Options{})
	g := l.group(place{"group", Limit{Running: 6}})
	g.slots, g.giving = 5, 2
	l.keep(g, answer{slots: 0}, nil)
	if g.hasAll() {
		t.Error("the host has no slot, and would never ask for one")
	}
}
