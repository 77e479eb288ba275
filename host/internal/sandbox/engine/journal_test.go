package engine_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// memoryJournal is a journal whose store goes away after some steps.
type memoryJournal struct {
	past, steps []engine.Step
	syncs       int // that work
	signals     map[string]string
}

func (j *memoryJournal) Past() []engine.Step       { return j.past }
func (j *memoryJournal) Add(s engine.Step, _ bool) { j.steps = append(j.steps, s) }
func (j *memoryJournal) Sync(context.Context) error {
	j.syncs--
	if j.syncs < 0 {
		return errors.New("the store is away")
	}
	return nil
}

func (j *memoryJournal) Signal(_ context.Context, name string) ([]byte, error) {
	payload, ok := j.signals[name]
	if !ok {
		return nil, drivers.ErrNotFound
	}
	return []byte(payload), nil
}

// next returns the journal that the next run finds.
func (j *memoryJournal) next(t *testing.T, syncs int) *memoryJournal {
	now := time.Now()
	start := &engine.RunStart{At: now.UnixNano(), Deadline: now.Add(time.Minute).UnixNano()}
	steps := j.past
	if steps == nil {
		start.Seed = make([]byte, 32)
	}
	b, err := json.Marshal(append(append(steps, j.steps...), engine.Step{Run: start}))
	if err != nil {
		t.Fatal(err)
	}
	n := &memoryJournal{syncs: syncs}
	if err := json.Unmarshal(b, &n.past); err != nil {
		t.Fatal(err)
	}
	return n
}

// TestResume cuts off durable runs before each call that changes something. The next run must go on there and end like
// a run that was not cut off.
func TestResume(t *testing.T) {
	for _, g := range guests {
		t.Run(g.name, func(t *testing.T) {
			t.Parallel()
			m := replayModules(t, g, engine.NewOrigin())[true]
			if g.dialect != engine.Extism && !slices.Contains([]string{"wat", "rust-nostd"}, g.name) {
				t.Run("await", func(t *testing.T) { testAwait(t, m) })
			}
			for _, row := range conformance {
				if g.cannot[row.name] != "" || row.cfg != "granted" {
					continue
				}
				t.Run(row.name, func(t *testing.T) {
					want, cuts := row.resume(t, m, 1000)
					if cuts != 0 {
						t.Fatalf("%d runs were cut off", cuts)
					}
					got, cuts := row.resume(t, m, 0)
					if string(got.Output) != string(want.Output) || got.End != want.End || len(got.Sends) != len(want.Sends) {
						t.Errorf("after %d cuts: %+v %q\nwant %+v %q", cuts, got.End, got.Output, want.End, want.Output)
					}
					if row.name == "kv" && cuts < 3 {
						t.Errorf("it was cut off only %d times", cuts)
					}
				})
			}
		})
	}
}

// resume runs the row until it ends by itself. Each run is cut off when it has stored its steps that often.
func (row conformanceRow) resume(t *testing.T, m *engine.Module, syncs int) (r engine.Result, cuts int) {
	b := bucket(t, drivers.BucketOptions{})
	if row.stored != "" {
		if err := b.Put(t.Context(), []byte("k"), []byte(row.stored), 0); err != nil {
			t.Fatal(err)
		}
	}
	j := &memoryJournal{}
	for {
		j = j.next(t, syncs)
		r = m.Run(&engine.Call{Input: engine.Input{ID: "id-1", Job: "conform", Queue: "default", Payload: []byte(row.payload),
			Headers: row.headers, Logger: slog.New(slog.DiscardHandler), Bucket: b, Journal: j}})
		if r.End.Cause != abi.Interrupted {
			return r, cuts
		}
		cuts++
	}
}

// testAwait checks an SDK's function for signals.
func testAwait(t *testing.T, m *engine.Module) {
	run := func(j engine.Journal, want string) engine.Result {
		t.Helper()
		r := m.Run(&engine.Call{Input: engine.Input{Payload: []byte("await"), Journal: j}})
		if string(r.Output) != want {
			t.Errorf("%+v %q, want %q", r.End, r.Output, want)
		}
		return r
	}
	run(nil, "not granted")
	first := new(memoryJournal).next(t, 10)
	if r := run(first, ""); r.Awaits != "approval" || r.End.Outcome.Delay.Round(time.Hour) != time.Hour {
		t.Errorf("%+v, waits for %q", r.End, r.Awaits)
	}
	second := first.next(t, 10)
	second.signals = map[string]string{"approval": longValue}
	run(second, longValue)
	run(second.next(t, 10), longValue) // from the journal

	late := first.next(t, 10)
	late.past = slices.DeleteFunc(late.past, func(s engine.Step) bool { return s.Tick != nil })
	late.past[0].Run.At -= int64(time.Hour)
	run(late, "timed out")
	run(late.next(t, 10), "timed out")
}

// hanging is a journal whose store does not answer.
type hanging struct{ *memoryJournal }

func (hanging) Sync(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// If the store of the journal fails or hangs, the handler has not failed, and the message must not run again at once.
func TestJournalNotAvailable(t *testing.T) {
	t.Parallel()
	m := started(t, newEngine(t, engine.Options{}), wat(t, "effects"), engine.Config{Origin: engine.NewOrigin(), Timeout: 5 * time.Second})
	j := new(memoryJournal).next(t, 0)
	for _, j := range []engine.Journal{j, hanging{j}} {
		r := m.Run(&engine.Call{Input: engine.Input{Payload: []byte(op('p', "a", 0, "")), Bucket: bucket(t, drivers.BucketOptions{}), Journal: j}})
		if r.End.Cause != abi.Interrupted || !r.Starved {
			t.Errorf("%T: %+v, starved %t", j, r.End, r.Starved)
		}
	}
}

// A new version makes the same calls, but asks less often whether they have an answer.
func TestResumeWithFewerWaits(t *testing.T) {
	m := load(t, newEngine(t, engine.Options{}), wat(t, "effects"), engine.Config{Origin: engine.NewOrigin()})
	in := engine.Input{Payload: []byte(op('p', "a", 0, "") + op('p', "b", 0, "") + op('p', "c", 0, "")), Bucket: bucket(t, drivers.BucketOptions{})}
	j := new(memoryJournal).next(t, 1)
	in.Journal = j
	m.Run(&engine.Call{Input: in})
	j.steps = slices.Insert(j.steps, 1, engine.Step{Wait: &engine.Wait{}})
	in.Journal = j.next(t, 10)
	if r := m.Run(&engine.Call{Input: in}); r.End.Word() != "success" {
		t.Errorf("Run() = %+v, want success", r.End)
	}
}

// The waits that a new version leaves out must not make it skip a sleep that is still to come.
func TestSleepAfterFewerWaits(t *testing.T) {
	s := newMeeting(t, 1)
	m := started(t, cachingEngine(t, engine.Options{}), goGuest(t, "fetches"),
		engine.Config{Timeout: time.Minute, HTTP: s.client, Origin: engine.NewOrigin()})
	j := new(memoryJournal).next(t, 10)
	in := engine.Input{Payload: []byte("sleep " + s.URL), Journal: j}
	m.Run(&engine.Call{Input: in})
	answer := slices.IndexFunc(j.steps, func(s engine.Step) bool { return s.Answer != nil })
	j.steps = slices.Insert(j.steps, answer, engine.Step{Wait: &engine.Wait{Ready: []uint32{3}}})
	in.Journal = j.next(t, 10)
	if r := m.Run(&engine.Call{Input: in}); r.End.Outcome.Delay.Round(time.Hour) != 2*time.Hour {
		t.Errorf("%+v, want the second sleep", r.End)
	}
}
