package build

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/startfail"
	"github.com/guesthand/guesthand/host/internal/build/report"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// exception is the error of a start that has looked for these missing variables.
func exception(text string, unset ...string) error {
	return &engine.StartError{Text: text, Unset: unset}
}

// overLimit is the error of a start that has reached a limit.
func overLimit(cause startfail.Cause) error { return &engine.StartError{Text: "limit", Cause: cause} }

type trialCase struct {
	module    Module
	config    func(*engine.Config)
	starts    []error // the results of the starts, in turn
	took      time.Duration
	diagnoses []Diagnosis

	// calls has the starts, each with what differs from the handler's own, and the builder's calls.
	calls string
	// want has the module without its beginning, the error, and the short forms of the report and the warnings.
	want string
}

func (tc trialCase) check(t *testing.T) {
	const wasm = "wasm"
	var log strings.Builder
	b := &fakeBuilder{diagnoses: tc.diagnoses, dryRun: report.Report{Jobs: []report.Job{{Name: "found"}}}}
	r := Request{File: "h", ConfigHint: "no config", Log: slog.New(slog.NewTextHandler(&log, nil)),
		Config: engine.Config{Job: "job", Memory: 64 << 20, StartTimeout: 10 * time.Second}}
	if tc.config != nil {
		tc.config(&r.Config)
	}
	tc.module.Wasm = []byte(wasm)
	start := func(_ context.Context, _ []byte, cfg engine.Config) (*engine.StartInfo, error) {
		call := "start"
		if cfg.Memory != r.Config.Memory {
			call += fmt.Sprintf(" %dMiB %s", cfg.Memory>>20, cfg.StartTimeout)
		}
		if value, ok := cfg.Values["A"]; ok {
			call += " A=" + value
		}
		b.calls = append(b.calls, call)
		if len(tc.starts) == 0 {
			t.Fatalf("the calls are %q, want %s", b.calls, tc.calls)
		}
		err := tc.starts[0]
		tc.starts = tc.starts[1:]
		if err != nil {
			return nil, err
		}
		return &engine.StartInfo{Memory: 80 << 20, Took: tc.took}, nil
	}
	built, findings, err := startAndReport(t.Context(), &trial{Request: r, builder: b, module: tc.module, start: start}, report.Report{})
	got := withHint(err)
	if err == nil {
		got = fmt.Sprintf("%q", built)
	}
	for _, part := range [][2]string{
		{"limits", `memory = "128MiB"`}, {"jobs", "found"}, {"obstacle", "without settings and servers, no db"},
		{"placeholders", "trying again with placeholders"}, {"warning", "[handlers.job], with secrets_at_start"},
	} {
		if strings.Contains(findings.Text("job")+log.String(), part[1]) {
			got += " +" + part[0]
		}
	}
	checktest.Prints(t, "the calls", strings.Join(b.calls, ", "), tc.calls)
	checktest.Prints(t, "the result", got, tc.want)
}

func withValue(cfg *engine.Config)  { cfg.Values = map[string]string{"B": "b"} }
func withSecret(cfg *engine.Config) { cfg.Secrets = map[string]string{"B": "b"} }

