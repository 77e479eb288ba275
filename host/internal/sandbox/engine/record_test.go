package engine_test

import (
	"encoding/json"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// TestReplay runs the conformance handlers once with a record, and then several times from that record, in instances
// that another engine started. Every run must do the same, end the same and leave the same memory. GUESTHAND_REPLAYS sets
// how often each handler runs, over all rows.
func TestReplay(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it repeats the runs of TestConformance, and reads all memory after each")
	}
	times, err := strconv.Atoi(os.Getenv("GUESTHAND_REPLAYS"))
	if err != nil {
		times = 100
	}
	for _, g := range guests {
		t.Run(g.name, func(t *testing.T) {
			t.Parallel()
			origin := engine.NewOrigin()
			first := replayModules(t, g, origin)
			second := replayModules(t, g, origin)
			rows := slices.DeleteFunc(slices.Clone(conformance), func(row conformanceRow) bool {
				return g.cannot[row.name] != "" || row.name == "loop" || row.name == "grow"
			})
			for _, row := range rows {
				t.Run(row.name, func(t *testing.T) {
					recorded, memory := row.record(t, first[row.cfg == "granted"])
					for range times/len(rows) + 1 {
						var again engine.Record
						in := recorded.Input()
						in.Logger, in.Record = slog.New(slog.DiscardHandler), &again
						if engine.MemoryAfter(second[row.cfg == "granted"], in) != memory {
							t.Error("the memory differs")
						}
						equalRuns(t, recorded, &again)
					}
				})
			}
		})
	}
}

// A replay also finds the values of keys that are not text.
func TestReplayOfBinaryKeys(t *testing.T) {
	m := load(t, newEngine(t, engine.Options{}), wat(t, "effects"), engine.Config{Origin: engine.NewOrigin()})
	if err := m.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	row := conformanceRow{cfg: "granted", payload: op('p', "\xff", 0, "value") + op('g', "\xff", 0, "")}
	recorded, _ := row.record(t, m)
	var again engine.Record
	in := recorded.Input()
	in.Record = &again
	m.Run(&engine.Call{Input: in})
	equalRuns(t, recorded, &again)
}

func replayModules(t *testing.T, g guest, origin *engine.Origin) map[bool]*engine.Module {
	e := cachingEngine(t, engine.Options{})
	wasm := withSection(g.module(t), "conformance", "hello")
	cfg := engine.Config{Job: "conform", Timeout: time.Minute, Origin: origin,
		Values: map[string]string{"color": longValue}, Secrets: map[string]string{"key": "s3cret"}}
	modules := map[bool]*engine.Module{false: load(t, e, wasm, cfg)}
	cfg.Send, cfg.HTTP = []string{"next"}, servers{}
	modules[true] = load(t, e, wasm, cfg)
	for _, m := range modules {
		if err := m.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		// A sample leaves its text in the interpreter's buffer, which no script can read; see TestSamplesDoNotChangeARun.
		engine.SkipWatchedRuns(m)
	}
	return modules
}

// record runs the row and returns its record, as it is after it was stored, and a checksum of its memory.
func (row conformanceRow) record(t *testing.T, m *engine.Module) (*engine.Record, uint32) {
	var r engine.Record
	in := engine.Input{
		ID: "id-1", Job: "conform", Queue: "default", Payload: []byte(row.payload), Headers: row.headers,
		Tally: drivers.Tally{Failures: 2}, EnqueuedAt: time.UnixMilli(1700000000123), State: []byte("ab"),
		Logger: slog.New(slog.DiscardHandler), Record: &r,
	}
	if row.cfg == "granted" {
		in.Bucket = bucket(t, drivers.BucketOptions{})
	}
	memory := engine.MemoryAfter(m, in)
	if r.Incomplete != "" {
		t.Fatal(r.Incomplete)
	}
	b, err := json.Marshal(&r)
	if err != nil {
		t.Fatal(err)
	}
	var stored engine.Record
	if err := json.Unmarshal(b, &stored); err != nil {
		t.Fatal(err)
	}
	return &stored, memory
}

func equalRuns(t *testing.T, want, got *engine.Record) {
	t.Helper()
	for _, p := range []struct {
		what      string
		want, got any
	}{
		{"end", want.End, got.End}, {"result", string(want.Output), string(got.Output)},
		{"state", string(want.NewState), string(got.NewState)}, {"sends", want.Sends, got.Sends}, {"calls", want.Calls, got.Calls},
	} {
		a, _ := json.Marshal(p.want)
		b, _ := json.Marshal(p.got)
		if string(a) != string(b) {
			t.Errorf("%s\n recorded %.600s\n replayed %.600s", p.what, a, b)
		}
	}
}
