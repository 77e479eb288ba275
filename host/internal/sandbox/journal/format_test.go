package journal_test

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
)

// testdata/formatN.json has the keys and values that the code of format N wrote. Never write these files again: a change
// that needs it needs a new format (docs/reference/compatibility.md).

// Keys in those files.
const (
	partKey      = "738e33ecbe86c96e9a7411388f7c7830-0"
	tombstoneKey = "708699805e2cdd986c25c8d9f1ffb4ec"
	noteKey      = "a011896ac199c71240e02b1cf3a52dfb"
	waitersKey   = "signal-819d6d7faa6bb6e2bbbab7291ac38204-1" // of "later"
	signalKey    = "signal-c8abecda55b6d4fee7a0a082268e3b97-0" // of "sent"
)

var storedTally = drivers.Tally{Failures: 1, Delays: 2, Stalls: 3, Interruptions: 4}

// storedBucket returns a bucket with the values of a format, and a store for it.
func storedBucket(t *testing.T, format int) (drivers.Bucket, *journal.Store) {
	t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("testdata/format%d.json", format))
	if err != nil {
		t.Fatal(err)
	}
	var values map[string][]byte
	if err := json.Unmarshal(text, &values); err != nil {
		t.Fatal(err)
	}
	b := newBucket(t)
	for key, value := range values {
		putValue(t, b, key, value)
	}
	return b, newStore(t, b, "secret")
}

func putValue(t *testing.T, b drivers.Bucket, key string, value []byte) {
	t.Helper()
	if err := b.Put(t.Context(), []byte(key), value, 0); err != nil {
		t.Fatal(err)
	}
}

func getValue(t *testing.T, b drivers.Bucket, key string) []byte {
	t.Helper()
	value, err := b.Get(t.Context(), []byte(key))
	if err != nil {
		t.Fatalf("%s: %v", key, err)
	}
	return value
}

// storedMessage returns the message of the stored journals, after its run was cut off.
func storedMessage() *journal.Message {
	m := message(storedTally)
	m.Carry.State = []byte("page 2")
	m.Carry.Stalls++
	return m
}

func TestStoredJournalsGoOn(t *testing.T) {
	steps := []engine.Step{
		{Call: &engine.StepCall{Name: "POST", Target: "https://a.example/", Sum: [16]byte{7}, Write: true}},
		{Wait: &engine.Wait{At: 1, Ready: []uint32{1}, Due: true}},
		{Answer: &engine.StepAnswer{At: 2, Status: 201, Header: []byte("A: b"), Body: []byte{0, 255}, Error: "text", Kind: "kind"}},
		{Tick: &engine.Tick{At: 3, Events: 2, Reads: 1}},
		{Refused: &engine.RefusedSend{Send: 1, Error: "text", Kind: "kind"}},
	}
	for format, want := range map[int][]engine.Step{1: steps, 2: append(slices.Clone(steps), engine.Step{Sleep: &engine.Sleep{Until: 4}})} {
		b, s := storedBucket(t, format)
		for runs := 1; runs <= 2; runs++ { // the second one also finds the part that the first one has added
			past := open(t, s, storedMessage()).Past()
			if len(past) != 1+len(want)+runs || !reflect.DeepEqual(past[1:1+len(want)], want) {
				t.Fatalf("format %d, run %d: %s", format, runs, shown(past))
			}
			r := past[0].Run
			if r.Digest != "ab12" || r.Tally != storedTally || r.MaxAttempts != 3 || r.Deadline-r.At != int64(time.Minute) ||
				len(r.Seed) != 32 || string(r.State) != "page 2" || !r.EnqueuedAt.Equal(time.UnixMilli(1)) {
				t.Errorf("format %d, run %d: the first run is %+v", format, runs, r)
			}
		}
		if added := getValue(t, b, partKey[:len(partKey)-1]+"1"); added[0] != 2 {
			t.Errorf("the host writes format %d, and testdata has no journal of it", added[0])
		}

		replayed := storedMessage()
		replayed.EnqueuedAt, replayed.Carry.Tally = time.UnixMilli(2), storedTally.Replayed()
		if past := open(t, s, replayed).Past(); past[0].Run.Digest != "ab12" {
			t.Errorf("format %d: the replay of the dead letter did not find its journal", format)
		}
	}
}

