package queuetest

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
)

// Bury makes n dead letters.
func Bury(t testing.TB, q drivers.Queue, n int) {
	t.Helper()
	buryMessages(t, q, make([]drivers.Message, n))
}

func buryMessages(t testing.TB, q drivers.Queue, ms []drivers.Message) {
	t.Helper()
	Send(t, q, ms...)
	var ss []drivers.Settlement
	for _, d := range Take(t, q, len(ms)) {
		ss = append(ss, drivers.Settlement{Delivery: d, Verdict: drivers.Dead, Death: &drivers.Death{Reason: "r"}})
	}
	Settle(t, q, ss...)
}

// Entries lists a queue's dead letters in pages, as the commands do.
func Entries(t testing.TB, q drivers.Queue) (entries []string) {
	t.Helper()
	for after := ""; ; after = entries[len(entries)-1] {
		page, err := q.(drivers.DeadLetters).ListDead(t.Context(), after, 25)
		if err != nil {
			t.Fatal(err)
		}
		if len(page) == 0 {
			return entries
		}
		for _, l := range page {
			entries = append(entries, l.Entry)
		}
	}
}

// Replay replays dead letters one after another, as the commands do.
func Replay(t testing.TB, q drivers.Queue, entries []string) {
	t.Helper()
	for i, entry := range entries {
		if err := q.(drivers.DeadLetters).ReplayDead(t.Context(), entry); err != nil {
			t.Fatalf("replay %d of %d: %v", i+1, len(entries), err)
		}
	}
}
