package authoring_test

import (
	"encoding/json"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// pythonRuns returns a function that runs a built module for a payload, without a process for each.
func pythonRuns(s *sitetest.Site, t *testing.T, module string, cfg engine.Config) func(payload string) engine.Result {
	t.Helper()
	wasm, err := os.ReadFile(filepath.Join(s.Dir, module))
	if err != nil {
		t.Fatal(err)
	}
	e, err := engine.New(engine.Options{CacheDir: filepath.Join(s.Dir, "data", "cache"),
		Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { e.Close(t.Context()) })
	cfg.Timeout, cfg.StartTimeout = 20*sitetest.Patience, 5*sitetest.Patience
	m, err := e.Load(t.Context(), wasm, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close() })
	if err := m.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return func(payload string) engine.Result {
		return m.Run(&engine.Call{Input: engine.Input{Payload: []byte(payload)}})
	}
}

func TestPythonLibrary(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet)
	s.Write("h.py", string(sitetest.Testdata(t, "python/library.py")))
	s.Must("build", "h.py", "--no-start")
	run := pythonRuns(s, t, "h.wasm", engine.Config{Values: map[string]string{"TZ": "Asia/Tokyo"}})
	for _, tc := range []struct{ expression, outcome, want string }{
		{"", "success", "8 checks"},
		{"str(datetime.fromtimestamp(0))", "success", "1970-01-01 09:00:00"},
		{"os.path.expanduser('~/.aws')", "success", "/tmp/.aws"},
		{"late_thread(message)", "success", "late"},
		{"late_daemon(message)", "success", "late"},
		{"stuck_thread(message)", "retry", "threads in a handler take turns"},
		{"hook(message)", "retry", "reported boom"},
		{"sys.exit(0)", "success", ""},
		{"ValueError('returned')", "retry", "ValueError: returned"},
		{"(n for n in [1])", "permanent", "the handler is a generator"},
		{"[float('nan')]", "permanent", "not JSON compliant"},
	} {
		r := run(tc.expression)
		if got := string(r.Output) + r.End.Text + r.Log; r.End.Word() != tc.outcome || !strings.Contains(got, tc.want) {
			t.Errorf("%s: %s, %s", tc.expression, r.End.Word(), got)
		}
	}
}

// pythonList returns the words of a file in testdata/python, without its comments.
func pythonList(t *testing.T, name string) (words []string) {
	for line := range strings.Lines(string(sitetest.Testdata(t, "python/"+name))) {
		line, _, _ = strings.Cut(line, "#")
		words = append(words, strings.Fields(line)...)
	}
	return words
}

// CPython's own tests pass in a handler, except for those that regression-failures.txt explains.
func TestPythonRegression(t *testing.T) {
	tests := os.Getenv("GUESTHAND_TEST_CPYTHON")
	if tests == "" {
		t.Skip("needs CPython's tests: make test-python")
	}
	s := sitetest.New(t, sitetest.Quiet)
	if err := os.Symlink(tests, filepath.Join(s.Dir, "packages")); err != nil {
		t.Fatal(err)
	}
	s.Write("h.py", string(sitetest.Testdata(t, "python/regression.py")))
	s.Must("build", "h.py", "--no-start")
	run := pythonRuns(s, t, "h.wasm", engine.Config{Memory: 1 << 30})
	explained := pythonList(t, "regression-failures.txt")
	var passed, failed, skipped int
	for _, module := range pythonList(t, "regression-modules.txt") {
		t.Run(module, func(t *testing.T) {
			var got struct {
				Passed          int
				Failed, Skipped map[string]string
			}
			if r := run(module); json.Unmarshal(r.Output, &got) != nil {
				t.Fatalf("%s: %s", r.End.Word(), r.End.Text)
			}
			for name, why := range got.Failed {
				if !slices.ContainsFunc(explained, func(pattern string) bool {
					matches, err := path.Match(pattern, name)
					return matches && err == nil
				}) {
					t.Errorf("failed: %s: %s", name, why)
				}
			}
			for name, why := range got.Skipped {
				t.Logf("skips itself: %s: %s", name, why)
			}
			t.Logf("%d passed, %d failed, %d skipped", got.Passed, len(got.Failed), len(got.Skipped))
			passed += got.Passed
			failed += len(got.Failed)
			skipped += len(got.Skipped)
		})
	}
	t.Logf("in all: %d passed, %d failed, %d skipped", passed, failed, skipped)
	if passed < 9*failed {
		t.Error("less than 90 % passed")
	}
}
