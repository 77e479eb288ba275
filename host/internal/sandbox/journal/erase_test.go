package journal_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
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

// unwritable refuses each Put. It has no Replace, so a journal expires through Put.
type unwritable struct {
	drivers.Bucket
	err error
}

func (b *unwritable) Put(context.Context, []byte, []byte, time.Duration) error { return b.err }

// Only the tombstone leads to the journal, so it must stay for the next attempt.
func TestAnErasureThatFailsCanBeRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, m := newBucket(t), message(drivers.Tally{})
		s, letter := newStore(t, b, "secret"), drivers.DeadLetter{ID: "m", Payload: []byte("p")}
		add(t, open(t, s, m), call("POST", true), answer(0, 200))
		checktest.OK(t, "Bury()", s.Bury(t.Context(), m, nil))
		away := errors.New("the store is away")
		if err := newStore(t, &unwritable{b, away}, "secret").Erase(t.Context(), "q", letter); !errors.Is(err, away) {
			t.Errorf("Erase() = %v, want %v", err, away)
		}
		checktest.OK(t, "the second Erase()", s.Erase(t.Context(), "q", letter))
		time.Sleep(2 * time.Second)
		checktest.Equal(t, "the steps that are left", shown(open(t, s, message(drivers.Tally{Stalls: 1})).Past()), "run")
	})
}
