package drivertest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// disturbances calls f once for each way to disturb this broker, each time with a new queue and
// worker. The lease is short, because a message that was on its way to the worker only comes back
// after it.
func (s *suite) disturbances(f func(q drivers.Queue, disturb func())) {
	s.Helper()
	some := false
	once := func(what string, do func(d drivers.Driver)) {
		some = true
		s.fresh()
		d := s.openDriver("a", Tuning{})
		q := s.openQueue(d, drivers.QueueOptions{Worker: "a", Lease: 2 * s.h.Lease})
		s.Logf("%s: queue %s", what, s.name)
		f(q, func() { do(d) })
		s.close(d)
	}
	if s.h.Restart != nil {
		once("restart", func(drivers.Driver) { s.h.Restart(s.T) })
	}
	if s.h.Kill != nil {
		once("kill", func(drivers.Driver) { s.h.Kill(s.T) })
	}
	if s.h.Disconnect != nil {
		once("disconnect", func(d drivers.Driver) { s.h.Disconnect(s.T, d) })
	}
	if !some {
		s.Skip("the broker cannot be disturbed while its driver lives")
	}
}

// retrier uses a queue whose broker is disturbed. It repeats failed calls, as a host does.
type retrier struct {
	waiter
	q drivers.Queue
}

func (s *suite) retrying(q drivers.Queue) retrier { return retrier{s.waiter, q} }

// sendAnyhow sends until the broker has confirmed every message. Some may be in the queue twice.
func (r retrier) sendAnyhow(ids ...string) {
	r.Helper()
	for _, id := range ids {
		r.eventually(func() (bool, string) {
			ctx, cancel := context.WithTimeout(r.Context(), patience/4)
			defer cancel()
			err := r.q.Send(ctx, []drivers.Message{{ID: id, Job: "job", Payload: []byte(id)}})[0].Err
			return err == nil, fmt.Sprintf("send: %v", err)
		})
	}
}

// settleAnyhow repeats a settlement until the broker confirms it or the lease is lost. It reports
// whether it was confirmed.
func (r retrier) settleAnyhow(st drivers.Settlement) (confirmed bool) {
	r.Helper()
	return r.settleInDoubt(st)[0].confirmed
}

// settled is the result of a settlement. It is in doubt if the lease was lost after an attempt
// without an answer, because that attempt may have settled the message.
type settled struct{ confirmed, doubt bool }

// settleInDoubt repeats settlements together, as a host does, until each is confirmed or its lease
// is lost. A killed server may have forgotten a delivery, and then never answers.
func (r retrier) settleInDoubt(ss ...drivers.Settlement) []settled {
	r.Helper()
	ends := make([]settled, len(ss))
	left := make([]int, len(ss))
	for i := range ss {
		left[i] = i
	}
	tried := false
	r.eventually(func() (bool, string) {
		ctx, cancel := context.WithTimeout(r.Context(), patience/4)
		defer cancel()
		now := make([]drivers.Settlement, len(left))
		for k, i := range left {
			now[k] = ss[i]
		}
		var open []int
		var last error
		for k, err := range r.q.Settle(ctx, now) {
			switch {
			case err == nil:
				ends[left[k]] = settled{confirmed: true}
			case errors.Is(err, drivers.ErrLeaseLost):
				ends[left[k]] = settled{doubt: tried}
			default:
				open, last = append(open, left[k]), err
			}
		}
		left, tried = open, true
		return len(left) == 0, fmt.Sprintf("%d not settled: %v", len(left), last)
	})
	return ends
}

