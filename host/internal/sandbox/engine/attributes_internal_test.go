package engine

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/draws"
)

func TestAttributesOfAStart(t *testing.T) {
	origin := &Origin{Time: int64(7 * time.Millisecond)}
	r := beginRun(t, Config{Origin: origin, Secrets: map[string]string{"S": "marker-secret"}}, Input{})
	read := func(name string) string { return r.answer(r.host(attributeRead, name, answerAt, 100)) }
	absent := r.answer(abi.ErrAbsent)
	start := &r.run.start
	for _, name := range []string{"start.time", "start.draw.a", "folders", "section.a", "env.A", "config.A", "secret.A"} {
		checktest.Same(t, name+" in a message", read(name), absent)
	}
	checktest.Same(t, "the attribute durable", read("durable"), "0")
	r.wasi("clock_time_get", clockRealtime, 0, answerAt)
	checktest.Same(t, "what a message adds to the start's reads", *start, startReads{})
	r.run.m.program.sections = keepSections(map[string][]byte{"a": []byte("text")})
	value, ok, known := r.run.attributes.ofHandler([]byte("section.a"))
	checktest.Same(t, "ofHandler(section.a)", fmt.Sprintf("%s %t %t", value, ok, known), "text true true")

	r.run.starting = true
	r.run.recording.beginStart()
	for _, tc := range []struct {
		name, value string
		reads       startReads
	}{
		{"start.watched", "", startReads{reportsUse: true}},
		{"start.time", "7", startReads{timeOrSeed: true}},
		{"start.other", r.answer(abi.ErrNotGranted), startReads{}},
		{"secret.S", r.answer(abi.ErrNotGranted), startReads{}},
		{"env.S", absent, startReads{}},
		{"config.A", absent, startReads{}},
		{"folders", absent, startReads{}},
		{"env", "", startReads{}},
	} {
		checktest.Same(t, tc.name, read(tc.name), tc.value)
		checktest.Same(t, "the start's reads after "+tc.name, *start, tc.reads)
		*start = startReads{}
	}
	checktest.Same(t, "the warnings", strings.Count(r.log.String(), "a module cannot read secrets while it starts"), 2)
	checktest.Same(t, "the variables that were not found", fmt.Sprint(r.run.attributes.unset), "[A]")
	seed := read("start.seed")
	checktest.Same(t, "whether two seeds are new", len(seed) == 32 && seed != read("start.seed"), true)
	checktest.Same(t, "the start's reads after start.seed", *start, startReads{timeOrSeed: true})

	start.draws = &drawTracker{Log: new(draws.Log)}
	checktest.Same(t, "start.draw", read("start.draw.a"), "")
	r.wasi("random_get", answerAt, 2*randomStep+1)
	drawn := start.draws.Draws[0]
	checktest.Same(t, "the draw", fmt.Sprint(len(drawn.Bytes), drawn.Site), fmt.Sprint(2*randomStep+1, draws.ParseSite([]byte("a"))))
	r.wasi("clock_time_get", clockMonotonic, 0, answerAt)
	r.wasi("clock_time_get", clockRealtime, 0, answerAt)
	checktest.Same(t, "the wall times that the start has read", fmt.Sprint(start.clock, len(start.draws.Times), start.draws.Times[0].Nanos), "true 1 7000000")

	checktest.Same(t, "start.prepare", read("start.prepare"), "")
	r.run.m.cfg.PreparePackages = []string{"a", "b"}
	checktest.Same(t, "start.prepare with two packages", read("start.prepare"), "a\x00b\x00")

	r.run.m.cfg.SecretsAtStart = true
	checktest.Same(t, "start.withheld with SecretsAtStart", read("start.withheld"), "")
	checktest.Same(t, "secret.S with SecretsAtStart", read("secret.S"), "marker-secret")
}

