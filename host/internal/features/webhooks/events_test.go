package webhooks_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/webhooks"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
)

// afterKeys is longer than the memory broker keeps an idempotency key.
const afterKeys = 3 * time.Minute

const ownStore = "brokers.s.driver = 'second'\nstore.broker = 's'\n"

var received = featuretest.Read[webhooks.Received]

func TestRepeatIsDroppedUntilItsIDIsForgotten(t *testing.T) {
	for remember, want := range map[string][]bool{"'10m'": {true, false}, "'none'": {false, false}} {
		featuretest.Run(t, hooks, func(t *testing.T, s *featuretest.Site) {
			a := s.Start("a", "webhooks.git.remember = "+remember)
			push(a, "NEW", "e1", "0").OK()
			first := received(push(a, "NEW", "odd/id=", "0"))
			a.Stop() // it has just written another id, so this one waits
			b := s.Start("b", "webhooks.git.remember = "+remember)
			for i, wait := range []time.Duration{afterKeys, 8 * time.Minute} {
				s.Pass(wait)
				checktest.Equal(t, fmt.Sprint("repeat ", i, " with ", remember), received(push(b, "NEW", "odd/id=", "00")),
					webhooks.Received{ID: first.ID, Duplicate: want[i]})
			}
		})
	}
}

func TestStoreThatIsAwayLosesNoEvent(t *testing.T) {
	featuretest.Run(t, hooks, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		push(a, "NEW", "known", "0").OK()
		s.Pass(afterKeys)
		s.FailBucket(webhooks.Bucket.Name, errors.New("the store is away"))
		checktest.Equal(t, "a new event", received(push(a, "NEW", "new", "0")), webhooks.Received{ID: "new"})
		checktest.Equal(t, "the runs", runs(s, a), 2)
		s.Fail(nil)
		s.Pass(5 * time.Second)
		checktest.Equal(t, "a repeat after the outage", received(push(a, "NEW", "known", "0")).Duplicate, true)
	})
}

func TestRestoreOfTheQueuesBrokerForgetsTheLostEvents(t *testing.T) {
	for _, store := range []string{"", ownStore} {
		for _, stopped := range []bool{false, true} {
			featuretest.Run(t, store+hooks, func(t *testing.T, s *featuretest.Site) {
				a := s.Start("a")
				s.Pass(time.Second)
				push(a, "NEW", "kept", "0").OK()
				s.Pass(afterKeys)
				restore := s.Backup()
				push(a, "NEW", "lost", "0").OK()
				if s.Pass(time.Second); stopped {
					a.Stop()
				}
				if restore(); stopped {
					a = s.Start("a")
				}
				for _, id := range []string{"later", "still later"} { // they must not make the counter cover the lost one
					push(a, "NEW", id, "0").OK()
					s.Pass(time.Second)
				}
				what := fmt.Sprintf("with %q, stopped: %t, the duplicates", store, stopped)
				checktest.Equal(t, what, []bool{received(push(a, "NEW", "kept", "0")).Duplicate, received(push(a, "NEW", "lost", "0")).Duplicate}, []bool{true, false})
				s.Pass(afterKeys)
				checktest.Equal(t, what+" include the lost event after its repeat", received(push(a, "NEW", "lost", "0")).Duplicate, true)
			})
		}
	}
}

func TestRepeatReplaysItsDeadLetter(t *testing.T) {
	const dies = "12"
	featuretest.Run(t, hooks, func(t *testing.T, s *featuretest.Site) {
		a, b := s.Start("a", "webhooks.slow.rate = '9/s'"), s.Start("b")
		push(a, "NEW", "e", dies).OK()
		s.Pass(afterKeys)
		checktest.Equal(t, "another body under an id that is not signed", received(push(a, "NEW", "e", "0")),
			webhooks.Received{ID: "e", Duplicate: true})
		checktest.Equal(t, "the runs", runs(s, a), 1)
		checktest.Equal(t, "the same body", received(push(a, "NEW", "e", dies)), webhooks.Received{ID: "e", Duplicate: true, Replayed: true})
		checktest.Equal(t, "the runs after it", runs(s, a), 2)

		a.Call("POST /v1/queues/q/pause", nil).OK()
		s.Pass(10 * time.Second)
		var together sync.WaitGroup
		for _, h := range []*featuretest.Host{a, b, a, b} {
			together.Go(func() { push(h, "NEW", "e", dies).OK() })
		}
		together.Wait()
		a.Call("POST /v1/queues/q/resume", nil).OK()
		s.Pass(10 * time.Second)
		checktest.Equal(t, "the runs after four repeats at once", runs(s, a), 3)

		signed := func(body string) webhooks.Received {
			return received(a.Call("POST /webhooks/slow", body, "X-Mac", mac("NEW", body)))
		}
		checktest.Equal(t, "another webhook's event with that id", signed(`{"event":"e"}`), webhooks.Received{ID: "e"})
		s.Pass(5 * time.Minute) // the handler fails on JSON, twice
		checktest.Equal(t, "another body under a signed id", signed(`{"event":"e","attempt":2}`).Replayed, true)
	})
}

func TestEventsOfBeforeAFailureAreNotRemembered(t *testing.T) {
	featuretest.Run(t, ownStore+hooks, func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		s.Fail(func(c featuretest.Call) error {
			if !strings.HasPrefix(c.Key, "events.") {
				return nil
			}
			s.Fail(nil)
			time.Sleep(time.Second)
			return errors.New("the broker is being restored")
		})
		for _, id := range []string{"first", "waits"} {
			push(a, "NEW", id, "0").OK()
			s.Pass(100 * time.Millisecond)
		}
		s.Pass(afterKeys)
		checktest.Equal(t, "the repeat of the event that has waited", received(push(a, "NEW", "waits", "0")).Duplicate, false)
	})
}
