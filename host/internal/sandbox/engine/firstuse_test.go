package engine_test

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// firstUseModule has a function for each payload. It also takes the payloads of samplesOf.
func firstUseModule(t *testing.T) []byte {
	wasm, err := pythonModule("h", []byte(`import functools, re
def compute(): return sum(n * n for n in range(200_000))
@functools.cache
def table(): return compute()
def pattern(): return re.compile("|".join(f"a{n}[b-z]+" for n in range(400))).groups
def addresses(): return pattern(), [id(value) for value in (object(), "a" * compute().bit_length(), bytearray(9000))]
def failing(): pattern(); raise ValueError
def handle(m): return str(globals().get(m.text, int)())
`))
	if err != nil {
		t.Fatal(err)
	}
	return wasm
}

func TestHostWatchesFirstUse(t *testing.T) {
	if !images() {
		t.Skip("it needs memory images")
	}
	e := cachingEngine(t, engine.Options{})
	wasm := firstUseModule(t)
	const found = "compiling regular expressions at h.py:5. Do that at the top level"
	for _, tt := range []struct {
		name     string
		wasm     []byte
		cfg      engine.Config
		payloads string // in waves of four runs at once
		want     string
	}{
		{"fresh", wasm, engine.Config{}, "pattern pattern pattern", found + ", or make a warm image: guesthand test h.wasm --warm"},
		{"no warm image is possible", wasm, engine.Config{Origin: engine.NewOrigin()}, "pattern", found},
		{"usual work", wasm, engine.Config{}, "compute", ""},
		{"failed runs", wasm, engine.Config{}, "failing", ""},
		{"later runs", wasm, engine.Config{}, "nothing nothing pattern", ""},
		{"reuse", wasm, engine.Config{Instances: engine.Reuse}, "pattern", ""},
		{"warm image", withSamples(t, e, wasm), engine.Config{}, "pattern", ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m := started(t, e, tt.wasm, tt.cfg)
			watched := m.WatchedFirstUse
			for payload := range strings.FieldsSeq(tt.payloads) {
				var wave sync.WaitGroup
				for range 4 {
					wave.Go(func() {
						if r := run(m, payload); (r.End.Word() == "success") == (payload == "failing") {
							t.Errorf("%s: %+v", payload, r.End)
						}
						watched("")
					})
				}
				wave.Wait()
			}
			if got := watched("h.wasm"); (got == nil) != (tt.want == "") || (got != nil && !strings.HasSuffix(got.String(), tt.want)) {
				t.Errorf("got %v, want %q", got, tt.want)
			}
		})
	}
}

// A replay of a watched run may be unwatched. The addresses of objects decide the order of a set, so even those must be equal.
func TestSamplesDoNotChangeARun(t *testing.T) {
	if !images() {
		t.Skip("it needs memory images")
	}
	m := started(t, cachingEngine(t, engine.Options{}), firstUseModule(t), engine.Config{Origin: engine.NewOrigin()})
	recorded, sampled := conformanceRow{payload: "addresses"}.record(t, m)
	if len(recorded.Output) == 0 {
		t.Fatalf("the run has no result: %+v", recorded.End)
	}
	engine.SkipWatchedRuns(m)
	var again engine.Record
	in := recorded.Input()
	in.Record = &again
	if engine.MemoryAfter(m, in) == sampled {
		t.Error("the first run had no samples")
	}
	equalRuns(t, recorded, &again)
}

func TestReplayFindsFirstUse(t *testing.T) {
	if !images() {
		t.Skip("it needs memory images")
	}
	m := started(t, cachingEngine(t, engine.Options{}), firstUseModule(t), engine.Config{})
	place := func(payload, incomplete string) string {
		var record engine.Record
		r := m.Run(&engine.Call{Input: engine.Input{Payload: []byte(payload), Record: &record, Sample: true}})
		record.Incomplete = incomplete
		if found := m.FirstUseOf(t.Context(), &record, r.Duration, ""); found != nil {
			return found.Place
		}
		return ""
	}
	for _, tt := range []struct{ payload, incomplete, want string }{
		{"pattern", "it has used a folder", "h.py:5"}, // from the watched run
		{"compute", "", ""},
		{"table", "", "h.py:2"},
		{"table", "", "h.py:2"}, // the replays have left nothing in the image
	} {
		if got := place(tt.payload, tt.incomplete); got != tt.want {
			t.Errorf("%s has its first use at %q, want %q", tt.payload, got, tt.want)
		}
	}
}

// The handler counts down from 2^24, and succeeds.
func TestHostileDescriberDoesNotEndAWatchedRun(t *testing.T) {
	countDown := []byte{opI32Const, 0x80, 0x80, 0x80, 0x08, 0x24, 0,
		0x03, 0x40, 0x23, 0, opI32Const, 0x7f, opI32Add, 0x24, 0, 0x23, 0, 0x0d, 0, opEnd, opI64Const, 0}
	for name, describer := range map[string][]byte{
		"endless": {0x03, 0x40, 0x0c, 0, opEnd, opI32Const, 0},
		"trap":    {0x00},
		"outside": {opI32Const, 0x7f},
	} {
		wasm := assemble(section(1, signature(nil, []byte{typeI64}), signature(nil, []byte{typeI32})),
			section(3, []byte{0}, []byte{1}), section(5, []byte{0, 1}), section(6, []byte{typeI32, 1, opI32Const, 0, opEnd}),
			section(7, exported("memory", 2, 0), exported("handle", 0, 0), exported("guesthand_stack", 0, 1)),
			section(10, function(nil, countDown), function(nil, describer)))
		m := started(t, newEngine(t, engine.Options{}), wasm, engine.Config{Timeout: 20 * time.Second})
		if r := run(m, ""); r.End.Word() != "success" {
			t.Errorf("%s: %+v", name, r.End)
		}
	}
}
