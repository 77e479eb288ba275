package journal_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

func newBucket(t *testing.T) drivers.Bucket {
	t.Helper()
	d, err := memdriver.Open(t.Context(), memdriver.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close(context.Background()) })
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: journal.BucketName})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func newStore(t *testing.T, b drivers.Bucket, secret string) *journal.Store {
	s := journal.New(b, []byte(secret), slog.New(slog.DiscardHandler))
	t.Cleanup(s.Close)
	return s
}

// message returns the delivery of a message after the runs in the tally.
func message(tally drivers.Tally) *journal.Message {
	return &journal.Message{Queue: "q", Keep: time.Hour, Max: 4 << 20, Timeout: time.Minute, Held: func() bool { return true },
		Delivery: &drivers.Delivery{ID: "m", Payload: []byte("p"), EnqueuedAt: time.UnixMilli(1), Carry: drivers.Carry{Tally: tally}}}
}

func open(t *testing.T, s *journal.Store, m *journal.Message) *journal.Journal {
	t.Helper()
	j, err := s.Open(t.Context(), m)
	if err != nil {
		t.Fatal(err)
	}
	return j
}

func add(t *testing.T, j *journal.Journal, steps ...engine.Step) {
	t.Helper()
	for _, s := range steps {
		j.Add(s, false)
	}
	if err := j.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func call(name string, write bool) engine.Step {
	return engine.Step{Call: &engine.StepCall{Name: name, Write: write}}
}

func answer(call, status int) engine.Step {
	return engine.Step{Answer: &engine.StepAnswer{Call: call, Status: status}}
}

// shown writes steps as a line: each run, call and answer.
func shown(steps []engine.Step) string {
	var text []string
	for _, s := range steps {
		switch {
		case s.Run != nil:
			text = append(text, "run")
		case s.Call != nil:
			text = append(text, s.Call.Name)
		case s.Sleep != nil:
			text = append(text, "sleep")
		case s.Answer != nil:
			text = append(text, fmt.Sprintf("%d:%d", s.Answer.Call, s.Answer.Status))
		}
	}
	return strings.Join(text, " ")
}

// The steps of a commit stand or fall together. If a run was cut off before its verdict, the next one gives it.
func TestCommits(t *testing.T) {
	of := func(commit string, steps ...engine.Step) []engine.Step {
		for i := range steps {
			steps[i].Commit = commit
		}
		return steps
	}
	wrote := of("a", call("INSERT", true), answer(0, 0), call("UPDATE", true), answer(1, 400), call("SELECT", false), answer(2, 0))
	read := of("a", call("SELECT", false), answer(0, 0))
	stands := engine.Step{Verdict: &tape.Verdict{Commit: "a", Stands: true}}
	const all = "run INSERT 0:0 UPDATE 1:400 SELECT 2:0 run"
	cut, failed := drivers.Tally{Stalls: 1}, drivers.Tally{Failures: 1}
	for _, tt := range []struct {
		name      string
		steps     []engine.Step
		next      drivers.Tally
		committed string
		want      string
	}{
		{"cut off after the commit", wrote, cut, "a", all},
		{"cut off before it", wrote, cut, "", "run run"},
		{"the commit has failed", wrote, failed, "", "run run"},
		{"the inbox has forgotten it", append(wrote, stands), cut, "", all},
		{"a request has failed after it", append(wrote, stands, call("POST", true), answer(3, 500)), failed, "a", all},
		{"it has only read", append(read, stands, call("POST", true), answer(1, 500)), failed, "a", "run run"},
		{"cut off before the second", slices.Concat(wrote, []engine.Step{stands}, of("b", call("DELETE", true), answer(3, 0))), cut, "a", all},
	} {
		s := newStore(t, newBucket(t), "secret")
		add(t, open(t, s, message(drivers.Tally{})), tt.steps...)
		j := open(t, s, message(tt.next))
		if err := j.Settle(tt.committed); err != nil || shown(j.Past()) != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, shown(j.Past()), tt.want)
		}
		add(t, j)
		tt.next.Stalls++
		j = open(t, s, message(tt.next))
		if err := j.Settle(""); err != nil || shown(j.Past()) != tt.want+" run" {
			t.Errorf("%s, in the third run: %s", tt.name, shown(j.Past()))
		}
		var bad *journal.BadError
		if err := open(t, s, message(tt.next)).Settle("unknown"); !errors.As(err, &bad) {
			t.Errorf("%s, with a commit that the journal lacks: %v", tt.name, err)
		}
	}
}

