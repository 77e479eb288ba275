package journal_test

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/sandbox/journalcrypt"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

var (
	bothKeys = journalcrypt.Keys{[]byte("second"), []byte("first")}
	secrets  = map[string]string{"TOKEN": "sesame"}
)

func withOldKey(t *testing.T, b drivers.Bucket, key, old string) *journal.Store {
	return newStore(t, &journalcrypt.Bucket{ReadBucket: b.(cas.ReadBucket), Old: journalcrypt.Keys{[]byte(old)}, Refused: func(int) {}}, key)
}

func afterStalls(n int) *journal.Message {
	m := message(drivers.Tally{Stalls: n})
	m.Digest, m.Secrets = "ab12", secrets
	return m
}

func rekey(t *testing.T, b journalcrypt.Listable, wantRewritten int) {
	t.Helper()
	n, unreadable, err := bothKeys.Rekey(t.Context(), b, []map[string]string{secrets})
	if n != wantRewritten || unreadable != 0 || err != nil {
		t.Fatalf("Rekey() = %d, %d, %v, want %d parts rewritten", n, unreadable, err, wantRewritten)
	}
}

// timesLeft returns the ttls of all values, to the nearest hour.
func timesLeft(t *testing.T, b journalcrypt.Listable) map[time.Duration]int {
	t.Helper()
	keys, _, err := b.ListKeys(t.Context(), nil, "", 0)
	all := map[time.Duration]int{}
	for _, key := range keys {
		left, leftErr := b.TimeLeft(t.Context(), key)
		all[left.Round(time.Hour)]++
		err = errors.Join(err, leftErr)
	}
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestJournalOutlivesItsKey(t *testing.T) {
	b := newBucket(t)
	first, second := withOldKey(t, b, "first", "second"), withOldKey(t, b, "second", "first")
	payload := []byte(`"run":{"Digest":"in a signal"`)
	if _, err := first.Signal(t.Context(), "q", "go", payload); err != nil {
		t.Fatal(err)
	}
	large := engine.Step{Answer: &engine.StepAnswer{Status: 200, Body: bytes.Repeat(payload, 20_000)}}
	add(t, open(t, first, afterStalls(0)), call("POST", true), large)
	goesOn := func(s *journal.Store, stalls int, origin []byte) *journal.Journal {
		t.Helper()
		j := open(t, s, afterStalls(stalls))
		began, now := j.Past()[0].Run, j.Past()[len(j.Past())-1].Run
		if !bytes.Equal(began.Origin, origin) || !bytes.Equal(now.Origin, origin) || !bytes.Equal(j.Past()[2].Answer.Body, large.Answer.Body) {
			t.Errorf("run %d has the origin %x after %x, want %x, and its answer", stalls, now.Origin, began.Origin, origin)
		}
		if began.Secrets != now.Secrets || began.SecretNames != now.SecretNames {
			t.Errorf("run %d finds that the secrets have changed", stalls)
		}
		if got, err := j.Signal(t.Context(), "go"); !bytes.Equal(got, payload) {
			t.Errorf("Signal() = %q, %v, want %q", got, err, payload)
		}
		return j
	}
	origin := journal.Origin([]byte("first"), "ab12").Seed
	goesOn(second, 1, origin)
	if err := goesOn(first, 2, nil).Extend(t.Context(), 100*time.Hour); err != nil {
		t.Fatal(err)
	}
	if lacks, err := bothKeys[:1].LacksKey(t.Context(), b.(journalcrypt.Listable)); !lacks {
		t.Errorf("LacksKey() = false, %v before Rekey()", err)
	}
	rekey(t, b.(journalcrypt.Listable), 4)
	rekey(t, b.(journalcrypt.Listable), 0)
	if got := timesLeft(t, b.(journalcrypt.Listable)); got[101*time.Hour] != 4 || got[30*24*time.Hour] != 1 {
		t.Errorf("the ttls are %v, want 101 hours for the journal, and 30 days for the signal", got)
	}
	if lacks, err := bothKeys[:1].LacksKey(t.Context(), b.(journalcrypt.Listable)); lacks || err != nil {
		t.Errorf("LacksKey() = %v, %v after Rekey()", lacks, err)
	}
	goesOn(newStore(t, b, "second"), 3, origin)
}

// overtaken lets another host act once before a value is replaced.
type overtaken struct {
	journalcrypt.Listable
	other func()
}

func (o *overtaken) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	if other := o.other; other != nil {
		o.other = nil
		other()
	}
	return o.Listable.Replace(ctx, key, old, value, ttl)
}

func TestRekeyAndExtendDoNotUndoEachOther(t *testing.T) {
	for _, rekeyWins := range []bool{false, true} {
		b := newBucket(t).(journalcrypt.Listable)
		slow := &overtaken{Listable: b}
		j := open(t, withOldKey(t, slow, "first", "second"), afterStalls(0))
		add(t, j, call("POST", true))
		extend := func() {
			if err := j.Extend(t.Context(), 100*time.Hour); err != nil {
				t.Error(err)
			}
		}
		if rekeyWins {
			slow.other = func() { rekey(t, b, 1) }
			extend()
		} else {
			rekey(t, &overtaken{b, extend}, 1)
		}
		rekey(t, b, 0)
		if got := timesLeft(t, b); got[101*time.Hour] != 1 {
			t.Errorf("rekey wins = %v: the ttls are %v, want 101 hours", rekeyWins, got)
		}
	}
}

func TestJournalWithAnotherKeyIsKept(t *testing.T) {
	b := newBucket(t).(journalcrypt.Listable)
	add(t, open(t, newStore(t, b, "third"), afterStalls(0)), call("POST", true))
	m := afterStalls(1)
	m.Keep = 50 * time.Hour
	if _, err := newStore(t, b, "first").Open(t.Context(), m); !errors.Is(err, tape.ErrOtherKey) {
		t.Errorf("Open() failed with %v, want ErrOtherKey", err)
	}
	if got := timesLeft(t, b); got[m.Keep] != 1 {
		t.Errorf("the ttls are %v, want %v", got, m.Keep)
	}
	if n, unreadable, err := bothKeys.Rekey(t.Context(), b, nil); n != 0 || unreadable != 1 || err != nil {
		t.Errorf("Rekey() = %d, %d, %v, want 1 unreadable part", n, unreadable, err)
	}
}
