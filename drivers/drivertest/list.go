package drivertest

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// pager reads and checks the lists of one queue.
type pager struct {
	waiter
	drivers.Lister
}

// lister returns a pager for q, or skips the case.
func (s *suite) lister(q drivers.Queue) pager {
	s.Helper()
	l, ok := q.(drivers.Lister)
	if !ok {
		s.Skip("the queue does not implement drivers.Lister")
	}
	return pager{s.waiter, l}
}

func (l pager) page(o drivers.ListOptions) drivers.Page {
	l.Helper()
	page, err := l.ListWaiting(l.Context(), o)
	if err != nil || (o.Limit > 0 && len(page.Messages) > o.Limit) {
		l.Fatalf("ListWaiting(%+v) = %d messages, %v; want no error, and no more than the limit", o, len(page.Messages), err)
	}
	return page
}

// walk returns the messages of all pages from o.After on.
func (l pager) walk(o drivers.ListOptions) (all []drivers.Listed) {
	l.Helper()
	for range 1000 {
		page := l.page(o)
		all = append(all, page.Messages...)
		if o.After = page.Next; o.After == "" {
			return all
		}
	}
	l.Fatalf("the list has not ended after 1000 pages with %d messages", len(all))
	return nil
}

func listedIDs(ms []drivers.Listed) (ids []string) {
	for _, m := range ms {
		ids = append(ids, m.ID)
	}
	slices.Sort(ids)
	return ids
}

// lists waits until a list has exactly these messages, with pages of any size. It returns the messages by their id.
func (l pager) lists(delayed bool, want ...string) map[string]drivers.Listed {
	l.Helper()
	want = slices.Sorted(slices.Values(want))
	var all []drivers.Listed
	for _, limit := range []int{1, 2, 0} {
		l.eventually(func() (bool, string) {
			all = l.walk(drivers.ListOptions{Delayed: delayed, Limit: limit})
			return slices.Equal(listedIDs(all), want), fmt.Sprintf("%q with delayed %t in pages of %d, want %q", listedIDs(all), delayed, limit, want)
		})
	}
	byID := map[string]drivers.Listed{}
	for i, m := range all {
		byID[m.ID] = m
		if rest := l.walk(drivers.ListOptions{Delayed: delayed, After: m.Cursor}); !slices.Equal(listedIDs(rest), listedIDs(all[i+1:])) {
			l.Errorf("after the cursor of %s: %q, want %q", m.ID, listedIDs(rest), listedIDs(all[i+1:]))
		}
	}
	return byID
}

func anyMessage(*drivers.Delivery) bool { return true }

// The lists have the messages of every state and priority, but none that a worker has. Listing counts no delivery.
func listWaiting(s *suite) {
	q := s.worker("a")
	l := s.lister(q)
	s.send(q, "running", "done", "retried", "deferred", "back")
	ds := s.takeByID(q, "running", "done", "retried", "deferred", "back")
	s.ack(q, ds[1])
	failed := drivers.Carry{Tally: drivers.Tally{Failures: 2}, Errors: []drivers.RunError{{Attempt: 2, Text: "503"}}}
	s.settle(q, drivers.Settlement{Delivery: ds[2], Verdict: drivers.Requeue, Delay: time.Hour, Carry: failed},
		drivers.Settlement{Delivery: ds[3], Verdict: drivers.Requeue, Delay: time.Hour, Deferred: true},
		drivers.Settlement{Delivery: ds[4], Verdict: drivers.Requeue})
	due := time.Now().Add(2 * time.Hour)
	ready := []string{"back"}
	delayed := []string{"retried", "deferred"}
	for _, priority := range []string{abi.PriorityLow, abi.PriorityNormal, abi.PriorityHigh} {
		m := drivers.Message{ID: priority, Job: "job", Payload: []byte("of " + priority), Headers: drivers.Header{"X-Order": {"4711"}}}
		if s.caps.Priorities {
			m.Priority = priority
		}
		later := m
		later.ID += "-later"
		later.NotBefore = due
		s.sendMessages(q, m, later)
		ready = append(ready, m.ID)
		delayed = append(delayed, later.ID)
	}

	got := l.lists(true, delayed...)
	if m := got["retried"]; m.Carry.Failures != 2 || len(m.Carry.Errors) != 1 || time.Until(m.NotBefore).Round(10*time.Minute) != time.Hour {
		s.Errorf("the retry has %+v and is due at %s, want 2 failures, an error, and an hour", m.Carry, m.NotBefore)
	}
	m := got["high-later"]
	if string(m.Payload) != "of high" || m.Size != len("of high") || m.Job != "job" || m.NotBefore.Sub(due).Abs() > time.Minute {
		s.Errorf("listed %+v, want it as it was sent, due at %s", m, due)
	}
	s.hasHeaders(m.Headers, drivers.Header{"X-Order": {"4711"}})
	l.lists(false, ready...)

	observer := s.lister(s.workerWith("b", drivers.QueueOptions{SendOnly: true}))
	observer.lists(true, delayed...)
	for _, m := range observer.walk(drivers.ListOptions{}) {
		if m.ID == "running" && !m.MaybeHeld {
			s.Error("another process lists a running message without MaybeHeld")
		}
	}
	for _, d := range s.takeByID(q, ready...) {
		if d.Carry.Attempt() != 1 || (d.Redelivered && d.ID != "back") {
			s.Errorf("after the lists, %s has %+v and Redelivered %t, want a first attempt", d.ID, d.Carry, d.Redelivered)
		}
	}
}