// What the next run repeats depends on how the last one ended.
func TestPast(t *testing.T) {
	cut, failed, delayed := drivers.Tally{Stalls: 1}, drivers.Tally{Failures: 1}, drivers.Tally{Delays: 1}
	replayed := drivers.Tally{Prior: 1}
	get, post := call("GET", false), call("POST", true)
	sleep := engine.Step{Sleep: &engine.Sleep{Until: time.Now().Add(time.Hour).UnixNano()}}
	late := func(call int) engine.Step {
		return engine.Step{Answer: &engine.StepAnswer{Call: call, Error: "late", Kind: egress.ErrTimedOut.Error()}}
	}
	for _, tt := range []struct {
		name  string
		steps []engine.Step
		next  drivers.Tally
		want  string
	}{
		{"the host died", []engine.Step{post, answer(0, 200), get, answer(1, 200), post}, cut, "run POST 0:200 GET 1:200 POST run"},
		{"a read said not yet", []engine.Step{get, answer(0, 200)}, delayed, "run run"},
		{"a write worked, and a read said not yet", []engine.Step{post, answer(0, 200), get, answer(1, 200)}, delayed, "run POST 0:200 run"},
		{"the second write failed", []engine.Step{post, answer(0, 201), post, answer(1, 503)}, failed, "run POST 0:201 run"},
		{"a failure that was overcome", []engine.Step{post, answer(0, 503), post, answer(1, 200)}, failed, "run POST 0:503 POST 1:200 run"},
		{"a write that took too long", []engine.Step{get, answer(0, 200), post}, failed, "run GET 0:200 POST run"},
		{"the same, as a dead letter", []engine.Step{get, answer(0, 200), post}, replayed, "run run"},
		{"a long sleep, and a read before it", []engine.Step{get, answer(0, 200), sleep}, delayed, "run GET 0:200 sleep run"},
		{"the host died before the broker knew of the sleep", []engine.Step{get, answer(0, 200), sleep}, cut, "run GET 0:200 run"},
		{"the same, and the time is over", []engine.Step{{Sleep: &engine.Sleep{}}}, cut, "run sleep run"},
		{"a write that timed out", []engine.Step{post, late(0), post, late(1)}, failed, "run POST run"},
		{"the same after a refusal", []engine.Step{post, answer(0, 503), post, late(1)}, failed, "run run"},
		{"two writes timed out together", []engine.Step{post, post, late(0), late(1)}, failed, "run POST POST run"},
		{"a write was in flight at a refusal", []engine.Step{post, post, answer(0, 503), late(1)}, failed, "run POST POST run"},
		{"the same, and one more after it", []engine.Step{post, post, answer(0, 503), post, late(1), late(2)}, failed, "run POST POST run"},
		{"two writes together", []engine.Step{post, post, answer(1, 200), get}, failed, "run POST POST 1:200 run"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := newStore(t, newBucket(t), "secret")
			add(t, open(t, s, message(drivers.Tally{})), tt.steps...)
			if got := shown(open(t, s, message(tt.next)).Past()); got != tt.want {
				t.Errorf("repeats %s, want %s", got, tt.want)
			}
		})
	}
}

// The cut after a failure still holds when a later run is cut off.
func TestPastOfManyRuns(t *testing.T) {
	s := newStore(t, newBucket(t), "secret")
	post := call("POST", true)
	add(t, open(t, s, message(drivers.Tally{})), post, answer(0, 200), post, answer(1, 500))
	add(t, open(t, s, message(drivers.Tally{Failures: 1})), post, answer(1, 201), post)
	want := "run POST 0:200 run POST 1:201 POST run"
	if got := shown(open(t, s, message(drivers.Tally{Failures: 1, Stalls: 1})).Past()); got != want {
		t.Errorf("repeats %s, want %s", got, want)
	}
}

func TestStateStartsAnew(t *testing.T) {
	s := newStore(t, newBucket(t), "secret")
	add(t, open(t, s, message(drivers.Tally{})), call("POST", true), answer(0, 200))
	m := message(drivers.Tally{Delays: 1})
	m.Carry.State = []byte("paid")
	add(t, open(t, s, m), call("PUT", true), answer(0, 200))
	m.Carry.Stalls = 1
	if got := shown(open(t, s, m).Past()); got != "run PUT 0:200 run" {
		t.Errorf("repeats %s", got)
	}
	// A replayed dead letter has lost its state, but the journal has not.
	past := open(t, s, message(drivers.Tally{Prior: 3})).Past()
	if got := shown(past); got != "run PUT 0:200 run" || string(past[0].Run.State) != "paid" {
		t.Errorf("the replay repeats %s with the state %q", got, past[0].Run.State)
	}
}