func TestTrial(t *testing.T) {
	const (
		raised   = "start, start 1024MiB 50s"
		generous = "start 1024MiB 5m0s"
		withURL  = "start, diagnose, start A=https://placeholder.invalid"
	)
	memory := overLimit(startfail.Memory)
	timeout := overLimit(startfail.Timeout)
	refused := &engine.RefusedError{Reason: "refused", Cause: startfail.InitialMemory}
	lacksA := exception("first", "A")
	other := exception("other")
	application := Module{IsApplication: true}
	opaque := Module{OpaqueStart: true}
	onDisk := Diagnosis{FileSystem: true}
	for name, tc := range map[string]trialCase{
		"it starts":            {starts: []error{nil}, calls: "start", want: `"wasm" +limits`},
		"it needs a dry run":   {module: Module{NeedsDryRun: true}, starts: []error{nil}, calls: "start, dry run", want: `"wasm" +limits +jobs`},
		"a worker by its code": {module: Module{NeedsWorker: true}, want: `"wasm"`},
		"a worker by its settings": {module: Module{NeedsDryRun: true}, config: func(cfg *engine.Config) { cfg.Instances = engine.Worker },
			want: `"wasm"`},
		"an exception": {starts: []error{exception("timeout")}, calls: "start, diagnose, dry run", want: "h: timeout [no config] +jobs"},
		"an exception with a hint": {starts: []error{other}, diagnoses: []Diagnosis{{Hint: "install it"}},
			calls: "start, diagnose, dry run", want: "h: other [install it] +jobs"},
		"a missing function that a placeholder only hides": {starts: []error{lacksA, other}, diagnoses: []Diagnosis{{Unsupported: true}},
			calls: withURL + ", dry run", want: "h: first [no config] +jobs +placeholders"},
		"a refused module": {module: opaque, starts: []error{refused}, calls: "start", want: "h: refused [no config]"},

		"limits":             {starts: []error{memory, nil}, calls: raised, want: "h: limit [set the limits above, or use --no-start] +limits"},
		"no limit is enough": {starts: []error{timeout, timeout}, calls: raised, want: "h: limit [no config]"},
		"limits of time": {starts: []error{timeout, nil}, took: 10 * time.Second, calls: raised,
			want: "h: limit [set the limits above, or use --no-start] +limits"},

		"opaque":               {module: opaque, starts: []error{other}, calls: "start, diagnose", want: `"wasm" +warning`},
		"opaque with settings": {module: opaque, config: withValue, starts: []error{other}, calls: "start, diagnose, dry run", want: "h: other [no config] +jobs"},
		"opaque over a limit":  {module: opaque, starts: []error{memory, nil}, calls: raised, want: `"wasm" +limits`},

		"an application":               {module: application, starts: []error{nil}, calls: generous, want: `"wasm" +limits`},
		"an application with settings": {module: application, config: withSecret, starts: []error{nil}, calls: "start", want: `"wasm" +limits`},
		"an application without its servers": {module: application, starts: []error{exception("no db")},
			calls: generous + ", diagnose", want: `"wasm" +obstacle`},
		"an application with a mistake": {module: application, starts: []error{other}, diagnoses: []Diagnosis{{Mistake: true}},
			calls: generous + ", diagnose, dry run", want: "h: other [] +jobs"},
		"an application with a refused call": {module: application, starts: []error{other}, diagnoses: []Diagnosis{{Unsupported: true}},
			calls: generous + ", diagnose, dry run", want: "h: other [] +jobs"},
		"a refused application": {module: application, starts: []error{refused}, calls: generous, want: "h: refused []"},

		"a blamed variable":       {starts: []error{&engine.StartError{Unset: []string{"A"}, Blamed: "A"}}, calls: "start, diagnose", want: `"wasm" +warning`},
		"a variable and settings": {config: withSecret, starts: []error{lacksA}, calls: "start, diagnose, dry run", want: "h: first [no config] +jobs"},
		"a variable and a mistake": {starts: []error{lacksA}, diagnoses: []Diagnosis{{Mistake: true}},
			calls: "start, diagnose, dry run", want: "h: first [no config] +jobs"},
		"a placeholder helps":           {starts: []error{lacksA, nil}, calls: withURL, want: `"wasm" +placeholders +warning`},
		"a placeholder changes nothing": {starts: []error{lacksA, lacksA}, calls: withURL + ", dry run", want: "h: first [no config] +jobs +placeholders"},
		"a placeholder gets further":    {starts: []error{lacksA, other}, calls: withURL + ", diagnose", want: `"wasm" +placeholders +warning`},
		"a placeholder is invalid": {starts: []error{lacksA, other, lacksA}, diagnoses: []Diagnosis{{}, {InvalidValue: true, FileSystem: true}},
			calls: withURL + ", diagnose, start A=1, dry run", want: "h: first [no config] +jobs +placeholders"},
		"both placeholders are rejected": {starts: []error{lacksA, exception("bad placeholder.invalid"), other}, diagnoses: []Diagnosis{{}, {}, {InvalidValue: true}},
			calls: withURL + ", diagnose, start A=1, diagnose", want: `"wasm" +placeholders +warning`},
		"a variable has the path": {starts: []error{lacksA, other}, diagnoses: []Diagnosis{onDisk, onDisk},
			calls: withURL + ", diagnose", want: `"wasm" +placeholders +warning`},
		"a file is missing anyway": {starts: []error{lacksA, other, other}, diagnoses: []Diagnosis{onDisk},
			calls: withURL + ", diagnose, start A=1, diagnose, dry run", want: "h: first [no config] +jobs +placeholders"},
	} {
		t.Run(name, tc.check)
	}
}

