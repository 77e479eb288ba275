package journal_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

func TestOnlyAnErasureDeletesAnAbandonedJournal(t *testing.T) {
	for _, erase := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s, ctx := newStore(t, newBucket(t), "secret"), t.Context()
			add(t, open(t, s, message(drivers.Tally{})), call("POST", true), answer(0, 200))
			end := s.Abandon
			if erase {
				end = s.Erase
			}
			m := message(drivers.Tally{})
			if err := s.Bury(ctx, m, nil); err != nil {
				t.Fatal(err)
			}
			if err := end(ctx, "q", drivers.DeadLetter{ID: m.ID, Job: m.Job, Payload: m.Payload}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * time.Second)
			if past := shown(open(t, s, message(drivers.Tally{Stalls: 1})).Past()); (past == "run") != erase {
				t.Errorf("with erase = %v, the store still has the steps %q", erase, past)
			}
		})
	}
}