// Of two runs that both believe to have the message, only the later one can go on.
func TestOneRunGoesOn(t *testing.T) {
	for _, began := range []bool{false, true} {
		s := newStore(t, newBucket(t), "secret")
		old := open(t, s, message(drivers.Tally{}))
		if began {
			add(t, old, call("POST", true), answer(0, 200))
		}
		add(t, open(t, s, message(drivers.Tally{Stalls: 1})), call("POST", true))
		old.Add(call("POST", true), false)
		if err := old.Sync(t.Context()); !errors.Is(err, engine.ErrTaken) {
			t.Errorf("the old run, with a journal %t: %v", began, err)
		}
	}
}

// If the other worker has finished the message, there is no journal left to notice. Then the lease decides.
func TestLeaseThatHasEnded(t *testing.T) {
	m := message(drivers.Tally{})
	m.Held = func() bool { return false }
	j := open(t, newStore(t, newBucket(t), "secret"), m)
	j.Add(call("POST", true), false)
	if err := j.Sync(t.Context()); !errors.Is(err, engine.ErrTaken) {
		t.Error(err)
	}
}

// A replayed dead letter has another time, and finds its journal all the same. Another message with the same id does not.
func TestDeadLetterKeepsItsJournal(t *testing.T) {
	s := newStore(t, newBucket(t), "secret")
	m := message(drivers.Tally{})
	j := open(t, s, m)
	add(t, j, call("POST", true), answer(0, 200))
	if err := s.Bury(t.Context(), m, j); err != nil {
		t.Fatal(err)
	}
	replay := message(drivers.Tally{Prior: 1})
	replay.EnqueuedAt = time.UnixMilli(2)
	if got := shown(open(t, s, replay).Past()); got != "run POST 0:200 run" {
		t.Errorf("the replay repeats %s", got)
	}
	// The replay dies before it runs again, and is replayed once more.
	if err := s.Bury(t.Context(), replay, nil); err != nil {
		t.Fatal(err)
	}
	again := message(drivers.Tally{Prior: 8})
	again.EnqueuedAt = time.UnixMilli(3)
	if got := shown(open(t, s, again).Past()); got != "run POST 0:200 run" {
		t.Errorf("the second replay repeats %s", got)
	}
	other := message(drivers.Tally{Stalls: 1})
	other.EnqueuedAt = time.UnixMilli(2)
	if got := shown(open(t, s, other).Past()); got != "run" {
		t.Errorf("another message repeats %s", got)
	}
}

// changed is a bucket whose values are different when they are read.
type changed struct {
	drivers.Bucket
	change func([]byte) []byte
}

func (c changed) Get(ctx context.Context, key []byte) ([]byte, error) {
	b, err := c.Bucket.Get(ctx, key)
	if err != nil {
		return nil, err
	}
	return c.change(b), nil
}

func TestBadJournal(t *testing.T) {
	same := func(b []byte) []byte { return b }
	for _, tt := range []struct {
		name, secret string
		max          int64
		change       func([]byte) []byte
		want         string
	}{
		{"another key", "other", 4 << 20, same, "it was encrypted with another key (store.key, or journal.key in the data directory)"},
		{"damaged", "secret", 4 << 20, func(b []byte) []byte { b[20] ^= 1; return b }, "part 0 cannot be decrypted"},
		{"cut off", "secret", 4 << 20, func(b []byte) []byte { return b[:3] }, "a part is cut off"},
		{"no format", "secret", 4 << 20, func(b []byte) []byte { b[0] = 0; return b }, "a part has no format"},
		{"too large", "secret", 100, same, "it is over 100 bytes (durable.max)"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := newBucket(t)
			add(t, open(t, newStore(t, b, "secret"), message(drivers.Tally{})), call("POST", true))
			m := message(drivers.Tally{Stalls: 1})
			m.Max = tt.max
			_, err := newStore(t, changed{b, tt.change}, tt.secret).Open(t.Context(), m)
			var bad *journal.BadError
			if !errors.As(err, &bad) || bad.Reason != tt.want {
				t.Errorf("%v, want %s", err, tt.want)
			}
		})
	}
}

