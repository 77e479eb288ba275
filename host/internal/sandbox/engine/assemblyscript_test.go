package engine_test

import (
	"bytes"
	"encoding/binary"
	"log/slog"
	"math"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

func TestAssemblyScriptImports(t *testing.T) {
	origin := tape.NewOrigin()
	m := started(t, newEngine(t, engine.Options{}), wat(t, "as_env"), engine.Config{Origin: origin})
	var log bytes.Buffer
	var record engine.Record
	logger := slog.New(slog.NewTextHandler(&log, nil))
	before := time.Now()
	first := m.Run(&engine.Call{Input: engine.Input{Record: &record, Logger: logger}}).Output
	if len(first) != 24 {
		t.Fatalf("Run() wrote %x, want three numbers", first)
	}
	want := `(?s)INFO msg=téa .*ERROR msg="Assertion failed: téa".*msg="téa 1000000 0.5".*msg="téa: [\d.]+\S*s".*WARN msg="console.time was not called`
	if !regexp.MustCompile(want).Match(log.Bytes()) || strings.Count(log.String(), "Assertion") != 1 {
		t.Errorf("the log is\n%s\nwant %s, with one assertion", &log, want)
	}
	date := time.UnixMilli(int64(math.Float64frombits(binary.LittleEndian.Uint64(first[8:]))))
	if date.Sub(before).Abs() > time.Minute {
		t.Errorf("Date.now() = %v, want about %v", date, before)
	}
	if again := m.Run(&engine.Call{Input: engine.Input{Replay: &record, Logger: logger}}).Output; !bytes.Equal(again, first) {
		t.Errorf("a replay gets %x, want %x", again, first)
	}
	if a, b := run(m, "").Output, run(m, "").Output; bytes.Equal(a[:8], b[:8]) {
		t.Errorf("two messages get the seed %x", a[:8])
	}
}

func TestWarmImageRefusesAssemblyScriptsSeed(t *testing.T) {
	e := newEngine(t, engine.Options{})
	m := started(t, e, withSamples(t, e, wat(t, "as_env")), patient)
	if warm := m.Info().Warm; !strings.Contains(warm.Refused, "Math.random would give all messages the same numbers") {
		t.Errorf("Info().Warm = %+v, want a refusal because of Math.random", warm)
	}
}
