package drivertest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// finder opens a queue that can find messages by id, or skips the case.
func (s *suite) finder() (drivers.Queue, drivers.Finder) {
	s.Helper()
	q := s.worker("a")
	f, ok := q.(drivers.Finder)
	if ok != s.caps.FindDelayed {
		s.Fatalf("Caps.FindDelayed is %t, the queue is a drivers.Finder: %t", s.caps.FindDelayed, ok)
	}
	if !ok {
		s.Skip("not Caps.FindDelayed")
	}
	return q, f
}

func (s *suite) needsReady() {
	s.Helper()
	if !s.caps.FindReady {
		s.Skip("not Caps.FindReady")
	}
}

func (s *suite) notDropped(c drivers.Finder, id string) {
	s.Helper()
	if ds, err := c.DropWaiting(s.Context(), id); len(ds) != 0 || !errors.Is(err, drivers.ErrNotFound) {
		s.Errorf("drop %q: %s, %v; want %v", id, ids(ds), err, drivers.ErrNotFound)
	}
}

// dropWaiting: DropWaiting deletes a waiting message, whatever it waits for, and returns it
// unchanged. Messages that a worker has, and all others, stay.
func dropWaiting(s *suite) {
	q, c := s.finder()
	s.needsReady()
	carry := fullCarry()
	s.send(q, "held", "put back")
	ds := s.takeByID(q, "held", "put back")
	s.settle(q, drivers.Settlement{Delivery: ds[1], Verdict: drivers.Requeue, Carry: carry, Delay: time.Hour})
	s.sendMessages(q,
		drivers.Message{ID: "twice", Job: "job", Payload: []byte("one"), Headers: drivers.Header{"X-A": {"a", "b"}}},
		drivers.Message{ID: "twice", Job: "job", Payload: []byte("one"), Headers: drivers.Header{"X-A": {"a", "b"}}},
		drivers.Message{ID: "later", Job: "job", NotBefore: time.Now().Add(time.Hour)},
		drivers.Message{ID: "left", Job: "job"})
	for _, id := range []string{"held", "nosuch", "", "lef", "left%", "*"} {
		s.notDropped(c, id)
	}
	for _, want := range []struct {
		id      string
		n       int
		payload string
		carry   drivers.Carry
	}{{"twice", 2, "one", drivers.Carry{}}, {"later", 1, "", drivers.Carry{}}, {"put back", 1, "put back", carry}} {
		ds, err := c.DropWaiting(s.Context(), want.id)
		if err != nil || len(ds) != want.n {
			s.Fatalf("drop %q: %s, %v; want %d", want.id, ids(ds), err, want.n)
		}
		for _, d := range ds {
			if d.ID != want.id || d.Job != "job" || string(d.Payload) != want.payload || d.EnqueuedAt.IsZero() {
				s.Errorf("dropped %q: %+v", want.id, d)
			}
			s.hasCarry(d, want.carry)
			if want.id == "twice" {
				s.hasHeaders(d.Headers, drivers.Header{"X-A": {"a", "b"}})
			}
		}
		s.notDropped(c, want.id)
	}
	s.hasCounts(q, drivers.Counts{Depth: 2, InFlight: 1})
	s.ack(q, ds[0])
	s.ack(q, s.takeByID(q, "left")...)
	s.finished(q)
	s.close(q)
	if ds, err := c.DropWaiting(s.Context(), "left"); !errors.Is(err, drivers.ErrClosed) {
		s.Errorf("drop after close: %s, %v", ids(ds), err)
	}
}

// promoteWaiting: a delayed message becomes ready at once and is otherwise unchanged.
func promoteWaiting(s *suite) {
	q, f := s.finder()
	carry := fullCarry()
	s.send(q, "put back", "held")
	ds := s.takeByID(q, "put back", "held")
	s.settle(q, drivers.Settlement{Delivery: ds[0], Verdict: drivers.Requeue, Carry: carry, Delay: time.Hour})
	later := drivers.Message{ID: "later", Job: "job", Payload: []byte("later"), NotBefore: time.Now().Add(time.Hour)}
	s.sendMessages(q, later)
	for _, id := range []string{"held", "nosuch"} {
		if found, err := f.PromoteWaiting(s.Context(), id); len(found) != 0 || !errors.Is(err, drivers.ErrNotFound) {
			s.Errorf("promote %q: %s, %v; want %v", id, ids(found), err, drivers.ErrNotFound)
		}
	}
	if !s.caps.FindReady {
		if found, err := f.DropWaiting(s.Context(), "held"); len(found) != 0 || !errors.Is(err, drivers.ErrUnsupported) {
			s.Errorf("drop what a worker has: %s, %v; want %v", ids(found), err, drivers.ErrUnsupported)
		}
	}
	for _, id := range []string{"put back", "later"} {
		found, err := f.FindWaiting(s.Context(), id)
		if err != nil || len(found) != 1 || time.Until(found[0].NotBefore) < 50*time.Minute {
			s.Fatalf("find %q: %+v, %v", id, found, err)
		}
		if _, err := f.PromoteWaiting(s.Context(), id); err != nil {
			s.Fatalf("promote %q: %v", id, err)
		}
		d := s.takeByID(q, id)[0]
		if string(d.Payload) != id {
			s.Errorf("%q has the payload %q", id, d.Payload)
		}
		if id == "put back" {
			s.hasCarry(d, carry)
			s.samePlace(found[0], ds[0], "a search")
			s.samePlace(d, ds[0], "a promotion")
		}
		// A later delay is kept.
		s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Carry: d.Carry, Delay: time.Hour})
		found, err = f.FindWaiting(s.Context(), id)
		if err != nil || len(found) != 1 || time.Until(found[0].NotBefore) < 50*time.Minute {
			s.Errorf("find %q after another delay: %+v, %v", id, found, err)
		}
		if _, err := f.DropWaiting(s.Context(), id); err != nil {
			s.Errorf("drop %q: %v", id, err)
		}
	}
	s.ack(q, ds[1])
	s.finished(q)
}

