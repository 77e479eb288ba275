package host_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// The ways in which a producer dates its messages on RabbitMQ.
func undated(d *drivers.Delivery) {
	if !d.Redelivered { // a Requeue stores the time
		d.EnqueuedAt, d.Provisional = d.Received, true
	}
}

func inSeconds(d *drivers.Delivery) { d.EnqueuedAt = d.EnqueuedAt.Truncate(time.Second) }

// likeRabbit makes a broker that cannot search. It delivers nothing to a host that starts while the result is true.
func (r *rig) likeRabbit(date func(*drivers.Delivery)) (shut *atomic.Bool) {
	shut = &atomic.Bool{}
	r.wrap = func(q drivers.Queue) drivers.Queue {
		closed := shut.Load()
		return &stub{Queue: q, caps: func(c *drivers.Caps) { c.FindDelayed, c.FindReady = false, false },
			receive: func(ctx context.Context, q drivers.Queue, max int) ([]*drivers.Delivery, error) {
				if closed {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				ds, err := q.Receive(ctx, max)
				for _, d := range ds {
					date(d)
				}
				return ds, err
			}}
	}
	return shut
}

// Job b's message is sent after the cancellation, with the same id. It must run, and job a's must not if it still waits.
func TestMarkSparesALaterMessage(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		date    func(*drivers.Delivery)
		ran     string // the payload of a message that runs before the cancellation, or ""
		waits   bool   // a message with the id is ready at the cancellation
		backlog bool   // a message with another id is
		wantA   []string
	}{
		"the id has ended":              {date: undated, ran: "0", backlog: true, wantA: []string{"success"}},
		"the id has ended, in seconds":  {date: inSeconds, ran: "0", backlog: true, wantA: []string{"success"}},
		"the queue is empty":            {date: undated},
		"the message is delayed":        {date: undated, ran: "11 3600000", backlog: true, wantA: []string{"delay"}},
		"the message waits":             {date: undated, waits: true, wantA: []string{"cancelled"}},
		"the message waits, in seconds": {date: inSeconds, waits: true, wantA: []string{"cancelled"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newTwoJobs(t)
			r.restless("in one case, a delayed message stays")
			r.install("c")
			shut := r.likeRabbit(c.date)
			if c.ran != "" {
				h := r.start()
				r.sendSame("a", "", c.ran, 0)
				h.hasRuns("a", c.wantA...)
				h.stop()
			}
			shut.Store(true)
			h := r.start()
			if c.backlog {
				h.send("c", "0")
			}
			if c.waits {
				r.sendSame("a", "", "0", 0)
			}
			h.cancels(host.Target{}, host.CancelledLater)
			r.sendSame("b", "", "0", 0)
			h.stop()
			shut.Store(false)
			h = r.start() // a host reads the marks before it receives
			h.hasRuns("b", "success")
			h.hasRuns("a", c.wantA...)
		})
	}
}

// No ledger knows that the id has run. The order of the queue tells the cancelled message from a later one.
func TestMarkNeedsNoLedger(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		ledger string
		waits  bool // a message with the id is ready at the cancellation
	}{
		"none, and the id has ended":    {ledger: "driver = 'none'"},
		"dropped, and the id has ended": {ledger: "path = 'data/empty.db'"},
		"none, and the message waits":   {ledger: "driver = 'none'", waits: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newTwoJobs(t)
			r.install("c")
			shut := r.likeRabbit(undated)
			h := r.start()
			r.sendSame("a", "", "0", 0)
			h.hasRuns("a", "success")
			h.stop()

			shut.Store(true)
			config := r.config
			r.config += "[ledger]\n" + c.ledger + "\n"
			h = r.start()
			h.send("c", "0")
			wantA := []string{"success"}
			if c.waits {
				r.sendSame("a", "", "0", 0)
				wantA = append(wantA, "cancelled")
			}
			h.cancels(host.Target{}, host.CancelledLater)
			r.sendSame("b", "", "0", 0)
			h.stop()

			shut.Store(false)
			r.config = config
			h = r.start()
			h.hasRuns("b", "success")
			h.hasRuns("a", wantA...)
		})
	}
}

// keepsReady is a broker that finds a ready message, but cannot drop it, as NATS.
type keepsReady struct {
	*stub
	drivers.Finder
}

func (keepsReady) DropWaiting(context.Context, string) ([]*drivers.Delivery, error) {
	return nil, drivers.ErrUnsupported
}

// The ledger says that the message has ended, but a restore of the broker has brought it back.
func TestCancelOfARestoredMessage(t *testing.T) {
	t.Parallel()
	r := newTwoJobs(t)
	r.restless("a delayed message stays")
	r.wrap = func(q drivers.Queue) drivers.Queue { return keepsReady{&stub{Queue: q}, q.(drivers.Finder)} }
	h := r.start()
	id := h.send("a", "0")
	h.end(id)
	if _, err := h.Cancel(t.Context(), "q", id); !errors.Is(err, host.ErrNotCancelled) {
		t.Errorf("Cancel() of a message that has ended = %v, want ErrNotCancelled", err)
	}
	restored := drivers.Message{ID: id, Job: "a", NotBefore: time.Now().Add(time.Hour)}
	if err := drivers.FirstError(r.reader("q").Send(t.Context(), []drivers.Message{restored})); err != nil {
		t.Fatal(err)
	}
	if state, err := h.Cancel(t.Context(), "q", id); err != nil || state != host.CancelledLater {
		t.Errorf("Cancel() of a message that waits again = %s, %v, want a mark", state, err)
	}
}

// Another host runs the message, so the mark is not for one that a host receives later.
func TestMarkOfAHeldMessageIsStrict(t *testing.T) {
	t.Parallel()
	r := newTwoJobs(t)
	shut := r.likeRabbit(undated)
	busy := r.start()
	r.sendSame("a", "", "loop", 0)
	hosttest.Eventually(t, patience, "a run", func() bool { return runs(busy) == 1 })
	shut.Store(true)
	r.config = strings.Replace(r.config, `data    = "data"`, `data    = "other"`, 1)
	if err := os.Mkdir(filepath.Join(r.dir, "other"), 0o700); err != nil {
		t.Fatal(err)
	}
	hosttest.ShareCache(t, filepath.Join(r.dir, "other"))
	r.start().cancels(host.Target{}, host.CancelledLater)
	board, err := r.hosts().Get(t.Context(), []byte("board"))
	if text := string(board); err != nil || strings.Contains(text, `"cancelled"`) != strings.Contains(text, `"strict":true`) {
		t.Errorf("after the cancellation the hosts share %s, %v, want a strict mark", text, err)
	}
	busy.hasRuns("a", "cancelled")
}
