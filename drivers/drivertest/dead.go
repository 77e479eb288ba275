package drivertest

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// deadReader reads and checks the dead letters of one queue.
type deadReader struct {
	*testing.T
	drivers.DeadLetters
	queue string
	caps  drivers.Caps
}

// listDead returns all dead letters, read in pages.
func (dl deadReader) listDead(page int) []drivers.DeadLetter {
	dl.Helper()
	var all []drivers.DeadLetter
	seen := map[string]bool{}
	after := ""
	for {
		ls, err := dl.ListDead(dl.Context(), after, page)
		if err != nil {
			dl.Fatalf("list dead letters after %q: %v", after, err)
		}
		if len(ls) > page {
			dl.Fatalf("asked for %d dead letters, got %d", page, len(ls))
		}
		for _, l := range ls {
			after = l.Entry
			if after == "" || seen[after] {
				dl.Fatalf("entry %q of %s is empty or repeats", after, l.ID)
			}
			seen[after] = true
		}
		all = append(all, ls...)
		if len(ls) == 0 || !dl.caps.BrowseDead {
			return all
		}
	}
}

// bury sends a message for each id and makes a dead letter of it.
func (s *suite) bury(q drivers.Queue, ids ...string) {
	s.Helper()
	for _, id := range ids {
		s.send(q, id)
		s.settle(q, drivers.Settlement{Delivery: s.take(q, 1)[0], Verdict: drivers.Dead, Death: aDeath()})
	}
	s.eventually(func() (bool, string) {
		c, err := q.Counts(s.Context())
		return err == nil && c.Dead >= len(ids) && c.Depth == 0, fmt.Sprintf("counts %+v, %v, want %d dead", c, err, len(ids))
	})
}

func (dl deadReader) entries(want ...string) []string {
	dl.Helper()
	var entries, found []string
	for _, l := range dl.listDead(100) {
		entries, found = append(entries, l.Entry), append(found, l.ID)
	}
	if !slices.Equal(found, want) {
		dl.Fatalf("dead letters of %q, want %q", found, want)
	}
	return entries
}

// deadLetter: a dead letter has everything that is known about the message.
func deadLetter(s *suite) {
	q := s.worker("a")
	dl := s.deadLetters(q)
	sent := drivers.Header{"X-Multi": {"1", "2"}, "X-Utf8": {"grüße"}, abi.HeaderMaxAttempts: {"3"}}
	for _, payload := range [][]byte{[]byte(`{"order": 7}`), {0xff, 0x00, 0xfe}, nil} {
		before := time.Now()
		s.sendMessages(q, drivers.Message{ID: "m", Job: "com.acme/Order", Headers: sent, Payload: payload})
		d := s.take(q, 1)[0]
		after := time.Now()
		st := drivers.Settlement{Delivery: d, Verdict: drivers.Dead, Carry: fullCarry(), Death: aDeath()}
		s.settle(q, st)
		s.hasCounts(q, drivers.Counts{Dead: 1})
		ls, err := dl.ListDead(s.Context(), "", 10)
		if err != nil || len(ls) != 1 {
			s.Fatalf("%d dead letters, %v", len(ls), err)
		}
		l := ls[0]
		s.enqueuedBetween(l.Enqueued, before, after)
		s.hasHeaders(l.Headers, sent)
		for name := range l.Headers {
			if strings.HasPrefix(name, "Guesthand-Death-") {
				s.Errorf("header %s is not the original's own", name)
			}
		}
		dl.isBuried(l, st, payload)
		dl.isJSON(l, payload)
		if err := dl.DropDead(s.Context(), l.Entry); err != nil {
			s.Fatalf("drop: %v", err)
		}
	}
}

func (dl deadReader) isBuried(l drivers.DeadLetter, st drivers.Settlement, payload []byte) {
	dl.Helper()
	want := l // apart from these fields
	want.ID, want.Job, want.Queue = st.Delivery.ID, st.Delivery.Job, dl.queue
	want.Reason, want.Outcome, want.Cause = st.Death.Reason, st.Death.Outcome, st.Death.Cause
	want.Digest, want.Worker = st.Death.Digest, st.Death.Worker
	want.Tally, want.Replays = st.Carry.Tally, 0
	if !l.Died.Equal(st.Death.Time) {
		dl.Errorf("died at %s, want %s", l.Died, st.Death.Time)
	}
	if !bytes.Equal(l.Payload, payload) {
		dl.Errorf("payload %q, want %q", l.Payload, payload)
	}
	if !slices.EqualFunc(l.Errors, st.Carry.Errors, sameError) {
		dl.Errorf("errors %+v, want %+v", l.Errors, st.Carry.Errors)
	}
	// Unrouted is no longer relevant for a dead letter, and stalls may not be exact.
	want.Tally.Unrouted = l.Tally.Unrouted
	if !dl.caps.ExactCounts {
		want.Tally.Stalls = l.Tally.Stalls
	}
	if !reflect.DeepEqual(l, want) {
		dl.Errorf("dead letter %+v,\nwant %+v", l, want)
	}
}

