package wasip2_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// shared is the engine of all tests, so that each module is compiled once.
var shared *engine.Engine

func TestMain(m *testing.M) {
	tests := loopbacktest.Confine(m)
	cache, err := os.MkdirTemp("", "wasip2")
	if err == nil {
		shared, err = engine.New(engine.Options{CacheDir: cache, Logger: slog.New(slog.DiscardHandler)})
	}
	if err != nil {
		panic(err)
	}
	code := tests.Run()
	if err := shared.Close(context.Background()); err != nil {
		panic(err)
	}
	if err := os.RemoveAll(cache); err != nil {
		panic(err)
	}
	os.Exit(code)
}

// built returns a module that build.sh has made. With another version of Rust, build.sh --check names a folder of its own.
func built(t *testing.T, path string) []byte {
	t.Helper()
	wasm, err := os.ReadFile(filepath.Join(os.Getenv("GUESTHAND_TEST_WASIP2"), path))
	if err != nil {
		t.Fatal(err)
	}
	return wasm
}

// handler is a loaded module of testdata.
type handler struct {
	*engine.Module
	t *testing.T
}

func load(t *testing.T, name string, cfg engine.Config) handler {
	t.Helper()
	m, err := shared.Load(t.Context(), built(t, "testdata/"+name+".wasm"), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.Close)
	if err := m.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return handler{m, t}
}

// run is a finished run with its log.
type run struct {
	engine.Result
	t            *testing.T
	payload, log string
}

type lockedBuffer struct {
	sync.Mutex
	bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.Lock()
	defer b.Unlock()
	return b.Buffer.Write(p)
}

func (h handler) run(format string, args ...any) run {
	return h.runInput(engine.Input{Job: "probe", Payload: fmt.Appendf(nil, format, args...)})
}

func (h handler) runInput(in engine.Input) run {
	var log lockedBuffer
	in.Logger = slog.New(slog.NewTextHandler(&log, nil))
	r := h.Run(&engine.Call{Input: in})
	return run{r, h.t, string(in.Payload), log.String()}
}

func (r run) wantResult(want string) run {
	r.t.Helper()
	if r.End.Outcome.Kind != abi.Success || string(r.Output) != want {
		r.t.Errorf("%q: got %+v with the result %q, want a success with %q\n%s", r.payload, r.End, r.Output, want, r.log)
	}
	return r
}

// wantOutcome checks the outcome, and that the error text has each of the parts.
func (r run) wantOutcome(want abi.Kind, parts ...string) run {
	r.t.Helper()
	if r.End.Cause != abi.Returned || r.End.Outcome.Kind != want {
		r.t.Errorf("%q: got %+v, want the outcome %v", r.payload, r.End, want)
	}
	return r.wantIn("error text", r.End.Text, parts)
}

func (r run) wantCause(want abi.Cause, parts ...string) {
	r.t.Helper()
	if r.End.Cause != want {
		r.t.Errorf("%q: got %+v, want the cause %v", r.payload, r.End, want)
	}
	r.wantIn("error text", r.End.Text, parts)
}

func (r run) wantWarning(parts ...string) {
	r.t.Helper()
	r.wantIn("log", r.log, append(parts, "level=WARN"))
}

func (r run) wantIn(what, text string, parts []string) run {
	r.t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			r.t.Errorf("%q: the %s is %q, want %q in it", r.payload, what, text, part)
		}
	}
	return r
}