// drain finishes all messages and checks that these ids were among them. Trouble at the broker must
// not count as failures, delays or interruptions; recorded has the expected tallies.
func (r retrier) drain(recorded map[string]drivers.Tally, ids ...string) {
	r.Helper()
	missing := map[string]bool{}
	for _, id := range ids {
		missing[id] = true
	}
	r.eventually(func() (bool, string) {
		ctx, cancel := context.WithTimeout(r.Context(), 100*time.Millisecond)
		defer cancel()
		ds, err := r.q.Receive(ctx, 16)
		if err != nil && ctx.Err() == nil {
			r.Fatalf("receive: %v", err)
		}
		for _, d := range ds {
			got := d.Carry.Tally
			got.Stalls = 0
			if got != recorded[d.ID] {
				r.Errorf("%s: tally %+v, want %+v", d.ID, got, recorded[d.ID])
			}
			end := r.settleInDoubt(drivers.Settlement{Delivery: d, Verdict: drivers.Ack})[0]
			if end.confirmed || end.doubt {
				delete(missing, d.ID)
			}
		}
		return len(missing) == 0, fmt.Sprintf("missing: %v", missing)
	})
	for end := time.Now().Add(patience); ; {
		ctx, cancel := context.WithTimeout(r.Context(), patience/4)
		c, err := r.q.Counts(ctx)
		cancel()
		if err == nil && c.Depth == 0 {
			return
		}
		if time.Now().After(end) {
			r.Fatalf("counts %+v, %v, want depth 0", c, err)
		}
		ctx, cancel = context.WithTimeout(r.Context(), 100*time.Millisecond)
		ds, _ := r.q.Receive(ctx, 16) // messages that were sent or delivered twice
		cancel()
		for _, d := range ds {
			r.settleAnyhow(drivers.Settlement{Delivery: d, Verdict: drivers.Ack})
		}
	}
}

func restartIdle(s *suite) {
	s.disturbances(func(q drivers.Queue, disturb func()) {
		before, after := numbered("before", 10), numbered("after", 10)
		s.send(q, before...)
		disturb()
		s.retrying(q).sendAnyhow(after...)
		s.retrying(q).drain(nil, append(before, after...)...)
	})
}

func restartReceiving(s *suite) {
	s.disturbances(func(q drivers.Queue, disturb func()) {
		type result struct {
			ds  []*drivers.Delivery
			err error
		}
		received := make(chan result, 1)
		waiting, end := context.WithCancel(s.Context())
		defer end()
		go func() {
			ds, err := q.Receive(waiting, 4)
			received <- result{ds, err}
		}()
		s.underway()
		disturb()
		s.retrying(q).sendAnyhow("m")
		defer time.AfterFunc(patience, end).Stop() // patience counts from when the broker is back
		r := <-received
		if r.err != nil || len(r.ds) == 0 || r.ds[0].ID != "m" {
			s.Fatalf("received %s, %v", ids(r.ds), r.err)
		}
		s.retrying(q).settleAnyhow(drivers.Settlement{Delivery: r.ds[0], Verdict: drivers.Ack})
		s.retrying(q).drain(nil)
	})
}

func restartRunning(s *suite) {
	s.disturbances(func(q drivers.Queue, disturb func()) {
		names := numbered("m", 5)
		s.send(q, names...)
		ds := s.takeByID(q, names...)
		disturb()
		recorded := map[string]drivers.Tally{}
		failed := drivers.Tally{Failures: 1}
		retry := drivers.Settlement{Delivery: ds[0], Verdict: drivers.Requeue, Carry: drivers.Carry{Tally: failed}}
		if s.retrying(q).settleAnyhow(retry) {
			recorded[ds[0].ID] = failed
		}
		left := []string{ds[0].ID}
		for _, d := range ds[1:] {
			end := s.retrying(q).settleInDoubt(drivers.Settlement{Delivery: d, Verdict: drivers.Ack})[0]
			if !end.confirmed && !end.doubt {
				left = append(left, d.ID)
			}
		}
		s.retrying(q).drain(recorded, left...)
	})
}

func restartSettling(s *suite) {
	s.disturbances(func(q drivers.Queue, disturb func()) {
		names := numbered("m", 300)
		s.send(q, names...)
		started, drained := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(drained)
			<-started
			disturb()
		}()
		acked := map[string]bool{} // including those in doubt
		ds := s.take(q, 100)
		settle := func(ds ...*drivers.Delivery) {
			ss := make([]drivers.Settlement, len(ds))
			for i, d := range ds {
				ss[i] = drivers.Settlement{Delivery: d, Verdict: drivers.Ack}
			}
			for i, end := range s.retrying(q).settleInDoubt(ss...) {
				if end.confirmed || end.doubt { // after its lease, a message may be among the hundred twice
					acked[ds[i].ID] = true
				}
			}
		}
		for _, d := range ds[:30] {
			settle(d)
		}
		close(started)
		for rest := ds[30:]; len(rest) > 0; {
			n := 20
			select {
			case <-drained: // if the server has forgotten the deliveries, each call waits for a timeout
				n = len(rest)
			default:
				if len(rest) > 60 {
					n = 1
				}
			}
			settle(rest[:n]...)
			rest = rest[n:]
		}
		<-drained
		var left []string
		for _, id := range names {
			if !acked[id] {
				left = append(left, id)
			}
		}
		s.retrying(q).drain(nil, left...)
	})
}

