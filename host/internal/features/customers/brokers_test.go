package customers_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
)

// faults has the error for each call that a broker refuses.
type faults map[string]error

type faultyQueue struct {
	drivers.Queue
	drivers.Lister
	faults faults
}

func (q faultyQueue) ListWaiting(ctx context.Context, o drivers.ListOptions) (drivers.Page, error) {
	if err := q.faults["ListWaiting"]; err != nil {
		return drivers.Page{}, err
	}
	return q.Lister.ListWaiting(ctx, o)
}

func (q faultyQueue) At(entry string, match func(*drivers.Delivery) bool) drivers.Finder {
	return faultyFinder{q.Lister.At(entry, match), q.faults}
}

type faultyFinder struct {
	drivers.Finder
	faults faults
}

func (f faultyFinder) DropWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	if err := f.faults["DropWaiting"]; err != nil {
		return nil, err
	}
	return f.Finder.DropWaiting(ctx, id)
}

type faultyLetters struct {
	drivers.DeadLetters
	faults faults
}

func (l faultyLetters) DropDead(ctx context.Context, entry string) error {
	if err := l.faults["DropDead"]; err != nil {
		return err
	}
	return l.DeadLetters.DropDead(ctx, entry)
}

// ReplayDead fails only once.
func (l faultyLetters) ReplayDead(ctx context.Context, entry string) error {
	if err := l.faults["ReplayDead"]; err != nil {
		delete(l.faults, "ReplayDead")
		return err
	}
	return l.DeadLetters.ReplayDead(ctx, entry)
}

// in returns the feature of a host whose queue "q" has these faults.
func (f faults) in(h *featuretest.Host) *customers.Customers {
	return of(h).Through(func(s *feature.Site) {
		queue, left := s.Queue, s.Host.Leftovers
		s.Queue = func(ctx context.Context, name string) (drivers.Queue, error) {
			q, err := queue(ctx, name)
			switch {
			case name != "q" || err != nil:
				return q, err
			case f["Lister"] != nil:
				return struct{ drivers.Queue }{q}, nil
			}
			return faultyQueue{q, q.(drivers.Lister), f}, f["Queue"]
		}
		s.Host.Leftovers.Dead = func(ctx context.Context, name string) (drivers.DeadLetters, error) {
			letters, err := left.Dead(ctx, name)
			if name != "q" || err != nil {
				return letters, err
			}
			return faultyLetters{letters, f}, f["Dead"]
		}
		s.Host.Leftovers.EraseJournal = func(context.Context, string, drivers.DeadLetter) error { return f["EraseJournal"] }
	})
}

func TestEraseAtABrokerThatRefusesSomething(t *testing.T) {
	const (
		onDelivery = "[the broker of queue q cannot list or delete all waiting messages; " +
			"hosts drop those of the customer on delivery] <nil>"
		noLetters = "[the broker of queue q cannot list its dead letters; delete those of the customer there] <nil>"
		fine      = "[] <nil>"
		fails     = "[] queue q: the broker is away"
	)
	inShop(t, func(t *testing.T, s shop) {
		s.Restless("delayed messages stay")
		a := s.Start("a")
		for i, c := range []struct {
			call          string
			err           error
			waiting, dead int // that are left
			says          string
		}{
			{"nothing", nil, 0, 0, fine},
			{"Queue", errBroker, 2, 0, fails},
			{"Lister", drivers.ErrUnsupported, 2, 0, onDelivery},
			{"ListWaiting", drivers.ErrUnsupported, 2, 0, onDelivery},
			{"ListWaiting", errBroker, 2, 0, fails},
			{"DropWaiting", drivers.ErrUnsupported, 2, 0, onDelivery},
			{"DropWaiting", drivers.ErrNotFound, 2, 0, fine},
			{"DropWaiting", errBroker, 2, 0, fails},
			{"Dead", drivers.ErrUnsupported, 0, 2, noLetters},
			{"Dead", errBroker, 0, 2, fails},
			{"DropDead", drivers.ErrNotFound, 0, 2, fine},
			{"DropDead", errBroker, 0, 2, fails},
			{"EraseJournal", errBroker, 0, 2, fails},
		} {
			customer := fmt.Sprint("customer-", i)
			for _, id := range []string{customer + "a", customer + "b"} {
				a.Put(featuretest.Message(id, customer, dies), later(featuretest.Message(id+"-later", customer, succeeds)))
			}
			s.Pass(time.Second)
			what := fmt.Sprintf("if %s gives %v, ", c.call, c.err)
			_, notes, err := faults{c.call: c.err}.in(a).Sweep(t.Context(), customer, false)
			checktest.Equal(t, what+"the notes and the error", fmt.Sprint(notes, " ", err), c.says)
			left, _, err := faults{"EraseJournal": errBroker}.in(a).Sweep(t.Context(), customer, true) // a count must not touch journals
			checktest.OK(t, "counting", err)
			checktest.Equal(t, what+"what is left", left, customers.Counts{Waiting: c.waiting, Dead: c.dead})
		}
	})
}

func TestReplayAndListAtABrokerThatRefusesSomething(t *testing.T) {
	inShop(t, func(t *testing.T, s shop) {
		a := s.Start("a")
		s.run(a, featuretest.Message("1", "acme", dies), featuretest.Message("2", "acme", dies))
		all := checktest.Must(faults{"Dead": errBroker}.in(a).List(t.Context()))(t)
		checktest.Equal(t, "what the list lacks", all.Silent, []string{"the dead letters of queue q (the broker is away)"})
		for _, call := range []string{"Dead", "ReplayDead"} {
			done, err := faults{call: errBroker}.in(a).Replay(t.Context(), "acme")
			checktest.Equal(t, "a replay if "+call+" fails", fmt.Sprint(done.Replayed, " ", err),
				"0 queue q, after 0 replayed dead letters: the broker is away")
		}
		done := checktest.Must(faults{"ReplayDead": drivers.ErrNotFound}.in(a).Replay(t.Context(), "acme"))(t)
		checktest.Equal(t, "the replayed letters if someone else takes the first", done.Replayed, 1)
	})
}
