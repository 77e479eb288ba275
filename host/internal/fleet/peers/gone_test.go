package peers_test

import (
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

func unfinished(t *testing.T, h *featuretest.Host) (ids []string) {
	for _, w := range checktest.Must(h.AllWaiting(t.Context(), ledger.Filter{}))(t).Items {
		ids = append(ids, w.ID)
	}
	return ids
}

func stateOf(h *featuretest.Host, query string) string {
	f := featuretest.Read[admin.Fate](h.Call("GET /v1/messages/"+query, nil))
	if f.TimedOut {
		return "timed out"
	}
	return strings.TrimSpace(f.State + " " + f.Reason)
}

// direct opens the queue as another program does.
func direct(s *featuretest.Site, sendOnly bool) drivers.Queue {
	return checktest.Must(s.Broker.OpenQueue(s.T.Context(), drivers.QueueOptions{Name: "q", SendOnly: sendOnly, Lease: time.Hour}))(s.T)
}

func TestRetryThatHasEndedOnAHostThatHasLeft(t *testing.T) {
	featuretest.Run(t, "handlers.job.timeout = '1h'", func(t *testing.T, s *featuretest.Site) {
		a, later := s.Start("a"), featuretest.Message("later", "", "0")
		later.NotBefore = time.Now().Add(time.Hour)
		checktest.OK(t, "sending", drivers.FirstError(direct(s, true).Send(t.Context(),
			[]drivers.Message{featuretest.Message("m", "", "trap|0"), later})))
		s.Pass(5 * time.Second)
		checktest.Equal(t, "the list before the retry", unfinished(t, a), []string{"m", "later"})
		a.Stop()
		b := s.Start("b")
		b.Ended("m")
		b.Stop()
		a = s.Start("a")
		s.Restless("other messages stay in the queue")
		a.Put(featuretest.Message("runs", "", "hang"))
		s.Pass(time.Second)
		checktest.Equal(t, "the list", unfinished(t, a), []string{"runs", "later"})
		checktest.Equal(t, "the message", stateOf(a, "m"), "unknown gone")
		checktest.Equal(t, "a wait for it", stateOf(a, "m?wait=1s"), "unknown gone")
	})
}

func TestTicketOfAPurgedMessage(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a, later := s.Start("a"), featuretest.Message("later", "", "0")
		later.NotBefore = time.Now().Add(time.Hour)
		for _, sent := range a.Put(later, featuretest.Message("retried", "", "trap|0")) {
			s.Pass(time.Second)
			query := sent.ID + "?queue=q&job=job&ticket=" + sent.Ticket
			checktest.Equal(t, "the state of "+sent.ID, []string{stateOf(a, query), stateOf(a, query+"&wait=1s")},
				[]string{"waiting", "timed out"})
			checktest.Must(direct(s, true).(drivers.Canceller).DropWaiting(t.Context(), sent.ID))(t)
			checktest.Equal(t, "the state after the purge", []string{stateOf(a, query), stateOf(a, query+"&wait=1s")},
				[]string{"unknown gone", "unknown gone"})
		}
		checktest.Equal(t, "the list", unfinished(t, a), nil)
	})
}

func TestMessageThatADeadHostHoldsIsNotGone(t *testing.T) {
	featuretest.Run(t, "", func(t *testing.T, s *featuretest.Site) {
		a := s.Start("a")
		a.Put(featuretest.Message("m", "", "trap|0"))
		s.Pass(time.Second)
		a.Stop()
		s.Restless("the dead host's lease lasts for an hour")
		held, err := direct(s, false).Receive(t.Context(), 1)
		if err != nil || len(held) != 1 {
			t.Fatalf("Receive() = %d messages, %v, want 1", len(held), err)
		}
		a = s.Start("a")
		checktest.Equal(t, "the list", unfinished(t, a), []string{"m"})
		checktest.Equal(t, "the messages that are gone", len(a.Lookup().Gone(t.Context(), peers.Sought{Queue: "q", ID: "m"})), 0)
	})
}
