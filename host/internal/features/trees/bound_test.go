package trees_test

import (
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/trees"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
)

const bounded = "handlers.effects.send_total = 40"

// times returns a payload of the handler "effects" that sends n messages with another payload to that handler.
func times(n int, payload string) string {
	return strings.Repeat(hosttest.Op('s', "q effects", 0, payload), n)
}

func TestTreesWithinTheirBoundSucceed(t *testing.T) {
	comb := ""
	for range 8 {
		comb = times(1, comb) + times(4, "")
	}
	for name, payload := range map[string]string{"one branch has all": times(19, "") + times(1, times(20, "")), "a comb": comb} {
		featuretest.Run(t, bounded, func(t *testing.T, s *featuretest.Site) {
			a := s.Start("a")
			for range 2 { // a second send has its own bound
				ticket := a.Put(drivers.Message{ID: "same", Job: "effects", Payload: []byte(payload)})[0].Ticket
				s.Pass(5 * time.Second)
				checktest.Equal(t, "the counts of "+name, treeOf(a.Client, "id=same&queue=q&job=effects&ticket="+ticket).Counts,
					trees.Counts{Total: 41, Succeeded: 41})
			}
		})
	}
}

func TestTreesEndAtTheirBound(t *testing.T) {
	for _, tc := range []struct{ each, depth, maximum int }{{1, 100, 40}, {2, 9, 80}} {
		featuretest.Run(t, bounded, func(t *testing.T, s *featuretest.Site) {
			a, payload := s.Start("a"), ""
			for range tc.depth {
				payload = times(tc.each, payload)
			}
			a.Put(drivers.Message{ID: "m", Job: "effects", Payload: []byte(payload)})
			s.Pass(2 * time.Minute) // a run over the bound is tried again
			got := treeOf(a.Client, "id=m")
			if sent := got.Total - 1; !got.Ended || sent < 39 || sent > tc.maximum {
				t.Errorf("with %+v, the tree has %+v; want that it ends after 39 to %d follow-up messages", tc, got.Counts, tc.maximum)
			}
			letters := checktest.Must(checktest.Must(a.Dead(t.Context(), "q"))(t).ListDead(t.Context(), "", 1))(t)
			if len(letters) == 0 || !strings.Contains(letters[0].Reason, "more may follow") || !strings.HasPrefix(letters[0].ID, "m.") {
				t.Errorf("with %+v, the dead letters are %v; want one that names the bound", tc, letters)
			}
		})
	}
}
