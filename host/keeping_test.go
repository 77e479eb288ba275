package host_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"weak"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// stub is a queue with some methods replaced.
type stub struct {
	drivers.Queue
	lease   time.Duration
	caps    func(*drivers.Caps)
	receive func(ctx context.Context, q drivers.Queue, max int) ([]*drivers.Delivery, error)
	renew   func(ctx context.Context, q drivers.Queue, ds []*drivers.Delivery) []error
	settle  func(ctx context.Context, q drivers.Queue, ss []drivers.Settlement) []error
	counts  func(ctx context.Context, q drivers.Queue) (drivers.Counts, error)
	start   func(*drivers.Delivery)
}

func (s *stub) Info() drivers.Info {
	i := s.Queue.Info()
	if s.lease > 0 {
		i.Lease = s.lease
	}
	if s.caps != nil {
		s.caps(&i.Caps)
	}
	return i
}

func (s *stub) Receive(ctx context.Context, max int) ([]*drivers.Delivery, error) {
	if s.receive == nil {
		return s.Queue.Receive(ctx, max)
	}
	return s.receive(ctx, s.Queue, max)
}

func (s *stub) Renew(ctx context.Context, ds []*drivers.Delivery) []error {
	if s.renew == nil {
		return s.Queue.Renew(ctx, ds)
	}
	return s.renew(ctx, s.Queue, ds)
}

func (s *stub) Settle(ctx context.Context, ss []drivers.Settlement) []error {
	if s.settle == nil {
		return s.Queue.Settle(ctx, ss)
	}
	return s.settle(ctx, s.Queue, ss)
}

func (s *stub) Counts(ctx context.Context) (drivers.Counts, error) {
	if s.counts == nil {
		return s.Queue.Counts(ctx)
	}
	return s.counts(ctx, s.Queue)
}

func (s *stub) RecordStart(d *drivers.Delivery) {
	if s.start != nil {
		s.start(d)
	}
}

// with puts s between the hosts and their queue.
func (r *rig) with(s stub) {
	r.wrap = func(q drivers.Queue) drivers.Queue {
		wrapped := s
		wrapped.Queue = q
		return struct {
			*stub
			drivers.DeadLetters
		}{&wrapped, q.(drivers.DeadLetters)}
	}
}

// fail returns the same error n times.
func fail(n int, err error) []error {
	errs := make([]error, n)
	for i := range errs {
		errs[i] = err
	}
	return errs
}

func (r *rig) logged(text string) func() bool {
	return func() bool { return strings.Contains(r.logs.String(), text) }
}

func TestFailedRenewalsAreLogged(t *testing.T) {
	r := newRig(t, quick)
	r.restless("the broker keeps the lease that the host takes for lost")
	r.with(stub{lease: 300 * time.Millisecond, renew: func(_ context.Context, _ drivers.Queue, ds []*drivers.Delivery) []error {
		return fail(len(ds), errors.New("broker is out to lunch"))
	}})
	r.install("puppet")
	h := r.start()
	h.send("puppet", "sleep 60000")
	hosttest.Eventually(t, patience, "a line about the failed renewal", r.logged("out to lunch"))
	hosttest.Eventually(t, patience, "the lease to end by the local clock", r.logged("lease lost"))
}

// If a renewal fails because the message was just settled, the lease does not count as lost.
func TestLeaseThatEndsInASettlementIsNotLost(t *testing.T) {
	r := newRig(t, quick)
	renewed := make(chan struct{}, 1)
	settling := make(chan struct{})
	r.with(stub{lease: 300 * time.Millisecond,
		renew: func(_ context.Context, _ drivers.Queue, ds []*drivers.Delivery) []error {
			select {
			case <-settling:
				select {
				case renewed <- struct{}{}:
				default: // the settlement has seen enough renewals
				}
				return fail(len(ds), drivers.ErrLeaseLost)
			default:
				return make([]error, len(ds))
			}
		},
		settle: func(ctx context.Context, q drivers.Queue, ss []drivers.Settlement) []error {
			errs := q.Settle(ctx, ss)
			close(settling)
			<-renewed
			<-renewed // now the host has handled the first answer
			return errs
		}})
	r.install("puppet")
	h := r.start()
	if rows := h.end(h.send("puppet", "0")); outcomes(rows) != "success/acked" {
		t.Errorf("%s", outcomes(rows))
	}
	if r.logged("lease lost")() {
		t.Error("a message that was settled counts as a lost lease")
	}
}

