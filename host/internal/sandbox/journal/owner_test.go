package journal_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// twinsBy has the ways in which messages with the same id, payload and millisecond can differ.
var twinsBy = map[string]func(m *journal.Message, n int){
	"job":    func(m *journal.Message, n int) { m.Job = fmt.Sprint("job-", n) },
	"ticket": func(m *journal.Message, n int) { m.Headers = drivers.Header{abi.HeaderTicket: {fmt.Sprint(n)}} },
	"parent": func(m *journal.Message, n int) {
		m.Headers = drivers.Header{abi.HeaderParent: {"p"}, tree.Header: {tree.Name(fmt.Sprint(n))}}
	},
	"order":      func(m *journal.Message, n int) { m.Order = drivers.Order{Series: "broker", Number: uint64(n + 1)} },
	"nanosecond": func(m *journal.Message, n int) { m.EnqueuedAt = m.EnqueuedAt.Add(time.Duration(n)) },
}

const twins = 3

// withTwins lets each of some messages make a request of its own, and then calls f. twin returns one after the runs in a tally.
func withTwins(t *testing.T, f func(t *testing.T, s *journal.Store, first []*journal.Journal, twin func(int, drivers.Tally) *journal.Message)) {
	for name, differ := range twinsBy {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newStore(t, newBucket(t), "secret")
				twin := func(n int, tally drivers.Tally) *journal.Message {
					m := message(tally)
					m.EnqueuedAt = m.EnqueuedAt.Add(time.Duration(tally.Prior) * time.Second)
					differ(m, n)
					return m
				}
				var first []*journal.Journal
				for n := range twins {
					first = append(first, open(t, s, twin(n, drivers.Tally{})))
					add(t, first[n], call("POST", true), answer(0, 200+n))
				}
				f(t, s, first, twin)
			})
		})
	}
}

func ownPast(n int) string { return fmt.Sprintf("run POST 0:%d run", 200+n) }

func TestTwinsHaveTheirOwnJournals(t *testing.T) {
	withTwins(t, func(t *testing.T, s *journal.Store, first []*journal.Journal, twin func(int, drivers.Tally) *journal.Message) {
		first[0].Forget()
		time.Sleep(20 * time.Minute) // the short name is free again
		for n := 1; n < twins; n++ {
			if got := shown(open(t, s, twin(n, drivers.Tally{Stalls: 1})).Past()); got != ownPast(n) {
				t.Errorf("message %d repeats %q, want %q", n, got, ownPast(n))
			}
			first[n].Add(call("POST", true), false)
			if err := first[n].Sync(t.Context()); !errors.Is(err, engine.ErrTaken) {
				t.Errorf("Sync() of the earlier run of message %d = %v, want ErrTaken", n, err)
			}
		}
	})
}

func TestTwinWithoutAJournalTakesNoOther(t *testing.T) {
	withTwins(t, func(t *testing.T, s *journal.Store, _ []*journal.Journal, twin func(int, drivers.Tally) *journal.Message) {
		if got := shown(open(t, s, twin(twins, drivers.Tally{Failures: 1})).Past()); got != "run" {
			t.Errorf("it repeats %q, want nothing", got)
		}
	})
}

func TestReplayedTwinsHaveTheirOwnJournals(t *testing.T) {
	withTwins(t, func(t *testing.T, s *journal.Store, first []*journal.Journal, twin func(int, drivers.Tally) *journal.Message) {
		for n, j := range first {
			if err := s.Bury(t.Context(), twin(n, drivers.Tally{}), j); err != nil {
				t.Fatal(err)
			}
		}
		// Equal dead letters may swap their journals, but no two of them get the same.
		equal := twin(0, drivers.Tally{}).Job == "" && twin(0, drivers.Tally{}).Headers == nil
		seen := map[string]bool{}
		for n := range twins {
			got := shown(open(t, s, twin(n, drivers.Tally{Prior: 1})).Past())
			if seen[got] || strings.Count(got, "run") != 2 || (!equal && got != ownPast(n)) {
				t.Errorf("the replay of message %d repeats %q, after others have repeated %v", n, got, seen)
			}
			seen[got] = true
			if again := shown(open(t, s, twin(n, drivers.Tally{Prior: 1, Stalls: 1})).Past()); again != got+" run" {
				t.Errorf("its next run repeats %q, want %q and a run", again, got)
			}
		}
	})
}