// isJSON checks a dead letter as commands and the API show it.
func (dl deadReader) isJSON(l drivers.DeadLetter, payload []byte) {
	dl.Helper()
	b, err := json.Marshal(l)
	if err != nil {
		dl.Fatal(err)
	}
	var got map[string]any
	if err := json.Unmarshal(b, &got); err != nil {
		dl.Fatal(err)
	}
	want := map[string]any{"id": "m", "job": "com.acme/Order", "queue": dl.queue, "failures": 5., "delays": 4.,
		"interruptions": 2., "attempt": 20., "replays": 0., "outcome": "retry", "died": "2026-03-04T05:06:07.089Z"}
	if bytes.Equal(payload, []byte{0xff, 0x00, 0xfe}) {
		want["payload_base64"] = base64.StdEncoding.EncodeToString(payload)
	} else {
		want["payload"] = string(payload)
	}
	if !dl.caps.ExactCounts {
		delete(want, "attempt")
	}
	for k, v := range want {
		if got[k] != v {
			dl.Errorf("%s is %v in JSON, want %v", k, got[k], v)
		}
	}
}

func deadList(s *suite) {
	q := s.worker("a")
	dl := s.deadLetters(q)
	if !s.caps.BrowseDead {
		s.Skip("not Caps.BrowseDead: a list is a sample")
	}
	dl.entries()
	want := numbered("m", 7)
	s.bury(q, want...)
	entries := dl.entries(want...)
	dl.entries(want...) // listing removes nothing
	for _, page := range []int{1, 3, 7} {
		var got []string
		for _, l := range dl.listDead(page) {
			got = append(got, l.ID)
		}
		if !slices.Equal(got, want) {
			s.Errorf("by %d: %q, want %q", page, got, want)
		}
	}
	// Listing can continue after an entry that is gone.
	if err := dl.DropDead(s.Context(), entries[2]); err != nil {
		s.Fatal(err)
	}
	ls, err := dl.ListDead(s.Context(), entries[2], 2)
	if err != nil || len(ls) != 2 || ls[0].ID != want[3] || ls[1].ID != want[4] {
		s.Errorf("after the entry dropped: %d letters, %v", len(ls), err)
	}
	// Another worker sees the same dead letters.
	other := s.workerWith("b", drivers.QueueOptions{SendOnly: true})
	s.deadLetters(other).entries(append(want[:2:2], want[3:]...)...)
}

func deadGet(s *suite) {
	q := s.worker("a")
	dl := s.deadLetters(q)
	s.bury(q, "x", "twice", "twice")
	ls, err := dl.GetDead(s.Context(), "twice")
	if err != nil || len(ls) != 2 || ls[0].ID != "twice" || ls[1].ID != "twice" || ls[0].Entry == ls[1].Entry {
		s.Fatalf("by id: %+v, %v", ls, err)
	}
	one, err := dl.GetDead(s.Context(), ls[1].Entry)
	if err != nil || len(one) != 1 || one[0].Entry != ls[1].Entry || one[0].Reason != aDeath().Reason {
		s.Errorf("by entry: %+v, %v", one, err)
	}
	if ls, err := dl.GetDead(s.Context(), "unknown"); !errors.Is(err, drivers.ErrNotFound) {
		s.Errorf("of an unknown id: %d letters, %v, want ErrNotFound", len(ls), err)
	}
}

// deadNumbers: producers often use numbers as ids. No id may be taken for the entry of another letter.
func deadNumbers(s *suite) {
	q := s.worker("a")
	ids := []string{"3", "0", "1", "2"}
	s.bury(q, ids...)
	for _, id := range ids {
		if ls, err := s.deadLetters(q).GetDead(s.Context(), id); err != nil || len(ls) != 1 || ls[0].ID != id {
			s.Errorf("id %s: %+v, %v", id, ls, err)
		}
	}
}