// A reload can make a timeout longer than the lease, which the start would refuse. Then the handler's messages do
// not run.
func TestTimeoutOverALeaseThatCannotBeRenewed(t *testing.T) {
	const lasts = "[handlers.puppet]\ntimeout = \"20s\"\n"
	r := newRig(t, quick+"unknown_job = { wait = \"10ms\" }\n"+lasts)
	r.with(stub{lease: time.Minute, caps: func(c *drivers.Caps) { c.Renewable = false }})
	r.install("puppet")
	h := r.start()
	if rows := h.end(h.send("puppet", "0")); outcomes(rows) != "success/acked" {
		t.Errorf("%s", outcomes(rows))
	}
	was := r.config
	r.config = strings.Replace(was, "20s", "21s", 1)
	if _, _, errs := h.Reload(t.Context(), r.parse()); len(errs) != 1 || !strings.Contains(errs[0].Error(), `set lease = "61s"`) {
		t.Errorf("reload: %v", errs)
	}
	id := h.send("puppet", "0")
	hosttest.Eventually(t, patience, "it to be put back", r.logged("its messages are put back"))
	if rows := h.history(id); len(rows) != 0 {
		t.Errorf("it ran: %+v", rows)
	}
	r.config = was
	if _, _, errs := h.Reload(t.Context(), r.parse()); len(errs) != 0 {
		t.Errorf("reload: %v", errs)
	}
	if rows := h.end(id); outcomes(rows) != "success/acked" {
		t.Errorf("%s", outcomes(rows))
	}
}

func TestLeaseLostWhileWaitingIsNoRun(t *testing.T) {
	r := newRig(t, quick+"handler = \"puppet\"\n[handlers.puppet]\nconcurrency = 1\n")
	r.restless("the broker keeps the lease that the host takes for lost")
	r.with(stub{lease: 4 * time.Second,
		renew: func(_ context.Context, _ drivers.Queue, ds []*drivers.Delivery) []error {
			errs := make([]error, len(ds))
			for i, d := range ds {
				if string(d.Payload) == "0" {
					errs[i] = drivers.ErrLeaseLost
				}
			}
			return errs
		}})
	r.install("puppet")
	h := r.start()
	release := h.occupy()
	waits := h.send("puppet", "0")
	hosttest.Eventually(t, patience, "the lease to be lost", r.logged("lease lost"))
	release()
	after := h.send("puppet", "1|0") // the slot was free before this one came
	h.end(after)
	for _, row := range h.history(waits) {
		if row.Outcome == "lease-lost" {
			t.Errorf("a message that only waited has a run: %+v", row)
		}
	}
}

// A queue keeps receiving after any error of its driver.
func TestReceivingGoesOnAfterAnError(t *testing.T) {
	r := newRig(t, quick)
	r.expectError("receive failed")
	var calls atomic.Int32
	r.with(stub{receive: func(ctx context.Context, q drivers.Queue, max int) ([]*drivers.Delivery, error) {
		if calls.Add(1) == 1 {
			return nil, drivers.ErrClosed
		}
		return q.Receive(ctx, max)
	}})
	r.install("puppet")
	h := r.start()
	if rows := h.end(h.send("puppet", "0")); outcomes(rows) != "success/acked" {
		t.Errorf("%s", outcomes(rows))
	}
	if !r.logged("receive failed")() {
		t.Error("the error is not logged")
	}
}

