package natsdriver_test

import (
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// TestHalfOpen: packets vanish, and the connection does not end. The driver gives it up, and goes on over a new one
// long before the lease ends.
func TestHalfOpen(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	p := servertest.Through(t, s.URL)
	q := opened(t, s, natsdriver.Options{URL: p.URL, PingEvery: time.Second},
		drivers.QueueOptions{Lease: 5 * time.Minute})
	other := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{Lease: 5 * time.Minute})
	send(t, other, drivers.Message{ID: "1", Job: "job"})
	ds := receive(t, q, 1)
	p.HalfOpen()
	eventually(t, "renewed over a new connection", func() bool { return q.Renew(t.Context(), ds)[0] == nil })
	p.HalfOpen()
	send(t, other, drivers.Message{ID: "2", Job: "job"})
	ds = append(ds, receive(t, q, 1)...)
	p.HalfOpen()
	for _, d := range ds {
		if d.Carry.Stalls != 0 {
			t.Errorf("%s came with %+v", d.ID, d.Carry.Tally)
		}
		eventually(t, "settled over a new connection",
			func() bool { return q.Settle(t.Context(), []drivers.Settlement{ack(d)})[0] == nil })
	}
	if c, err := other.Counts(t.Context()); err != nil || c.Depth != 0 {
		t.Errorf("left: %+v, %v", c, err)
	}
}

// TestServerAway: without a server, errors say that the connection is down. They do not mention the client's
// buffer.
func TestServerAway(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	d := open(t, s, natsdriver.Options{})
	t.Cleanup(d.Abandon)
	q := openQueue(t, d, drivers.QueueOptions{})
	send(t, q, drivers.Message{Job: "job"})
	ds := receive(t, q, 1)
	s.Kill()
	eventually(t, "the connection's end", func() bool {
		_, err := q.Counts(t.Context())
		return err != nil && strings.Contains(err.Error(), "no connection to the server")
	})
	if _, err := q.(drivers.DeadLetters).ListDead(t.Context(), "", 1); err == nil ||
		!strings.Contains(err.Error(), "no connection to the server") {
		t.Errorf("dead letters: %v", err)
	}
	for _, err := range []error{q.Renew(t.Context(), ds)[0],
		q.Settle(t.Context(), []drivers.Settlement{ack(ds[0])})[0]} {
		if err == nil || !strings.Contains(err.Error(), "no connection to the server") {
			t.Errorf("renewal or settlement: %v", err)
		}
	}
}