// narrowedFinder: a narrowed Finder finds, drops and promotes only its own messages among those with one id.
func narrowedFinder(s *suite) {
	q, all := s.finder()
	n, ok := q.(drivers.Narrower)
	if !ok {
		s.Skip("not a drivers.Narrower")
	}
	only := func(job, ticket string) drivers.Finder {
		return n.Narrow(func(d *drivers.Delivery) bool {
			got, _ := d.Headers.Get(abi.HeaderTicket)
			return d.Job == job && got == ticket
		})
	}
	one := func(what string, ds []*drivers.Delivery, err error, want string) {
		s.Helper()
		if err != nil || len(ds) != 1 || string(ds[0].Payload) != want {
			s.Fatalf("%s: %s, %v; want only the message %s", what, ids(ds), err, want)
		}
	}
	for _, name := range []string{"a1", "a2", "b1"} {
		s.sendMessages(q, drivers.Message{ID: "same", Job: name[:1], Payload: []byte(name), NotBefore: time.Now().Add(time.Hour),
			Headers: drivers.Header{abi.HeaderTicket: {name[1:]}}})
	}
	_, timed := q.(drivers.TimedFinder)
	if _, stays := only("a", "1").(drivers.TimedFinder); timed && !stays {
		s.Error("the queue is a drivers.TimedFinder, but its narrowed Finder is not")
	}
	s.notDropped(only("b", "2"), "same")
	ds, err := only("a", "2").FindWaiting(s.Context(), "same")
	one("find", ds, err, "a2")
	ds, err = only("a", "2").DropWaiting(s.Context(), "same")
	one("drop", ds, err, "a2")
	ds, err = only("b", "1").PromoteWaiting(s.Context(), "same")
	one("promote", ds, err, "b1")
	ds = s.take(q, 1)
	one("receive", ds, nil, "b1")
	s.ack(q, ds...)
	ds, err = all.DropWaiting(s.Context(), "same")
	one("drop the rest", ds, err, "a1")
	if time.Until(ds[0].NotBefore) < 50*time.Minute {
		s.Errorf("the other message is due at %v, want in an hour", ds[0].NotBefore)
	}
	s.finished(q)
}

// dropWaitingForeign: a message that another producer sent without our headers is found by the id
// that its delivery has.
func dropWaitingForeign(s *suite) {
	q, c := s.finder()
	s.needsReady()
	if s.h.Native == nil {
		s.Skip("messages can only come from Send")
	}
	s.h.Native(s.T, s.name, []byte("p"), drivers.Header{"ce-id": {"d\u00e9j\u00e0 \"vu\""}, "ce-type": {"job"}})
	s.h.Native(s.T, s.name, []byte("p"), nil)
	s.hasCounts(q, drivers.Counts{Depth: 2})
	if ds, err := c.DropWaiting(s.Context(), "d\u00e9j\u00e0 \"vu\""); err != nil || len(ds) != 1 || ds[0].Job != "job" {
		s.Errorf("drop by ce-id: %s, %v", ids(ds), err)
	}
	d := s.take(q, 1)[0]
	s.notDropped(c, d.ID)
	s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Delay: time.Hour})
	if ds, err := c.DropWaiting(s.Context(), d.ID); err != nil || len(ds) != 1 {
		s.Errorf("drop %q: %s, %v", d.ID, ids(ds), err)
	}
	s.finished(q)
}

// dropWaitingRace: each message is either dropped or delivered, never both or neither.
func dropWaitingRace(s *suite) {
	q, c := s.finder()
	s.needsReady()
	names := numbered("m", 200)
	s.send(q, names...)
	var mu sync.Mutex
	fate := map[string][]string{}
	note := func(what string, ds []*drivers.Delivery) {
		mu.Lock()
		defer mu.Unlock()
		for _, d := range ds {
			fate[d.ID] = append(fate[d.ID], what)
		}
	}
	dropping := make(chan struct{})
	go func() {
		defer close(dropping)
		for _, id := range names[100:] {
			ds, err := c.DropWaiting(s.Context(), id)
			if err != nil && !errors.Is(err, drivers.ErrNotFound) {
				s.Errorf("drop %s: %v", id, err)
			}
			note("dropped", ds)
		}
	}()
	b := s.worker("b")
	receive := func() {
		ctx, cancel := context.WithTimeout(s.Context(), 100*time.Millisecond)
		defer cancel()
		ds, _ := b.Receive(ctx, 1)
		note("received", ds)
		s.ack(b, ds...)
	}
	for dropped := false; !dropped; {
		select {
		case <-dropping:
			dropped = true
		default:
			receive()
		}
	}
	s.eventually(func() (bool, string) {
		receive()
		got, err := b.Counts(s.Context())
		return err == nil && got.Depth == 0, fmt.Sprintf("counts %+v, %v, want depth 0", got, err)
	})
	for _, id := range names {
		if len(fate[id]) != 1 {
			s.Errorf("%s: %q", id, fate[id])
		}
	}
}