// deadReplay: a dead letter is sent again twice, and another worker receives it.
func deadReplay(s *suite) {
	q := s.worker("a")
	dl, b := s.deadLetters(q), s.worker("b")
	sent := drivers.Header{"X-Multi": {"1", "2"}}
	s.sendMessages(q, drivers.Message{ID: "m", Job: "job", Headers: sent, Payload: []byte("payload")})
	d := s.take(q, 1)[0]
	carry := drivers.Carry{Tally: drivers.Tally{Failures: 3, Delays: 2, Interruptions: 1}, State: []byte("state"),
		Errors: []drivers.RunError{{Attempt: 6, Outcome: "retry"}}}
	firstSent := d.EnqueuedAt
	// Let the message grow old, to see whether a replay resets its age.
	s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Carry: carry, Delay: 2500 * time.Millisecond})
	d = s.take(q, 1)[0]
	for replay := 1; replay <= 2; replay++ {
		next := carry.Attempt()
		s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Dead, Carry: carry, Death: aDeath()})
		s.hasCounts(q, drivers.Counts{Dead: 1})
		ls, err := dl.GetDead(s.Context(), "m")
		if err != nil || len(ls) != 1 || ls[0].Replays != replay-1 || ls[0].LastAttempt() != next-1 {
			s.Fatalf("before replay %d: %+v, %v", replay, ls, err)
		}
		before := time.Now()
		if err := dl.ReplayDead(s.Context(), ls[0].Entry); err != nil {
			s.Fatalf("replay %d: %v", replay, err)
		}
		s.hasCounts(q, drivers.Counts{Depth: 1})
		d = s.take(b, 1)[0]
		s.hasReplayed(d, replay, next, before)
		s.hasHeaders(d.Headers, sent)
		text, _ := d.Headers.Get(abi.HeaderFirstEnqueued)
		if first, err := time.Parse(time.RFC3339Nano, text); err != nil || first.Sub(firstSent).Abs() > time.Second {
			s.Errorf("%s is %q after replay %d, want %s", abi.HeaderFirstEnqueued, text, replay, firstSent)
		}
		// Runs after the replay count from zero, and keep their counts over a retry.
		carry = drivers.Carry{Tally: drivers.Tally{Failures: 1, Prior: d.Carry.Prior}, State: []byte("new")}
		s.settle(b, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Carry: carry})
		d = s.take(q, 1)[0]
		s.hasCarry(d, carry)
		if v, _ := d.Headers.Get(abi.HeaderReplays); v != fmt.Sprint(replay) {
			s.Errorf("%s is %q after a retry, want %d", abi.HeaderReplays, v, replay)
		}
		s.enqueuedBetween(d.EnqueuedAt, before, time.Now())
	}
	s.ack(q, d)
	s.hasCounts(q, drivers.Counts{})
	if err := dl.ReplayDead(s.Context(), "unknown"); !errors.Is(err, drivers.ErrNotFound) {
		s.Errorf("replay of an unknown entry: %v, want ErrNotFound", err)
	}
}

func (s *suite) hasReplayed(d *drivers.Delivery, replay, next int, since time.Time) {
	s.Helper()
	if d.ID != "m" || d.Job != "job" || string(d.Payload) != "payload" {
		s.Errorf("replayed as id %q, job %q, payload %q", d.ID, d.Job, d.Payload)
	}
	if got := d.Carry.Tally; got != (drivers.Tally{Prior: next - 1}) || d.Carry.Attempt() != next {
		s.Errorf("replayed with the tally %+v, want a fresh one and attempt %d", got, next)
	}
	if len(d.Carry.State) > 0 {
		s.Errorf("replayed with the state %q", d.Carry.State)
	}
	if v, _ := d.Headers.Get(abi.HeaderReplays); v != fmt.Sprint(replay) {
		s.Errorf("%s is %q, want %d", abi.HeaderReplays, v, replay)
	}
	if d.Stalled != 0 || d.Held {
		s.Errorf("replayed with stalled %d, held %t", d.Stalled, d.Held)
	}
	s.enqueuedBetween(d.EnqueuedAt, since, time.Now())
}

func deadDrop(s *suite) {
	q := s.worker("a")
	dl := s.deadLetters(q)
	s.bury(q, "1", "2", "3")
	ls, err := dl.GetDead(s.Context(), "2")
	if err != nil {
		s.Fatal(err)
	}
	if err := dl.DropDead(s.Context(), ls[0].Entry); err != nil {
		s.Fatalf("drop: %v", err)
	}
	s.hasCounts(q, drivers.Counts{Dead: 2})
	if _, err := dl.GetDead(s.Context(), ls[0].Entry); !errors.Is(err, drivers.ErrNotFound) {
		s.Errorf("get what was dropped: %v, want ErrNotFound", err)
	}
	for _, entry := range []string{ls[0].Entry, "unknown"} {
		if err := dl.DropDead(s.Context(), entry); !errors.Is(err, drivers.ErrNotFound) {
			s.Errorf("drop %q again: %v, want ErrNotFound", entry, err)
		}
		if err := dl.ReplayDead(s.Context(), entry); !errors.Is(err, drivers.ErrNotFound) {
			s.Errorf("replay %q: %v, want ErrNotFound", entry, err)
		}
	}
	s.nothing(q, 100*time.Millisecond)
}

