package web

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

var _ capability.Renewer = (*session)(nil)

// keptBodies is how many unused bodies outlast a Renew, and how many paused ones. Guests often neither read nor close a response.
const keptBodies = freeBodies

// Renew implements capability.Renewer.
func (s *session) Renew() {
	s.calls.Store(0)
	s.warned = false
	s.leads = nil
	for _, number := range s.bodies.stale() {
		s.bodies.close(number)
	}
}

// use is what a guest has done with an open body.
type use struct {
	calls int // that are under way
	last  int // bodies.clock after the latest one
}

// noteUse follows the beginning (1) or the end (-1) of a call for a body.
func (b *bodies) noteUse(number string, calls int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.open[number] == nil {
		return
	}
	if b.uses == nil {
		b.uses = map[string]use{}
	}
	b.clock++
	b.uses[number] = use{b.uses[number].calls + calls, b.clock}
}

// stale returns the numbers of the bodies that the guest has probably dropped. Those that it has never used count on their own,
// so that they do not push out a stream.
func (b *bodies) stale() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.open) <= keptBodies {
		return nil
	}
	oldestFirst := func(x, y string) int {
		return cmp.Or(b.uses[x].last-b.uses[y].last, len(x)-len(y), strings.Compare(x, y))
	}
	var unused, paused []string
	for _, number := range slices.SortedFunc(maps.Keys(b.open), oldestFirst) {
		if u, ok := b.uses[number]; !ok {
			unused = append(unused, number)
		} else if u.calls == 0 {
			paused = append(paused, number)
		}
	}
	return slices.Concat(unused[:max(0, len(unused)-keptBodies)], paused[:max(0, len(paused)-keptBodies)])
}
