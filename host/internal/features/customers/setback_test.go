package customers_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
)

// eraseAhead stores the erasure of acme that a host with a fast clock would have left.
func (s shop) eraseAhead(step time.Duration) {
	s.storeList(fmt.Sprintf(`{"erased":[{"customer":"acme","at":%d}]}`, time.Now().Add(step).UnixMilli()))
}

func TestErasureByAFastClockDropsNoLaterMessage(t *testing.T) {
	for _, step := range []time.Duration{20 * time.Second, 8 * time.Hour} {
		withLives(t, func(t *testing.T, s shop, a *featuretest.Host) {
			s.eraseAhead(step)
			s.Pass(6 * time.Second)
			delayed := effect("delayed", "effects", "acme")
			delayed.NotBefore = time.Now().Add(30 * time.Second)
			a.Put(delayed)
			s.run(a, effect("next", "effects", "acme"))
			s.Pass(40 * time.Second)
			checktest.Equal(t, "the runs", s.runs(a), "delayed next")
		})
	}
}

func TestLaterErasuresAndLivesFollowTheCorrectedClock(t *testing.T) {
	withLives(t, func(t *testing.T, s shop, a *featuretest.Host) {
		s.eraseAhead(8 * time.Hour)
		s.ship(a, "hook", "pro", "eve")
		a.Put(later(effect("erased", "effects", "eve")))
		began := time.Now()
		a.Call("DELETE /v1/customers/eve", nil).OK()
		checktest.Equal(t, "whether the erasure has waited for the fast clock", time.Since(began) > time.Hour, false)
		checktest.Equal(t, "the waiting messages", s.depth(), 0)
		s.ship(a, "hook", "pro", "eve")
		s.run(a, effect("new", "hook", "eve"))
		checktest.Equal(t, "the runs and the dead letters", []string{s.runs(a), s.dead(a, "q")}, []string{"new", ""})
	})
}
