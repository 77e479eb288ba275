// Package buildtest helps the tests of the builders to write projects, build them, and run the modules.
package buildtest

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/usercache"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/report"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/selfcompile"
)

// SkipIfShort skips a slow test in which the race detector has little to watch.
func SkipIfShort(t testing.TB) {
	if testing.Short() {
		t.Skip("-short: it loads large guests, and runs one message at a time")
	}
}

// Tree holds the texts of files by their paths. A text that begins with "-> " makes a symbolic link, and $TOP in a text stands
// for the tree's folder.
type Tree = map[string]string

// Plant writes trees into a new folder, one after the other, and returns the folder's path without links.
func Plant(t testing.TB, trees ...Tree) (top string) {
	t.Helper()
	top, err := filepath.EvalSymlinks(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for _, files := range trees {
		for name, text := range files {
			file := filepath.Join(top, name)
			text = strings.ReplaceAll(text, "$TOP", top)
			if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
				t.Fatal(err)
			}
			if target, ok := strings.CutPrefix(text, "-> "); ok {
				err = os.Symlink(target, file)
			} else {
				err = os.WriteFile(file, []byte(text), 0o700)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	return top
}

var update = flag.Bool("update", false, "write the .golden files in testdata")

// Golden compares a text with the file testdata/NAME.golden, where NAME is the name of the test.
func Golden(t *testing.T, got string) {
	t.Helper()
	file := filepath.Join("testdata", t.Name()+".golden")
	if *update {
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(got), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("the text differs from %s, which the flag -update writes\n got:\n%s\nwant:\n%s", file, got, want)
	}
}

// Log is a slog.Handler that keeps the message of each warning as one line.
type Log struct{ strings.Builder }

// Enabled implements slog.Handler.
func (*Log) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelWarn }

// WithAttrs implements slog.Handler.
func (l *Log) WithAttrs([]slog.Attr) slog.Handler { return l }

// WithGroup implements slog.Handler.
func (l *Log) WithGroup(string) slog.Handler { return l }

// Handle implements slog.Handler.
func (l *Log) Handle(_ context.Context, r slog.Record) error {
	_, err := l.WriteString(r.Message + "\n")
	return err
}

// Workshop builds and starts modules with one engine.
type Workshop struct {
	testing.TB
	Engine  *engine.Engine
	Handler config.Handler // the settings with which Load starts a module
	// NewBucket returns the stored values for one run. If it is nil, runs have none.
	NewBucket func() drivers.Bucket

	languages []build.Language
}

// New returns a Workshop for some languages. Its handler has a few values, a secret, and two queues to send to.
func New(t testing.TB, languages ...build.Language) *Workshop {
	// A host takes only code that a compiler process has made. Without one, the end-to-end tests would compile Python again.
	e, err := engine.New(engine.Options{CacheDir: usercache.Dir("compiled"), Compiler: selfcompile.Command,
		Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { e.Close(context.Background()) })
	h := config.Defaults().Limits.Default
	h.Job = "job"
	h.Send = []string{"q", "mails"}
	h.KV = &config.KV{Bucket: "job"}
	h.StartTimeout = 5 * time.Minute
	h.Secrets = config.Secrets{"TOKEN": "sesame"}
	h.Config = map[string]string{"AWS_REGION": "eu-west-1", "SEEN": "binding:kv", "NEXT": "binding:queue:q/next",
		"FORBIDDEN": "binding:queue:other"}
	return &Workshop{TB: t, Engine: e, Handler: h, languages: languages}
}

// Unconfigured returns the settings of a handler h that the configuration does not mention, except that a start has
// enough time on a busy machine.
func Unconfigured() engine.Config {
	h := config.Defaults().Limits.Default
	h.Job = "h"
	h.Instances = ""
	h.StartTimeout = 5 * time.Minute
	return plugindir.EngineConfig(h)
}

// Write writes one file into a new folder, and returns the file's path.
func (w *Workshop) Write(name, text string) string {
	return filepath.Join(Plant(w.TB, Tree{name: text}), name)
}

// Result is everything that a build has returned or logged.
type Result struct {
	Wasm     []byte
	Report   report.Report
	Warnings string // one on each line
	Err      error
}

// Build runs the whole pipeline.
func (w *Workshop) Build(r build.Request) (result Result) {
	var log Log
	r.Engine = w.Engine
	r.Log = slog.New(&log)
	language, err := build.Choose(w.languages, r)
	if err != nil {
		return Result{Err: err}
	}
	result.Wasm, result.Report, result.Err = build.Run(w.Context(), language, r)
	result.Warnings = log.String()
	return result
}

// Link is Build without the start.
func (w *Workshop) Link(r build.Request) Result {
	r.SkipStart = true
	return w.Build(r)
}

// MustLink returns the module for a file and the build's warnings. It ends the test if the build fails.
func (w *Workshop) MustLink(file string, include ...string) (wasm []byte, warnings string) {
	w.Helper()
	result := w.Link(build.Request{File: file, Include: include})
	if result.Err != nil {
		w.Fatalf("the build of %s failed: %v", file, result.Err)
	}
	return result.Wasm, result.Warnings
}

// Load starts a module with the settings of w.Handler.
func (w *Workshop) Load(wasm []byte) (*engine.Module, error) {
	m, err := w.Engine.Load(w.Context(), wasm, plugindir.EngineConfig(w.Handler))
	if err != nil {
		return nil, err
	}
	w.Cleanup(m.Close)
	return m, m.Start(w.Context())
}

// MustLoad is Load, but ends the test after an error.
func (w *Workshop) MustLoad(wasm []byte) *engine.Module {
	w.Helper()
	m, err := w.Load(wasm)
	if err != nil {
		w.Fatalf("the module did not start: %v", err)
	}
	return m
}

// Try links a file and loads the module. handler is the value of --handler.
func (w *Workshop) Try(file, handler string) (*engine.Module, error) {
	result := w.Link(build.Request{File: file, Handler: handler})
	if result.Err != nil {
		return nil, result.Err
	}
	return w.Load(result.Wasm)
}

// Start is Try, but ends the test after an error.
func (w *Workshop) Start(file, handler string) *engine.Module {
	w.Helper()
	m, err := w.Try(file, handler)
	if err != nil {
		w.Fatalf("could not build and start %s: %v", file, err)
	}
	return m
}

// Message returns the second attempt at a message. headers are names and values in turn.
func Message(payload string, headers ...string) engine.Input {
	in := engine.Input{ID: "m1", Job: "job", Queue: "q", Payload: []byte(payload), Headers: drivers.Header{},
		Tally: drivers.Tally{Failures: 1}, EnqueuedAt: time.UnixMilli(1700000000000)}
	for i := 0; i < len(headers); i += 2 {
		in.Headers.Set(headers[i], headers[i+1])
	}
	return in
}

// Expect runs a message, and compares the outcome, the result and the sent messages with want. If want ends in "...", any
// text may follow.
func (w *Workshop) Expect(m *engine.Module, in engine.Input, want string) engine.Result {
	w.Helper()
	if w.NewBucket != nil {
		in.Bucket = w.NewBucket()
	}
	r := m.Run(&engine.Call{Input: in})
	got := r.End.Word()
	if r.End.Outcome.Delay > 0 {
		got += " " + r.End.Outcome.Delay.String()
	}
	got = strings.TrimSpace(got + " " + r.End.Text + string(r.Output))
	for _, s := range r.Sends {
		got += fmt.Sprintf(" -> %s/%s %s %s", s.Queue, s.Message.Job, s.Delay, s.Message.Payload)
	}
	start, isPrefix := strings.CutSuffix(want, "...")
	matches := got == want || (isPrefix && strings.HasPrefix(got, start))
	if !matches {
		w.Errorf("the run of %q with the headers %v\n got %s\nwant %s", in.Payload, in.Headers, got, want)
	}
	return r
}

// ExpectAll calls Expect for each payload.
func (w *Workshop) ExpectAll(m *engine.Module, wantByPayload map[string]string) {
	w.Helper()
	for payload, want := range wantByPayload {
		w.Expect(m, Message(payload), want)
	}
}

// Leak is in each file that a build must not take, and in the name of one such file.
const Leak = "zebra0secret"

// Secrets has files of several kinds that a build must not take.
var Secrets = Tree{
	".env": Leak, "secret.json": `{"key":"` + Leak + `"}`, "private/" + Leak + ".json": `"` + Leak + `"`,
	"secret.js.map": `{"version":3,"sources":["` + Leak + `"],"mappings":"AAAA"}`,
	"secret.wasm":   "\x00asm\x01\x00\x00\x00\x00\x0d\x0c" + Leak,
}

// BoundsCase is a build that tries to reach files beyond its bounds.
type BoundsCase struct {
	Files Tree
	Says  string // a part of the error or the warnings; "" if the build must say nothing
	Has   string // a part of the module
	Fails bool
}

// Check links the request. It also fails the test if the module, the error or a warning contains Leak.
func (c BoundsCase) Check(t *testing.T, w *Workshop, r build.Request) {
	t.Helper()
	result := w.Link(r)
	var said string
	for line := range strings.Lines(result.Warnings) {
		if !strings.Contains(line, " may hold secrets;") { // Python's builder says this of the Secrets beside a script
			said += line
		}
	}
	failed := result.Err != nil
	if failed {
		said += result.Err.Error()
	}
	if failed != c.Fails || !strings.Contains(said, c.Says) || (c.Says == "" && said != "") {
		t.Errorf("the build failed: %t, and said %q; want %t and %q", failed, said, c.Fails, c.Says)
	}
	if bytes.Contains(result.Wasm, []byte(Leak)) || strings.Contains(said, Leak) {
		t.Errorf("the module or the output %q has a file from outside", said)
	}
	if !bytes.Contains(result.Wasm, []byte(c.Has)) {
		t.Errorf("the module lacks %q", c.Has)
	}
}