// If a message dies without another run, ledger and dead letter show the same attempt.
func TestRowsOfWhatDidNotRun(t *testing.T) {
	r := newRig(t, quick+"[handlers.puppet]\npayload = \"1KiB\"\n")
	r.with(stub{receive: func(ctx context.Context, q drivers.Queue, max int) ([]*drivers.Delivery, error) {
		ds, err := q.Receive(ctx, max)
		for _, d := range ds {
			if _, ok := d.Headers.Get("Stalls"); ok {
				d.Carry.Stalls, d.Stalled = 6, 1
			}
		}
		return ds, err
	}})
	r.install("puppet")
	h := r.start()
	large := h.send("puppet", strings.Repeat("x", 2000))
	if rows := h.end(large); len(rows) != 1 || rows[0].Attempt != 0 || h.dead(large).LastAttempt() != 0 {
		t.Errorf("%+v", rows)
	}
	stalled := h.send("puppet", "0", "Stalls", "6")
	rows := h.endAfterOthers(stalled)
	if outcomes(rows) != "stalled/dead" {
		t.Errorf("%s", outcomes(rows))
	}
	for _, row := range rows {
		if row.Attempt != 6 || h.dead(stalled).LastAttempt() != 6 {
			t.Errorf("%+v, letter %d", row, h.dead(stalled).LastAttempt())
		}
	}
}

// Settled messages are freed, even if another message of the same batch still runs.
func TestSettledMessagesAreLetGo(t *testing.T) {
	r := newRig(t, quick+"[handlers.puppet]\ntimeout = \"5m\"\n")
	r.restless("one run goes on")
	var mu sync.Mutex
	var payloads []weak.Pointer[byte]
	r.with(stub{receive: func(ctx context.Context, q drivers.Queue, _ int) ([]*drivers.Delivery, error) {
		ds, err := q.Receive(ctx, 4) // one batch, even if fewer slots are free
		mu.Lock()
		defer mu.Unlock()
		for _, d := range ds {
			d.Payload = append(make([]byte, 0, 1<<20), d.Payload...)
			payloads = append(payloads, weak.Make(&d.Payload[0]))
		}
		return ds, err
	}})
	r.install("puppet")
	q, err := r.driver.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q"})
	if err != nil {
		t.Fatal(err)
	}
	for _, payload := range []string{"sleep 60000", "0", "12", "0"} {
		if err := q.Send(t.Context(), []drivers.Message{{Job: "puppet", Payload: []byte(payload)}})[0].Err; err != nil {
			t.Fatal(err)
		}
	}
	r.config = strings.Replace(r.config, `drain   = "10s"`, `drain = "10ms"`, 1)
	h := r.start()
	hosttest.Eventually(t, patience, "three ends", func() bool {
		rows, err := h.Runs(t.Context(), ledger.Filter{})
		return err == nil && len(rows) == 3
	})
	hosttest.Eventually(t, patience, "the settled payloads to be collected", func() bool {
		runtime.GC()
		mu.Lock()
		defer mu.Unlock()
		n := 0
		for _, p := range payloads {
			if p.Value() != nil {
				n++
			}
		}
		return n <= 1
	})
}

// refusing is a queue that refuses every requeue.
func refusing(why error) stub {
	return stub{settle: func(ctx context.Context, q drivers.Queue, ss []drivers.Settlement) []error {
		errs := make([]error, len(ss))
		for i, s := range ss {
			if s.Verdict == drivers.Requeue {
				errs[i] = why
			} else {
				errs[i] = q.Settle(ctx, ss[i:i+1])[0]
			}
		}
		return errs
	}}
}