func listSubqueues(s *suite) {
	q := s.fairWorker("a", longLease)
	l := s.lister(q)
	s.send(q, "a1", "a2", "a3", "b1")
	ds := s.takeByID(q, "a1", "a2", "a3", "b1")
	s.subqueues(q).setAside("a", ds[:3]...)
	s.subqueues(q).setAside("ab", ds[3])
	s.send(q, "main")
	l.lists(false, "main", "a1", "a2", "a3", "b1")
	taken := s.subqueues(q).takeFrom("a", "a1", "a2")
	s.settle(q, drivers.Settlement{Delivery: taken[1], Verdict: drivers.Requeue, Delay: time.Hour})
	l.lists(false, "main", "a3", "b1")
	if _, err := l.At(l.lists(true, "a2")["a2"].Entry, anyMessage).DropWaiting(s.Context(), "a2"); err != nil {
		s.Errorf("DropWaiting at the entry of a retry from a subqueue: %v", err)
	}
	l.lists(true)
}

// Between the pages, messages are sent, received and dropped. All messages that stay are listed once.
func listWhileChanging(s *suite) {
	q := s.worker("a")
	l := s.lister(q)
	all := numbered("m", 60)
	s.send(q, all...)
	seen := map[string]int{}
	left := map[string]bool{}
	o := drivers.ListOptions{Limit: 7}
	for round := 0; round == 0 || o.After != ""; round++ {
		page := l.page(o)
		o.After = page.Next
		for _, m := range page.Messages {
			seen[m.ID]++
		}
		if round >= 5 {
			continue
		}
		if last := page.Messages[len(page.Messages)-1]; s.caps.FindReady && round%2 == 0 {
			if _, err := l.At(last.Entry, anyMessage).DropWaiting(s.Context(), last.ID); err != nil {
				s.Fatalf("DropWaiting(%s): %v", last.ID, err)
			}
		}
		s.send(q, numbered(fmt.Sprint("new", round), 1+round)...)
		taken := 2
		if round == 4 { // the workers overtake the list
			taken = 30
		}
		for _, d := range s.take(q, taken) {
			left[d.ID] = true
			s.ack(q, d)
		}
	}
	for _, id := range all {
		if seen[id] > 1 || (seen[id] == 0 && !left[id]) {
			s.Errorf("%s was listed %d times, want once", id, seen[id])
		}
	}
}

// Many messages are due at the same time, and the message of a cursor is gone.
func listSameDue(s *suite) {
	q := s.worker("a")
	l := s.lister(q)
	all := numbered("m", 30)
	due := time.Now().Add(time.Hour)
	var ms []drivers.Message
	for _, id := range all {
		ms = append(ms, drivers.Message{ID: id, Job: "job", NotBefore: due})
	}
	s.sendMessages(q, ms...)
	first := l.page(drivers.ListOptions{Delayed: true, Limit: 12})
	for _, m := range first.Messages[6:] {
		if _, err := l.At(m.Entry, anyMessage).DropWaiting(s.Context(), m.ID); err != nil {
			s.Fatalf("DropWaiting(%s): %v", m.ID, err)
		}
	}
	rest := l.walk(drivers.ListOptions{Delayed: true, Limit: 5, After: first.Next})
	if got := listedIDs(append(rest, first.Messages...)); !slices.Equal(got, all) {
		s.Errorf("listed %q, want %q", got, all)
	}
	for _, cursor := range []string{"nonsense", "e30", first.Next} {
		if _, err := l.ListWaiting(s.Context(), drivers.ListOptions{After: cursor}); !errors.Is(err, drivers.ErrInvalid) {
			s.Errorf("ListWaiting of ready messages after %q: %v, want ErrInvalid", cursor, err)
		}
	}
}

