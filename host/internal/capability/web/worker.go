package web

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/capability"
)

var _ capability.Renewer = (*session)(nil)

// keptBodies is how many open bodies outlast a Renew. Guests often neither read nor close a response.
const keptBodies = freeBodies

// Renew implements capability.Renewer.
func (s *session) Renew() {
	s.calls.Store(0)
	s.warned = false
	s.leads = nil
	for _, number := range s.bodies.oldest(keptBodies) {
		s.bodies.close(number)
	}
}

// oldest returns the numbers of the open bodies, except for the latest ones.
func (b *bodies) oldest(except int) []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.open) <= except {
		return nil
	}
	numbers := slices.SortedFunc(maps.Keys(b.open), func(x, y string) int {
		return cmp.Or(len(x)-len(y), strings.Compare(x, y))
	})
	return numbers[:len(numbers)-except]
}