// If the broker can never put a message back, the message becomes a dead letter with that reason.
func TestRequeueThatTheBrokerCannotCarryOut(t *testing.T) {
	for _, why := range []error{drivers.ErrUnsupported, drivers.ErrTooLarge, drivers.ErrInvalid} {
		t.Run(why.Error(), func(t *testing.T) {
			r := newRig(t, quick)
			r.with(refusing(fmt.Errorf("no place for the counts: %w", why)))
			r.install("puppet")
			h := r.start()
			rows := h.end(h.send("puppet", "11 1000"))
			if outcomes(rows) != "delay/dead" || !strings.Contains(rows[0].Error, "delay refused: no place for the counts") {
				t.Errorf("%s: %+v", outcomes(rows), rows)
			}
		})
	}
}

// An interrupted message does not become a dead letter, even if the broker cannot store its counts.
func TestInterruptionThatTheBrokerCannotCarryOut(t *testing.T) {
	r := newRig(t, quick)
	r.expectError("could not settle a message")
	r.config = strings.Replace(r.config, `drain   = "10s"`, `drain = "10ms"`, 1)
	r.with(refusing(drivers.ErrTooLarge))
	r.install("puppet")
	h := r.start()
	id := h.send("puppet", "sleep 60000")
	hosttest.Eventually(t, patience, "it to run", func() bool { return runs(h) == 1 })
	h.stop()
	q, err := r.driver.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q"})
	if err != nil {
		t.Fatal(err)
	}
	if n, err := q.Counts(t.Context()); err != nil || n.Dead != 0 || n.Depth != 1 {
		t.Errorf("message %s: %+v, %v", id, n, err)
	}
}

// A message whose lease cannot be renewed may wait too long for its handler's slot. It is put back, because its run
// would outlive the lease.
func TestLeaseThatWasSpentOnWaiting(t *testing.T) {
	t.Parallel()
	r := newRig(t, quick+"[handlers.puppet]\ntimeout = \"20s\"\n")
	var received, back atomic.Int32
	r.with(stub{lease: time.Minute, caps: func(c *drivers.Caps) { c.Renewable = false },
		receive: func(ctx context.Context, q drivers.Queue, max int) ([]*drivers.Delivery, error) {
			ds, err := q.Receive(ctx, max)
			for _, d := range ds {
				if received.Add(1) == 1 {
					d.Received = d.Received.Add(-15 * time.Second)
				}
			}
			return ds, err
		},
		settle: func(ctx context.Context, q drivers.Queue, ss []drivers.Settlement) []error {
			for _, s := range ss {
				if s.Verdict == drivers.Requeue && s.Carry.Tally == (drivers.Tally{}) {
					back.Add(1)
				}
			}
			return q.Settle(ctx, ss)
		}})
	r.install("puppet")
	h := r.start()
	if rows := h.end(h.send("puppet", "0")); outcomes(rows) != "success/acked" || rows[0].Attempt != 1 {
		t.Errorf("%+v", rows)
	}
	if received.Load() != 2 || back.Load() != 1 {
		t.Errorf("received %d times, put back uncounted %d times", received.Load(), back.Load())
	}
}

// Hundreds of messages with unknown jobs cause only a few log lines.
func TestJobsWithoutEndInTheLog(t *testing.T) {
	r := newRig(t, strings.Replace(quick, "retry", "unknown_job = { wait = \"1ms\", tries = 1 }\nretry", 1))
	h := r.start()
	const n = 300
	began := time.Now()
	for i := range n {
		h.send(fmt.Sprint("job-", i), "0")
	}
	hosttest.Eventually(t, patience, "all of them to die", func() bool {
		qs, err := h.Queues(t.Context())
		return err == nil && qs[0].Dead == n
	})
	for _, text := range []string{"no handler; the message is put back", "dead-lettered"} {
		lines := 0
		for line := range strings.Lines(r.logs.String()) {
			if strings.Contains(line, "level=WARN") && strings.Contains(line, text) {
				lines++
			}
		}
		if maximum := 30 + int(time.Since(began).Seconds()); lines == 0 || lines > maximum {
			t.Errorf("%d lines %q, want at most %d", lines, text, maximum)
		}
	}
}