func deadMax(s *suite) {
	s.needsDeadBounds()
	q := s.workerWith("a", drivers.QueueOptions{DeadMax: 3})
	dl := s.deadLetters(q)
	for _, id := range numbered("m", 5) {
		s.send(q, id)
		s.settle(q, drivers.Settlement{Delivery: s.take(q, 1)[0], Verdict: drivers.Dead, Death: aDeath()})
	}
	s.hasCounts(q, drivers.Counts{Dead: 3})
	if s.caps.BrowseDead {
		dl.entries("m002", "m003", "m004")
	}
}

// needsDeadBounds skips the case if the broker limits dead letters in its own way.
func (s *suite) needsDeadBounds() {
	s.Helper()
	if s.h.DeadBounds != "" {
		s.Skip(s.h.DeadBounds)
	}
}

func deadKeep(s *suite) {
	s.needsDeadBounds()
	q := s.workerWith("a", drivers.QueueOptions{DeadKeep: time.Second})
	s.deadLetters(q)
	s.send(q, "m")
	s.settle(q, drivers.Settlement{Delivery: s.take(q, 1)[0], Verdict: drivers.Dead, Death: aDeath()})
	s.hasCounts(q, drivers.Counts{})
}

// deadTwice: a message that dies again after a replay has one dead letter, with all earlier
// attempts.
func deadTwice(s *suite) {
	q := s.worker("a")
	dl := s.deadLetters(q)
	s.bury(q, "m")
	ls, err := dl.GetDead(s.Context(), "m")
	if err != nil {
		s.Fatal(err)
	}
	if err := dl.ReplayDead(s.Context(), ls[0].Entry); err != nil {
		s.Fatal(err)
	}
	d := s.take(q, 1)[0]
	carry := d.Carry
	carry.Failures++
	s.settle(q, drivers.Settlement{Delivery: d, Verdict: drivers.Dead, Carry: carry, Death: aDeath()})
	again, err := dl.GetDead(s.Context(), "m")
	if err != nil || len(again) != 1 ||
		again[0].Replays != 1 || again[0].Tally != carry.Tally || again[0].Entry == ls[0].Entry {
		s.Errorf("died again as %+v, %v", again, err)
	}
}

// deadMany: with more letters than fit into a page, a batch or a window of flow control, no command adds or loses one.
func deadMany(s *suite) {
	const kept = 10
	n := queuetest.Size(120, 2000)
	q := s.worker("a")
	dl := s.deadLetters(q)
	want := numbered("m", n)
	for some := range slices.Chunk(want, 200) {
		s.send(q, some...)
		queuetest.SettleAll(s, q, drivers.Dead, s.take(q, len(some))...)
	}
	s.hasCounts(q, drivers.Counts{Dead: n})
	entries := dl.allEntries(want)
	if !maps.Equal(entries, dl.allEntries(want)) {
		s.Fatal("a second list has other entries")
	}
	replayed, dropped, left := want[:n/4], want[n/4:n-kept], want[n-kept:]
	for _, id := range replayed {
		if err := dl.ReplayDead(s.Context(), entries[id]); err != nil {
			s.Fatalf("replay %s: %v", id, err)
		}
	}
	for _, id := range dropped {
		if err := dl.DropDead(s.Context(), entries[id]); err != nil {
			s.Fatalf("drop %s: %v", id, err)
		}
	}
	s.close(q) // at once, like a command that ends
	q = s.worker("b")
	s.hasCounts(q, drivers.Counts{Depth: len(replayed), Dead: kept})
	s.deadLetters(q).allEntries(left)
	s.takeByID(q, replayed...)
}

// allEntries lists the dead letters in pages, as the commands do. There must be one for each id, in any order.
func (dl deadReader) allEntries(ids []string) map[string]string {
	dl.Helper()
	entries := map[string]string{}
	for after := ""; ; {
		page, err := dl.ListDead(dl.Context(), after, 25)
		if err != nil {
			dl.Fatalf("list dead letters after %q: %v", after, err)
		}
		if len(page) == 0 {
			break
		}
		for _, l := range page {
			if entries[l.ID] != "" || !slices.Contains(ids, l.ID) {
				dl.Fatalf("the list has a dead letter of %s too many", l.ID)
			}
			entries[l.ID], after = l.Entry, l.Entry
		}
	}
	if len(entries) != len(ids) {
		dl.Fatalf("listed %d dead letters, want %d", len(entries), len(ids))
	}
	return entries
}