// A large answer is stored in several parts. If a host dies between them, the rest is ignored.
func TestLargeAnswer(t *testing.T) {
	b := newBucket(t)
	s := newStore(t, b, "secret")
	body := bytes.Repeat([]byte("large "), 200_000)
	large := engine.Step{Answer: &engine.StepAnswer{Status: 200, Body: body}}
	j := open(t, s, message(drivers.Tally{}))
	add(t, j, call("POST", true), large)
	past := open(t, s, message(drivers.Tally{Stalls: 1})).Past()
	if got := past[2].Answer; got == nil || !bytes.Equal(got.Body, body) {
		t.Fatalf("read %s", shown(past))
	}

	m := message(drivers.Tally{})
	m.ID = "cut off"
	j = open(t, newStore(t, &full{Bucket: b, left: 2}, "secret"), m)
	add(t, j, call("POST", true))
	j.Add(large, false)
	if err := j.Sync(t.Context()); !errors.Is(err, drivers.ErrQuota) {
		t.Fatal(err)
	}
	m.Carry.Stalls++
	add(t, open(t, s, m), answer(0, 201))
	m.Carry.Stalls++
	if got := shown(open(t, s, m).Past()); got != "run POST run 0:201 run" {
		t.Errorf("repeats %s", got)
	}
}

// full is a bucket with room for some more values.
type full struct {
	drivers.Bucket
	left int
}

func (f *full) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	if f.left--; f.left < 0 {
		return drivers.ErrQuota
	}
	return f.Bucket.Create(ctx, key, value, ttl)
}

func TestJournalOverItsSize(t *testing.T) {
	m := message(drivers.Tally{})
	m.Max = 1000
	j := open(t, newStore(t, newBucket(t), "secret"), m)
	j.Add(engine.Step{Answer: &engine.StepAnswer{Body: make([]byte, 1000)}}, false)
	if err := j.Sync(t.Context()); !errors.Is(err, engine.ErrJournalFull) {
		t.Error(err)
	}
}

// A message that has ended still finds its journal if the broker delivers it again. Later nothing is left.
func TestForget(t *testing.T) {
	for after, want := range map[time.Duration]string{time.Minute: "run POST 0:200 run", 20 * time.Minute: "run"} {
		synctest.Test(t, func(t *testing.T) {
			s := newStore(t, newBucket(t), "secret")
			j := open(t, s, message(drivers.Tally{}))
			add(t, j, call("POST", true), answer(0, 200))
			j.Forget()
			time.Sleep(after)
			if got := shown(open(t, s, message(drivers.Tally{Stalls: 1})).Past()); got != want {
				t.Errorf("after %s: %s", after, got)
			}
		})
	}
}

func wantBad(t *testing.T, s *journal.Store, m *journal.Message, reason string) {
	t.Helper()
	_, err := s.Open(t.Context(), m)
	var bad *journal.BadError
	if !errors.As(err, &bad) || !strings.Contains(bad.Reason, reason) {
		t.Errorf("%v, want %s", err, reason)
	}
}

// Many short delays together take longer than Keep. In the end the dead letter's journal expires, which a replay notices.
func TestJournalLivesAsLongAsItsMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := newStore(t, newBucket(t), "secret"), message(drivers.Tally{})
		j := open(t, s, m)
		add(t, j, call("POST", true), answer(0, 200))
		for range 50 {
			if err := j.Extend(t.Context(), m.Keep/20); err != nil {
				t.Fatal(err)
			}
			time.Sleep(m.Keep / 20)
			m.Carry.Delays++
			j = open(t, s, m)
		}
		if got := shown(j.Past()); got != "run POST 0:200 run" {
			t.Fatalf("repeats %s", got)
		}
		if err := s.Bury(t.Context(), m, j); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * m.Keep)
		wantBad(t, s, message(m.Carry.Replayed()), "it has expired")
	})
}

// losing is a bucket that has lost the first part of each journal.
type losing struct{ drivers.Bucket }

func (l losing) Get(ctx context.Context, key []byte) ([]byte, error) {
	if bytes.HasSuffix(key, []byte("-0")) {
		return nil, drivers.ErrNotFound
	}
	return l.Bucket.Get(ctx, key)
}

func TestMissingPart(t *testing.T) {
	s := newStore(t, losing{newBucket(t)}, "secret")
	j := open(t, s, message(drivers.Tally{}))
	add(t, j, call("POST", true))
	add(t, j, answer(0, 200))
	wantBad(t, s, message(drivers.Tally{Stalls: 1}), "part 0 is missing")
}

// A journal that has no room for another run ends its message, which would otherwise be put back for ever.
func TestNoRoomForAnotherRun(t *testing.T) {
	s, m := newStore(t, newBucket(t), "secret"), message(drivers.Tally{})
	m.Max = 2000
	add(t, open(t, s, m), call("POST", true))
	for err := error(nil); err == nil; _, err = s.Open(t.Context(), m) {
		m.Carry.Stalls++
	}
	wantBad(t, s, m, "durable.max")
}