func TestAbandonLeavesOtherJobsAlone(t *testing.T) {
	s := newStore(t, newBucket(t), "secret")
	ofJob := func(n int, tally drivers.Tally) *journal.Message {
		m := message(tally)
		m.Job, m.EnqueuedAt = fmt.Sprint(n), time.UnixMilli(int64(1+tally.Prior))
		return m
	}
	for n := range twins {
		j := open(t, s, ofJob(n, drivers.Tally{}))
		add(t, j, call("POST", true), answer(0, 200+n))
		if err := s.Bury(t.Context(), ofJob(n, drivers.Tally{}), nil); err != nil {
			t.Fatal(err)
		}
	}
	for _, job := range []string{"0", "2"} {
		if err := s.Abandon(t.Context(), "q", drivers.DeadLetter{ID: "m", Job: job, Payload: []byte("p")}); err != nil {
			t.Fatal(err)
		}
	}
	for n, want := range []string{"run", ownPast(1), "run"} {
		if got := shown(open(t, s, ofJob(n, drivers.Tally{Prior: 1})).Past()); got != want {
			t.Errorf("the replay of job %d repeats %q, want %q", n, got, want)
		}
	}
}

func TestTwinsWaitForTheirOwnSignals(t *testing.T) {
	withTwins(t, func(t *testing.T, s *journal.Store, first []*journal.Journal, twin func(int, drivers.Tally) *journal.Message) {
		for n, j := range first {
			if err := j.Await(t.Context(), fmt.Sprint("signal-", n), time.Hour); err != nil {
				t.Fatal(err)
			}
		}
		waiters, err := s.SignalWaiters(t.Context(), "q", "signal-1", nil)
		if err != nil || len(waiters) != 1 {
			t.Fatalf("SignalWaiters() = %v, %v; want one", waiters, err)
		}
		for n := range twins {
			m := twin(n, drivers.Tally{Delays: 1})
			if _, left, err := s.Waits(t.Context(), m); err != nil || (left == 0) != (n == 1) {
				t.Errorf("message %d still waits for %s, %v; want only message 1 to go on", n, left, err)
			}
			if got := waiters[0].Is(m.Delivery); got != (n == 1) {
				t.Errorf("the signal wakes message %d: %t", n, got)
			}
		}
	})
}

// To an inbox, copies are one message. It hands the steps of one to the other.
func TestCopiesOfAnInboxShareAJournal(t *testing.T) {
	s := newStore(t, newBucket(t), "secret")
	a, b := message(drivers.Tally{}), message(drivers.Tally{Interruptions: 1})
	twinsBy["ticket"](a, 0)
	twinsBy["ticket"](b, 1)
	a.Inbox, b.Inbox = true, true
	add(t, open(t, s, a), call("POST", true), answer(0, 200))
	j := open(t, s, b)
	if got := shown(j.Past()); got != ownPast(0) {
		t.Errorf("the copy repeats %q, want %q", got, ownPast(0))
	}
	if err := s.Bury(t.Context(), b, j); err != nil {
		t.Fatal(err)
	}
	replayed := message(drivers.Tally{Prior: 2})
	twinsBy["ticket"](replayed, 1)
	replayed.Inbox, replayed.EnqueuedAt = true, replayed.EnqueuedAt.Add(time.Hour)
	if got := shown(open(t, s, replayed).Past()); !strings.HasPrefix(got, ownPast(0)) {
		t.Errorf("the copy's replay repeats %q, want %q first", got, ownPast(0))
	}
}

// A journal that a released host has begun has no owner. A message that has given way to it must find its own journal again.
func TestOwnJournalComesBeforeOneWithoutAnOwner(t *testing.T) {
	s := newStore(t, newBucket(t), "secret")
	ofJob := func(n int, tally drivers.Tally) *journal.Message {
		m := message(tally)
		m.Job, m.Digest = fmt.Sprint("job-", n), fmt.Sprint("digest-", n)
		return m
	}
	released := open(t, s, ofJob(0, drivers.Tally{}))
	released.Past()[0].Run.Owner = nil
	add(t, released, call("POST", true), answer(0, 200))
	add(t, open(t, s, ofJob(1, drivers.Tally{})), call("POST", true), answer(0, 201))
	for _, n := range []int{1, 0} {
		if got := shown(open(t, s, ofJob(n, drivers.Tally{Stalls: 1})).Past()); got != ownPast(n) {
			t.Errorf("job %d repeats %q, want %q", n, got, ownPast(n))
		}
	}
}