// Format 1 has only a hash of the state. A handler must never get that in place of its state.
func TestFormat1WithAnotherState(t *testing.T) {
	for _, state := range []string{"page 3", ""} {
		_, s := storedBucket(t, 1)
		m := storedMessage()
		m.Carry.State, m.Carry.Tally = []byte(state), storedTally.Replayed()
		j := open(t, s, m)
		if past := j.Past(); len(past) != 1 || string(past[0].Run.State) != state {
			t.Errorf("state %q: %s with the state %q, want a new beginning", state, shown(past), past[0].Run.State)
		}
		add(t, j, call("PUT", true))
		if got := shown(open(t, s, m).Past()); got != "run PUT run" {
			t.Errorf("state %q: the next run has %s", state, got)
		}
	}
}

func TestStoredSignals(t *testing.T) {
	_, s := storedBucket(t, 2)
	m := storedMessage()
	if payload, err := open(t, s, m).Signal(t.Context(), "sent"); err != nil || string(payload) != "yes" {
		t.Errorf("payload %q, %v", payload, err)
	}
	m.Carry.Delays++
	if _, left, err := s.Waits(t.Context(), m); err != nil || left == 0 {
		t.Errorf("the message waits for %s, %v", left, err)
	}
	if ids, err := s.Signal(t.Context(), "q", "later", nil); err != nil || !slices.Equal(ids, []string{"m"}) {
		t.Errorf("the signal wakes %q, %v", ids, err)
	}
	if _, left, err := s.Waits(t.Context(), m); err != nil || left != 0 {
		t.Errorf("after its signal, the message waits for %s, %v", left, err)
	}
}

// A module must start with the same memory as it did for the stored runs.
func TestOriginStays(t *testing.T) {
	o := journal.Origin([]byte("secret"), "ab12")
	if seed := hex.EncodeToString(o.Seed); seed != "cbeb9a233648788780e8eb3aecd130383d87e6968754222544c1a4f3d4300d26" || o.Time != 1767225600e9 {
		t.Errorf("seed %s, time %d", seed, o.Time)
	}
}

func TestNewerValuesAreLeftAlone(t *testing.T) {
	part, plain := []byte{3, 0}, []byte(`{"format":2}`)
	wantNewer := func(what string, err error) {
		t.Helper()
		var newer *stored.NewerError
		var bad *journal.BadError
		if !errors.As(err, &newer) || errors.As(err, &bad) || errors.Is(err, engine.ErrBadSignal) {
			t.Errorf("%s: %v, want a temporary error about the format", what, err)
		}
	}
	b, s := storedBucket(t, 2)
	j := open(t, s, storedMessage())
	values := map[string][]byte{partKey: part, signalKey: part, tombstoneKey: plain, noteKey: plain, waitersKey: plain}
	for key, value := range values {
		putValue(t, b, key, value)
	}
	m := storedMessage()
	_, err := s.Open(t.Context(), m)
	wantNewer("journal", err)
	_, err = j.Signal(t.Context(), "sent")
	wantNewer("signal", err)
	_, _, err = s.Waits(t.Context(), m)
	wantNewer("note", err)
	m.EnqueuedAt, m.Carry.Tally = time.UnixMilli(2), storedTally.Replayed()
	_, err = s.Open(t.Context(), m)
	wantNewer("dead letter", err)

	other := message(drivers.Tally{})
	other.ID = "other"
	if err := open(t, s, other).Await(t.Context(), "later", time.Hour); err != nil {
		t.Errorf("a message cannot wait: %v", err)
	}
	if _, err := s.Signal(t.Context(), "q", "later", nil); err != nil {
		t.Errorf("a signal cannot be sent: %v", err)
	}
	for key, want := range values {
		if got := getValue(t, b, key); !bytes.Equal(got, want) {
			t.Errorf("%s became %q", key, got)
		}
	}
}