func TestSignal(t *testing.T) {
	b := newBucket(t)
	s := newStore(t, b, "secret")
	var waiting sync.WaitGroup
	for _, id := range strings.Split("ijklmm", "") {
		m := message(drivers.Tally{})
		m.ID = id
		j := open(t, s, m)
		waiting.Go(func() {
			if err := j.Await(t.Context(), "go", time.Hour); err != nil {
				t.Error(err)
			}
		})
	}
	waiting.Wait()
	for _, tt := range []struct {
		queue, name string
		woken       int
	}{{"other", "go", 0}, {"q", "other", 0}, {"q", "go", 5}} {
		if ids, err := s.Signal(t.Context(), tt.queue, tt.name, nil); err != nil || len(ids) != tt.woken {
			t.Errorf("%+v: %v, %v", tt, ids, err)
		}
		if _, left, err := s.Waits(t.Context(), message(drivers.Tally{Delays: 1})); err != nil || (left == 0) != (tt.woken > 0) {
			t.Errorf("%+v: waits for %s, %v", tt, left, err)
		}
	}
	stranger := open(t, newStore(t, b, "other"), message(drivers.Tally{}))
	if _, err := stranger.Signal(t.Context(), "go"); !errors.Is(err, engine.ErrBadSignal) {
		t.Errorf("with another key: %v", err)
	}
	if _, err := s.Signal(t.Context(), "q", "", nil); !errors.Is(err, drivers.ErrInvalid) {
		t.Errorf("without a name: %v", err)
	}
}

// distant is a bucket in which Put takes a tenth of a second.
type distant struct{ drivers.Bucket }

func (d distant) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	time.Sleep(100 * time.Millisecond)
	return errors.Join(ctx.Err(), d.Bucket.Put(ctx, key, value, ttl))
}

func TestLongJournalIsExtendedInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		j := open(t, newStore(t, distant{newBucket(t)}, "secret"), message(drivers.Tally{}))
		for n := range 500 {
			add(t, j, call("POST", true), answer(n, 200))
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if err := j.Extend(ctx, 72*time.Hour); err != nil {
			t.Fatal(err)
		}
	})
}

// slow is a bucket in which the answer to a Get takes some time. It counts the Gets.
type slow struct {
	drivers.Bucket
	delay time.Duration
	gets  atomic.Int64
}

func (s *slow) Get(ctx context.Context, key []byte) ([]byte, error) {
	s.gets.Add(1)
	value, err := s.Bucket.Get(ctx, key)
	select {
	case <-time.After(s.delay):
		return value, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (s *slow) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	return s.Bucket.(drivers.Replacer).Replace(ctx, key, old, value, ttl)
}

func TestLongJournalIsReadFromSlowStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, &slow{Bucket: newBucket(t), delay: time.Second}, "secret")
		j := open(t, s, message(drivers.Tally{}))
		for n := range 30 {
			add(t, j, call("POST", true), answer(n, 200))
		}
		past := open(t, s, message(drivers.Tally{Stalls: 1})).Past()
		if got := shown(past); strings.Count(got, "POST") != 30 {
			t.Errorf("repeats %s", got)
		}
		if left := time.Until(time.Unix(0, past[len(past)-1].Run.Deadline)); left != time.Minute {
			t.Errorf("the run has %s of its minute", left)
		}
	})
}

// The caller of Forget also acknowledges messages, so a store that hangs must not hold it up.
func TestForgetWhileStoreHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newStore(t, &slow{Bucket: newBucket(t), delay: time.Hour}, "secret")
		began := time.Now()
		for n := range 1000 {
			m := message(drivers.Tally{})
			m.ID = fmt.Sprint(n)
			j := open(t, s, m)
			add(t, j, call("POST", true))
			j.Forget()
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("took %s", took)
		}
	})
}

// A thousand messages begin to wait for the same signal at once.
func TestManyWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &slow{Bucket: newBucket(t), delay: 5 * time.Millisecond}
		s := newStore(t, b, "secret")
		var waiting sync.WaitGroup
		for n := range 1000 {
			m := message(drivers.Tally{})
			m.ID = fmt.Sprint(n)
			j := open(t, s, m)
			waiting.Go(func() {
				if err := j.Await(t.Context(), "go", time.Hour); err != nil {
					t.Error(err)
				}
			})
		}
		waiting.Wait()
		if n := b.gets.Load(); n > 20_000 {
			t.Errorf("the list of waiters was read %d times", n)
		}
		if ids, err := s.Signal(t.Context(), "q", "go", nil); err != nil || len(ids) != 100 {
			t.Errorf("%d woken, %v", len(ids), err)
		}
	})
}