// An entry tells messages apart that have everything else in common.
func listEntries(s *suite) {
	q := s.worker("a")
	l := s.lister(q)
	for _, payload := range []string{"stays", "dropped", "promoted"} {
		s.sendMessages(q, drivers.Message{ID: "same", Job: "job", Payload: []byte(payload), NotBefore: time.Now().Add(time.Hour)})
	}
	entries := map[string]string{}
	for _, m := range l.walk(drivers.ListOptions{Delayed: true}) {
		entries[string(m.Payload)] = m.Entry
	}
	drop := func(l drivers.Lister, entry, id string, match func(*drivers.Delivery) bool) error {
		_, err := l.At(entry, match).DropWaiting(s.Context(), id)
		return err
	}
	s.fresh()
	for what, err := range map[string]error{
		"another id":    drop(l, entries["stays"], "other", anyMessage),
		"no match":      drop(l, entries["stays"], "same", func(*drivers.Delivery) bool { return false }),
		"no entry":      drop(l, "nonsense", "same", anyMessage),
		"another queue": drop(s.lister(s.worker("b")), entries["stays"], "same", anyMessage),
	} {
		if !errors.Is(err, drivers.ErrNotFound) {
			s.Errorf("DropWaiting with %s: %v, want ErrNotFound", what, err)
		}
	}
	_, err := l.At(entries["promoted"], anyMessage).PromoteWaiting(s.Context(), "same")
	if err := errors.Join(err, drop(l, entries["dropped"], "same", anyMessage)); err != nil {
		s.Fatal(err)
	}
	if got := l.lists(true, "same")["same"].Payload; string(got) != "stays" {
		s.Errorf("the delayed message is %q, want stays", got)
	}
	l.lists(false, "same")
	if got := s.take(q, 1)[0].Payload; string(got) != "promoted" {
		s.Errorf("received %q, want promoted", got)
	}
}

// Large payloads are cut, and many of them do not fit into one page.
func listLarge(s *suite) {
	q := s.worker("a")
	l := s.lister(q)
	payload := bytes.Repeat([]byte("0123456789"), 7000)
	all := numbered("m", 140)
	for _, id := range all {
		s.sendMessages(q, drivers.Message{ID: id, Job: "job", Payload: payload})
	}
	first := l.page(drivers.ListOptions{})
	if m := first.Messages[0]; m.Size != len(payload) || !bytes.Equal(m.Payload, payload[:drivers.MaxListedPayload]) {
		s.Errorf("listed %d bytes of %d, want the first %d of %d", len(m.Payload), m.Size, drivers.MaxListedPayload, len(payload))
	}
	if first.Next == "" {
		s.Fatalf("one page has all %d large messages, want several pages", len(first.Messages))
	}
	if got := listedIDs(append(first.Messages, l.walk(drivers.ListOptions{After: first.Next})...)); !slices.Equal(got, all) {
		s.Errorf("listed %q, want %q", got, all)
	}
}

// Another producer's messages are listed, also if they cannot be understood.
func listForeign(s *suite) {
	q := s.worker("a")
	l := s.lister(q)
	if s.h.Native == nil {
		s.Skip("no Harness.Native")
	}
	s.h.Native(s.T, s.name, []byte("\xff"), drivers.Header{abi.HeaderID: {"broken"}, abi.HeaderNotBefore: {"soon"}})
	s.h.Native(s.T, s.name, []byte{}, drivers.Header{abi.HeaderID: {"later"}, abi.HeaderNotBefore: {"9999-01-01T00:00:00Z"}})
	all := append(l.walk(drivers.ListOptions{}), l.walk(drivers.ListOptions{Delayed: true})...)
	if len(all) != 2 || all[0].Broken == "" || string(all[0].Payload) != "\xff" || all[1].NotBefore.IsZero() {
		s.Fatalf("listed %+v, want a broken message and one with a due time", all)
	}
	if _, err := l.At(all[1].Entry, anyMessage).PromoteWaiting(s.Context(), "later"); err != nil {
		s.Fatal(err)
	}
	s.takeByID(q, "broken", "later")
}