// kept is what a durable broker must still have after a restart.
type kept struct {
	carry drivers.Carry
	due   time.Time
}

// leave puts one message of each kind into the queue.
func (s *suite) leave(q drivers.Queue) kept {
	s.Helper()
	k := kept{carry: fullCarry(), due: time.Now().Add(3 * time.Second)}
	s.bury(q, "dead1", "dead2")
	s.send(q, "carried", "delayed")
	ds := s.takeByID(q, "carried", "delayed")
	s.settle(q, drivers.Settlement{Delivery: ds[1], Verdict: drivers.Requeue, Carry: k.carry, Delay: time.Until(k.due)},
		drivers.Settlement{Delivery: ds[0], Verdict: drivers.Requeue, Carry: k.carry, Delay: time.Millisecond})
	s.sendMessages(q, drivers.Message{ID: "notbefore", Job: "job", NotBefore: k.due})
	s.send(q, "new")
	return k
}

// find checks that the messages of leave are still there.
func (s *suite) find(q drivers.Queue, k kept) {
	s.Helper()
	left := map[string]drivers.Carry{"carried": k.carry, "delayed": k.carry, "notbefore": {}, "new": {}}
	for range len(left) {
		d := s.take(q, 1)[0]
		carry, known := left[d.ID]
		if !known {
			s.Fatalf("received %q", d.ID)
		}
		delete(left, d.ID)
		s.hasCarry(d, carry)
		if d.ID == "delayed" || d.ID == "notbefore" {
			s.notBefore(d.ID, k.due)
		}
		s.ack(q, d)
	}
	s.hasCounts(q, drivers.Counts{Dead: 2})
	dl, ok := q.(drivers.DeadLetters)
	if !ok || !s.caps.BrowseDead {
		return
	}
	entries := s.deadLetters(q).entries("dead1", "dead2")
	if err := dl.ReplayDead(s.Context(), entries[0]); err != nil {
		s.Fatalf("replay: %v", err)
	}
	d := s.take(q, 1)[0]
	if v, _ := d.Headers.Get(abi.HeaderReplays); d.ID != "dead1" || v != "1" {
		s.Errorf("replayed as %q, %s %q", d.ID, abi.HeaderReplays, v)
	}
	s.ack(q, d)
}

func restartKeeps(s *suite) {
	s.disturbances(func(q drivers.Queue, disturb func()) {
		k := s.leave(q)
		disturb()
		s.find(q, k)
	})
}

// restartOutOfOrder: after an orderly restart of the broker, another worker receives exactly the
// unsettled messages.
func restartOutOfOrder(s *suite) {
	if s.h.Restart == nil {
		s.Skip("the broker cannot be restarted while its driver lives")
	}
	a, die := s.mortalFor("a", 3*s.h.Lease) // it must outlast many calls, one after the other
	left := s.settleHalf(a)
	s.h.Restart(s.T)
	die()
	b, _ := s.mortal("b")
	for range len(left) {
		d := s.take(b, 1)[0]
		if _, known := left[d.ID]; !known {
			s.Errorf("%q came back", d.ID)
		}
		delete(left, d.ID)
		s.hasCarry(d, drivers.Carry{Tally: drivers.Tally{Stalls: 1}})
		s.ack(b, d)
	}
	s.finished(b)
}

// reopen closes every connection. That also ends a broker that runs inside the process.
func reopen(s *suite) {
	if !s.caps.Durable {
		s.Skip("not Caps.Durable")
	}
	d := s.openDriver("a", Tuning{})
	q := s.openQueue(d, drivers.QueueOptions{})
	k := s.leave(q)
	s.take(q, 1) // closing the driver gives it back
	s.close(d)
	d = s.openDriver("b", Tuning{})
	q = s.openQueue(d, drivers.QueueOptions{})
	s.find(q, k)
}