func TestFailedDryRun(t *testing.T) {
	var log strings.Builder
	b := &fakeBuilder{dryRunErr: errors.New("trap")}
	succeed := func(context.Context, []byte, engine.Config) (*engine.StartInfo, error) { return nil, nil }
	tr := &trial{Request: Request{Log: slog.New(slog.NewTextHandler(&log, nil))}, builder: b, module: Module{NeedsDryRun: true}, start: succeed}
	_, _, err := startAndReport(t.Context(), tr, report.Report{})
	if want := "the list of jobs and obstacles is not complete: trap"; err != nil || !strings.Contains(log.String(), want) {
		t.Errorf("startAndReport() = %v with the log %q, want only the warning %q", err, &log, want)
	}
}

func TestWithDatabase(t *testing.T) {
	own := engine.Config{Grants: map[string]drivers.Settings{"kv": {}}}
	checktest.Prints(t, "the grants", withDatabase(own).Grants, "map[kv:map[] sql:map[answer:1MiB]]")
	checktest.Prints(t, "the caller's grants", own.Grants, "map[kv:map[]]")
	own.Grants["sql"] = drivers.Settings{"database": "main"}
	checktest.Prints(t, "the grants with a database", withDatabase(own).Grants["sql"], "map[database:main]")
}

func TestStepsOfATrial(t *testing.T) {
	var steps []string
	progress := &Progress{}
	progress.Step("")
	start := func(context.Context, []byte, engine.Config) (*engine.StartInfo, error) {
		steps = append(steps, *progress.step.Load())
		return nil, overLimit(startfail.Memory)
	}
	_, err := (&trial{Request: Request{File: "h", Progress: progress}, start: start}).run(t.Context())
	checktest.Prints(t, "run()", err, "h: limit")
	checktest.Prints(t, "the steps", strings.Join(steps, ", "), "starting the module, starting the module with higher limits")
	checktest.Prints(t, "the cause, through the wrapping errors", engine.CauseOf(err), startfail.Memory)
}

func TestStoppedDryRunIsSilent(t *testing.T) {
	var log strings.Builder
	stopped, stop := context.WithCancel(t.Context())
	stop()
	b := &fakeBuilder{dryRunErr: context.Canceled, dryRun: report.Report{Obstacles: []report.Obstacle{{What: "cgo", Fatal: true}}}}
	succeed := func(context.Context, []byte, engine.Config) (*engine.StartInfo, error) { return nil, nil }
	tr := &trial{Request: Request{Log: slog.New(slog.NewTextHandler(&log, nil))}, builder: b, module: Module{NeedsDryRun: true}, start: succeed}
	_, _, err := startAndReport(stopped, tr, report.Report{})
	checktest.Prints(t, "startAndReport()", err, "the module cannot be built: cgo")
	checktest.Prints(t, "the log", &log, "")
}

// The dry run adds a section to the module.
func TestDryRunAtALimit(t *testing.T) {
	succeed := func(context.Context, []byte, engine.Config) (*engine.StartInfo, error) {
		return &engine.StartInfo{}, nil
	}
	for _, limit := range []error{ErrTooSlow, overLimit(startfail.Timeout)} {
		tr := &trial{builder: &fakeBuilder{dryRunErr: limit}, module: Module{NeedsDryRun: true}, start: succeed}
		if wasm, _, err := startAndReport(t.Context(), tr, report.Report{}); wasm != nil || !AtLimit(err) {
			t.Errorf("startAndReport() = %q, %v after a dry run with %v, want that error", wasm, err, limit)
		}
	}
}