func TestHeadersAsAttributes(t *testing.T) {
	long := strings.Repeat("x", capability.MaxHead+1)
	r := beginRun(t, Config{}, Input{Headers: drivers.Header{}})
	r.Headers.Set(long, "value")
	a := &r.run.attributes
	_, ok := a.ofMessage([]byte("header." + long))
	checktest.Same(t, "whether a header with a huge name is found", ok, false)
	for i := range manyHeaders - 1 {
		r.Headers.Set(fmt.Sprint("h", i), "")
	}
	r.Stop(abi.Cancelled)
	r.wantAbort("", "", func() { a.ofMessage([]byte("id")) })
	r.Headers.Set("last", "")
	r.wantAbort(abi.Cancelled, "", func() { a.ofMessage([]byte("id")) })
}

func TestVariablesOfACommand(t *testing.T) {
	r := beginRun(t, Config{Values: map[string]string{"a-b": "1", "a.b": "2"}, Secrets: map[string]string{"S": "marker-secret"}},
		Input{Headers: drivers.Header{}})
	a := &r.run.attributes
	r.run.m.program.dialect = Extism
	checktest.Same(t, "the variables of a plug-in", len(a.environment()), 0)
	r.run.m.program.dialect = Command
	after := func(name string) string {
		_, rest, _ := strings.Cut(strings.Join(a.environment(), " "), name)
		return rest
	}
	const settings = "_A_B=1 GUESTHAND_SECRET_S=marker-secret a-b=1 a.b=2 S=marker-secret"
	checktest.Same(t, "the settings", after("GUESTHAND_CONFIG"), settings)
	checktest.Same(t, "whether a message counts as a read of the start", r.run.start.environment, false)
	r.Headers.Set("a", strings.Repeat("x", maxEnvBytes-1))
	checktest.Same(t, "the headers of an environment that is already made", after("GUESTHAND_HEADER"), "")
	a.environ = nil
	r.run.starting = true
	checktest.Same(t, "the settings in a start", after("GUESTHAND_CONFIG"), settings)
	checktest.Same(t, "whether the start has read the environment", r.run.start.environment, true)
	checktest.Same(t, "the log so far", r.log.String(), "")
	r.Headers.Set("b", "")
	a.environ = nil
	checktest.Same(t, "the headers within the limit", strings.Count(strings.Join(a.environment(), " "), "GUESTHAND_HEADER"), 1)
	checktest.Same(t, "the warnings", strings.Count(r.log.String(), "left out headers"), 1)

	for name, value := range map[string]string{"a=b": "", "a": "\x00"} {
		e := variableList{seen: map[string]bool{}}
		e.add(name, value)
		checktest.Same(t, fmt.Sprintf("dropped and the variables after %q = %q", name, value), fmt.Sprint(e.dropped, e.vars), "true []")
	}
}

func TestEachDefaultOfConfig(t *testing.T) {
	defaults := Config{Memory: 64 << 20, Timeout: 30 * time.Second, Result: 1 << 20, ErrorText: 16 << 10, Log: 256 << 10, CallDepth: 10000,
		Recycle: 10000, Sends: 10000, SendBytes: 16 << 20, HTTPCalls: 10000, StartTimeout: 30 * time.Second, CompileMemory: 2 << 30,
		CompileTime: 2 * time.Minute}
	checktest.Same(t, "the defaults", fmt.Sprintf("%+v", Config{}.withDefaults()), fmt.Sprintf("%+v", defaults))
	checktest.Same(t, "Memory between two pages", Config{Memory: pageSize + 1}.withDefaults().Memory, pageSize)
	checktest.Same(t, "Memory beyond 4 GiB", Config{Memory: 1 << 40}.withDefaults().Memory, 1<<32-pageSize)
}

func TestLevelsOfLogWrite(t *testing.T) {
	for given, level := range map[int32]slog.Level{-1: slog.LevelDebug, 0: slog.LevelInfo, 3: slog.LevelInfo, 4: slog.LevelWarn,
		7: slog.LevelWarn, 8: slog.LevelError} {
		checktest.Same(t, fmt.Sprint("slogLevel of ", given), slogLevel(given), level)
	}
}
