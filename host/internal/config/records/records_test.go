package records

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/fill/probe"
)

// The files of a job stay below their limit, the newest runs are kept, and a line that was cut by a crash is skipped.
func TestStoreIsBounded(t *testing.T) {
	dir := t.TempDir()
	h := config.Handler{Job: "a", Record: &config.Record{Keep: time.Hour, Max: 80 << 10}}
	dropped := 0
	gauge := &probe.Probe{OnDropped: func(n int) { dropped += n }}
	var taken, held atomic.Int64
	open := func() *Store {
		return Open(Options{Dir: dir, Handler: func(string) config.Handler { return h }, Logger: slog.New(slog.DiscardHandler), Probe: gauge,
			Hold: func(bytes int64) { taken.Add(max(0, bytes)); held.Add(bytes) }})
	}
	s := open()
	const runs = 200
	for i := range runs {
		s.Add(&engine.Record{ID: fmt.Sprint(i), Job: "a", Seed: fmt.Appendf(nil, "%06d", i), Payload: make([]byte, 1<<10)}, h)
	}
	s.Close()
	if taken.Load() < runs<<10 || held.Load() != 0 {
		t.Errorf("waiting runs have taken %d bytes of the host's memory, and still have %d", taken.Load(), held.Load())
	}
	files, err := filepath.Glob(filepath.Join(dir, "a", "*"))
	if err != nil {
		t.Fatal(err)
	}
	size := int64(0)
	for _, name := range files {
		info, err := os.Stat(name)
		if err != nil {
			t.Fatal(err)
		}
		size += info.Size()
	}
	if size > h.Record.Max || size < h.Record.Max/2 {
		t.Errorf("%d bytes in %d files, the limit is %d", size, len(files), h.Record.Max)
	}
	open().Close() // a store measures its files at its start
	if used, bound := gauge.Get(); used != size || bound != h.Record.Max || dropped != runs-Count(dir, "a") {
		t.Errorf("the gauge has %d of %d bytes and %d dropped runs, want %d, %d and %d",
			used, bound, dropped, size, h.Record.Max, runs-Count(dir, "a"))
	}
	cut, err := os.OpenFile(files[len(files)-1], os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := cut.WriteString(`{"Version":1,"ID":"cut`); err != nil {
		t.Fatal(err)
	}
	if err := cut.Close(); err != nil {
		t.Fatal(err)
	}
	last, n := "", 0
	for run, err := range Read(dir, "a") {
		if err != nil {
			t.Fatal(err)
		}
		last = run.ID
		n++
	}
	if last != fmt.Sprint(runs-1) || n != Count(dir, "a") {
		t.Errorf("%d runs, the last is %s; counted %d", n, last, Count(dir, "a"))
	}
}

// A run that the disk had no room for does not hide the later ones. The folder's name is not a pattern.
func TestTornLine(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data [1]")
	if err := os.MkdirAll(filepath.Join(dir, "a"), 0o700); err != nil {
		t.Fatal(err)
	}
	line := func(id string) string { return fmt.Sprintf(`{"Version":1,"RunID":%q}`, id) }
	text := line("first") + "\n" + line("torn")[:20] + line("after") + "\n" + line("last") + "\n"
	if err := os.WriteFile(filepath.Join(dir, "a", "1.jsonl"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	var got []string
	for run, err := range Read(dir, "a") {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, run.RunID)
	}
	if fmt.Sprint(got) != "[first last]" {
		t.Errorf("read %v", got)
	}
}

func TestCompareChanges(t *testing.T) {
	call := func(name, body string) engine.OutsideCall {
		return engine.OutsideCall{Name: name, Target: "u", Body: []byte(body)}
	}
	ended := func(kind abi.Kind, calls ...engine.OutsideCall) *engine.Record {
		return &engine.Record{End: abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: kind}}, Calls: calls}
	}
	old := ended(abi.Success, call("POST", "a"), call("GET", ""), call("POST", "b"))
	for _, tc := range []struct {
		now  *engine.Record
		want string
	}{
		{ended(abi.Success, call("GET", ""), call("POST", "a"), call("POST", "b")), "[]"},
		{ended(abi.Success, call("POST", "b"), call("GET", ""), call("POST", "a")), "[{order POST u a, POST u b POST u b, POST u a}]"},
		{ended(abi.Success, call("POST", "a"), call("GET", ""), call("POST", "c")), "[{call POST u b POST u c}]"},
		{ended(abi.Reject, call("POST", "a"), call("GET", "")), "[{outcome success reject} {call POST u b }]"},
	} {
		if got := fmt.Sprint(Compare(old, tc.now)); strings.TrimSpace(got) != tc.want {
			t.Errorf("got  %s\nwant %s", got, tc.want)
		}
	}
}
