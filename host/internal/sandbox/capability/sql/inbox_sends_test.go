package sql

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// numbered returns the visit of a message to which a broker has given the number 7 at some time from now.
func numbered(in time.Duration, durable bool) capability.Visit {
	at := time.Now().Add(in).UnixMilli()
	return capability.Visit{Grant: grantFor(true), Key: []byte("7"), Origin: capability.Origin{NumberedAt: at}, Copy: at, Durable: durable}
}

func TestMessagesWithOneNumberEachCommitOnce(t *testing.T) {
	t.Parallel()
	for _, durable := range []bool{false, true} {
		b := newBench(t, 2)
		sends := []capability.Visit{numbered(-time.Hour, durable), numbered(-time.Minute, durable), numbered(-time.Second, durable)}
		for i, v := range sends {
			b.finds(v, capability.Open).seat.Leave() // a failed run leaves the other rows as they are
			if _, err := b.db.Outcome(t.Context(), v); !errors.Is(err, drivers.ErrNotFound) {
				t.Errorf("Outcome() of send %d before its commit: %v, want ErrNotFound", i, err)
			}
			r := b.finds(v, capability.Open)
			r.connect().do(fmt.Sprintf("INSERT INTO t VALUES (%d)", i))
			r.succeed()
		}
		b.hasRows("0 1 2")
		for i, v := range sends {
			kept, err := b.db.Outcome(t.Context(), v)
			if found := b.finds(v, capability.Done).entry.Outcome; originOf(found) != v.Origin || originOf(kept) != v.Origin {
				t.Errorf("send %d finds the outcomes %s and %s, %v, want its own", i, found, kept, err)
			}
		}
		asReleased := sends[2]
		asReleased.Origin = capability.Origin{}
		b.finds(asReleased, capability.Done)
	}
}

func TestANewMessageDoesNotGoOnWithTheStepsOfALostOne(t *testing.T) {
	t.Parallel()
	b := newBench(t, 2)
	lost, fresh := numbered(-time.Hour, true), numbered(-time.Second, true)
	b.server.Exec(fmt.Sprintf("INSERT INTO guesthand.inbox VALUES ('7', now() + '400 days', %s, %d, 'charged')", literal(blankOutcome(&lost)), lost.Copy))
	goesOnAt := func(v capability.Visit, want string) *run {
		t.Helper()
		r := b.finds(v, capability.Open)
		if r.entry.Step != want {
			t.Errorf("the run goes on at %q, want %q", r.entry.Step, want)
		}
		return r
	}
	fresh.Tally.Prior = 1 // a replay takes over the row of any copy
	goesOnAt(fresh, "").succeed()
	goesOnAt(lost, "charged").succeed()
	b.finds(fresh, capability.Done)
	b.finds(lost, capability.Done)
}

func TestTheRowOfAReleasedHostIsJudgedByItsTime(t *testing.T) {
	t.Parallel()
	b := newBench(t, 2)
	b.server.Exec("INSERT INTO guesthand.inbox (key, at) VALUES ('7', now() - interval '1 hour')")
	b.finds(numbered(-2*time.Hour, false), capability.Done)
	b.finds(numbered(-time.Hour+time.Second/2, false), capability.Done) // the clocks differ a little
	b.finds(numbered(-time.Minute, false), capability.Open).succeed()
}
