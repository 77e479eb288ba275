package authoring_test

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func bulkFile(t *testing.T, name string) string {
	t.Helper()
	return string(sitetest.Testdata(t, "bulk/"+name))
}

func wantBulkLines(t *testing.T, r engine.Result, file string) {
	t.Helper()
	got, want := strings.Split(string(r.Output), "\n"), strings.Split(strings.TrimSpace(bulkFile(t, file)), "\n")
	if len(got) != len(want) {
		t.Fatalf("%d lines, want %d: %+v\n%s", len(got), len(want), r.End, r.Log)
	}
	for i := range want {
		if got[i] != want[i] {
			t.Errorf("%s:%d\n got %s\nwant %s", file, i+1, got[i], want[i])
		}
	}
}

func TestBulkWorkInPython(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	s.Write("cases.py", bulkFile(t, "cases.py"))
	s.Must("build", "cases.py", "--no-start")
	wantBulkLines(t, pythonRuns(s, t, "cases.wasm", engine.Config{})(""), "cpython.txt")
}

func TestBulkWorkInJavaScript(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	for _, name := range []string{"cases.mjs", "from-node.mjs"} {
		s.Write(name, bulkFile(t, name))
	}
	s.Must("build", "cases.mjs", "--no-start")
	wasm, err := os.ReadFile(filepath.Join(s.Dir, "cases.wasm"))
	if err != nil {
		t.Fatal(err)
	}
	e, err := engine.New(engine.Options{CacheDir: filepath.Join(s.Dir, "data", "cache"),
		Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { e.Close(t.Context()) })
	load := func(timeout time.Duration) func(string, engine.Input) engine.Result {
		m, err := e.Load(t.Context(), wasm, engine.Config{Timeout: timeout, StartTimeout: 5 * sitetest.Patience, Memory: 64 << 20,
			Origin: engine.NewOrigin()})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { m.Close() })
		if err := m.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		return func(payload string, in engine.Input) engine.Result {
			in.Payload = []byte(payload)
			return m.Run(&engine.Call{Input: in})
		}
	}
	run := load(5 * sitetest.Patience)
	wantBulkLines(t, run("", engine.Input{}), "node.txt")

	var record engine.Record
	first := run("random", engine.Input{Record: &record})
	again, other := run("random", engine.Input{Replay: &record}), run("random", engine.Input{})
	if string(again.Output) != string(first.Output) || string(other.Output) == string(first.Output) {
		t.Errorf("recorded %s (%+v), replayed %s, another run %s", first.Output, first.End, again.Output, other.Output)
	}
	if len(record.Calls) > 0 {
		t.Errorf("the record has calls: %+v", record.Calls)
	}

	const absent = `["the hash md4","the cipher des3","generating a key of the type rsa",` +
		`"zlib.brotliCompressSync","crypto.X509Certificate"]`
	if r := run("absent", engine.Input{}); string(r.Output) != absent {
		t.Errorf("absent: %s, %+v", r.Output, r.End)
	}
	if r := run("bomb", engine.Input{}); !strings.Contains(r.End.Text, "more than the handler's memory of 64 MiB") {
		t.Errorf("bomb: %+v", r.End)
	}
	if r := load(200*time.Millisecond)("endless", engine.Input{}); r.End.Cause != abi.Timeout {
		t.Errorf("endless: %+v", r.End)
	}
}
