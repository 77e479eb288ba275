package queuetest

import (
	"errors"
	"testing"

	"github.com/guesthand/guesthand/drivers"
)

// FormerKeys checks a queue in which an older host has stored the key "old" for the message "first", without a job.
// The queue gets four messages.
func FormerKeys(t testing.TB, q drivers.Queue) {
	t.Helper()
	a := drivers.Message{Job: "a", Key: "new"}
	cases := []struct {
		m         drivers.Message
		duplicate bool
	}{
		{drivers.Message{Job: "a"}, false},
		{drivers.Message{Job: "a", Key: "old"}, true},
		{a, false},
		{a, true},
		{drivers.Message{Job: "b", Key: "new"}, false},
		{drivers.Message{Job: "b", Key: a.ScopedKey()}, false},
	}
	for i, c := range cases {
		s := q.Send(t.Context(), []drivers.Message{c.m})[0]
		if s.Err != nil || s.Duplicate != c.duplicate || c.m.Key == "old" && s.ID != "first" {
			t.Errorf("message %d, job %s, key %q: %+v", i, c.m.Job, c.m.Key, s)
		}
	}
}

// BareEntries checks that an empty queue takes the bare numbers that older versions showed as entries, unless they
// could mean another letter.
func BareEntries(t testing.TB, q drivers.Queue) {
	t.Helper()
	for _, id := range []string{"a", "b", "c", "3"} {
		SendIDs(t, q, id)
		Settle(t, q, drivers.Settlement{Delivery: Take(t, q, 1)[0], Verdict: drivers.Dead, Death: &drivers.Death{Reason: "test"}})
	}
	ctx, dead := t.Context(), q.(drivers.DeadLetters)
	if ls, err := dead.ListDead(ctx, "2", 1); err != nil || len(ls) != 1 || ls[0].Entry != "dead.3" {
		t.Errorf("after 2: %+v, %v", ls, err)
	}
	if ls, err := dead.GetDead(ctx, "1"); !errors.Is(err, drivers.ErrNotFound) {
		t.Errorf("1 was not taken for a message id: %+v, %v", ls, err)
	}
	if err := errors.Join(dead.DropDead(ctx, "1"), dead.ReplayDead(ctx, "2")); err != nil {
		t.Fatal(err)
	}
	if d := Take(t, q, 1)[0]; d.ID != "b" {
		t.Errorf("replayed %s", d.ID)
	}
	for _, err := range []error{dead.DropDead(ctx, "1"), dead.DropDead(ctx, "3"), dead.ReplayDead(ctx, "3")} {
		if !errors.Is(err, drivers.ErrNotFound) {
			t.Errorf("an entry that is gone, or the id of another letter: %v", err)
		}
	}
	if ls, err := dead.ListDead(ctx, "", 10); err != nil || len(ls) != 2 || ls[0].ID != "c" {
		t.Errorf("left: %+v, %v", ls, err)
	}
}

// StoredCarry is a carry with every field.
var StoredCarry = drivers.Carry{
	Tally: drivers.Tally{Failures: 1, Delays: 2, Stalls: 3, Interruptions: 4, Unrouted: 5, Prior: 6},
	State: []byte("st"), Errors: []drivers.RunError{{Attempt: 7, Outcome: "retry", Cause: "trap", Text: "no"}},
}

// StoredJSON is the fields of StoredCarry as NATS, RabbitMQ, SQS and Cloudflare store them.
const StoredJSON = `"f":1,"d":2,"s":3,"i":4,"u":5,"p":6,"state":"c3Q=",` +
	`"errors":[{"attempt":7,"at":"0001-01-01T00:00:00Z","outcome":"retry","cause":"trap","text":"no"}]`
