package build

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/build/report"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// fakeBuilder returns what its fields say, and records the calls that it gets.
type fakeBuilder struct {
	findings, dryRun                         report.Report
	module                                   Module
	diagnoses                                []Diagnosis // for the calls of Diagnose, in turn; then an error
	collectErr, linkErr, closeErr, dryRunErr error

	request Request
	calls   []string
}

func (b *fakeBuilder) language() Language {
	return Language{New: func(r Request) Builder {
		b.request = r
		return b
	}}
}

func (b *fakeBuilder) Collect(context.Context) (report.Report, error) {
	b.calls = append(b.calls, "collect")
	return b.findings, b.collectErr
}

func (b *fakeBuilder) Link(context.Context) (Module, error) {
	b.calls = append(b.calls, "link")
	return b.module, b.linkErr
}

func (b *fakeBuilder) Close() error {
	b.calls = append(b.calls, "close")
	return b.closeErr
}

func (b *fakeBuilder) Diagnose(context.Context, engine.Config) (Diagnosis, error) {
	b.calls = append(b.calls, "diagnose")
	if len(b.diagnoses) == 0 {
		return Diagnosis{Mistake: true, Hint: "invalid"}, errors.New("no answer")
	}
	next := b.diagnoses[0]
	b.diagnoses = b.diagnoses[1:]
	return next, nil
}

func (b *fakeBuilder) DryRun(context.Context, engine.Config) (report.Report, error) {
	b.calls = append(b.calls, "dry run")
	return b.dryRun, b.dryRunErr
}

func withHint(err error) string {
	if failure, ok := errors.AsType[*Error](err); ok {
		return fmt.Sprintf("%v [%s]", err, failure.Hint)
	}
	return fmt.Sprint(err)
}

// writeFiles makes the files in a new current folder. Each file's text is its name.
func writeFiles(t *testing.T, names ...string) {
	t.Chdir(t.TempDir())
	for _, name := range names {
		if err := errors.Join(os.MkdirAll(filepath.Dir(name), 0o700), os.WriteFile(name, []byte(name), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestChoose(t *testing.T) {
	writeFiles(t, "h.a", "h.b")
	languages := []Language{{Extensions: []string{".a"}, HasProcessors: true}, {Extensions: []string{".x", ".b"}, HasIncludes: true}}
	for want, r := range map[string]Request{
		"[.a] <nil>":    {File: "h.a", Processor: "p"},
		"[.x .b] <nil>": {File: "h.b", Include: []string{"i"}},
		"[] h.c is not a .js, .ts or .py file [for other languages, use their compilers; see docs/languages/others.md]": {File: "h.c"},
		"[] --processor is only for JavaScript and TypeScript []":                                                       {File: "h.b", Processor: "p"},
		`[] --include is only for Python [import the file, as in import text from "./mail.html"; in Go, use go:embed]`: {
			File: "h.a", Include: []string{"i"}},
	} {
		language, err := Choose(languages, r)
		checktest.Prints(t, "Choose("+r.File+")", fmt.Sprint(language.Extensions, " ", withHint(err)), want)
	}
	if _, err := Choose(languages, Request{File: "gone.a"}); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("Choose(gone.a) = %v, want an error for the missing file", err)
	}
}

func TestCollectAndLink(t *testing.T) {
	module := Module{Wasm: []byte("wasm"), NeedsDryRun: true}
	job := report.Report{Jobs: []report.Job{{Name: "j"}}}
	fatal := report.Report{Obstacles: []report.Obstacle{{What: "cgo", Fatal: true}}}
	for want, b := range map[string]*fakeBuilder{
		`[collect link close] "wasm" 1 <nil>`:                             {module: module, findings: job},
		`[collect link close] "wasm\x00\x11\x10guesthand.lambda" 0 <nil>`: {module: Module{Wasm: []byte("wasm"), ForLambda: true}},
		`[collect close] "" 1 unreadable`:                                 {module: module, findings: job, collectErr: errors.New("unreadable")},
		`[collect link close] "" 1 too large`:                             {module: module, findings: job, linkErr: errors.New("too large")},
		`[collect link close] "" 0 busy`:                                  {module: module, closeErr: errors.New("busy")},
		`[collect link close] "" 0 the module cannot be built: cgo`:       {module: module, findings: fatal},
	} {
		progress := &Progress{}
		wasm, findings, err := Run(t.Context(), b.language(), Request{File: "h", Handler: "src.app.main", SkipStart: true, Progress: progress})
		checktest.Prints(t, "Run()", fmt.Sprintf("%v %q %d %v", b.calls, wasm, len(findings.Jobs), err), want)
		checktest.Prints(t, "the builder's Handler", b.request.Handler, "main")
		checktest.Prints(t, "the step", *progress.step.Load(), "compiling h and what it imports")
	}
}

func TestProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lines []string
		p := StartProgress(func(elapsed time.Duration, step string) { lines = append(lines, fmt.Sprint(elapsed, " ", step)) })
		time.Sleep(4 * time.Second)
		p.Step("compiling")
		time.Sleep(4 * time.Second)
		p.Stop()
		time.Sleep(time.Minute)
		checktest.Prints(t, "the progress lines", lines, []string{"3s ", "6s compiling"})
	})
}

// The command prints the report after Stop, so no progress line may follow.
func TestStopWaitsForALine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shown := false
		p := StartProgress(func(time.Duration, string) {
			time.Sleep(2 * time.Second)
			shown = true
		})
		time.Sleep(4 * time.Second)
		p.Stop()
		checktest.Prints(t, "whether the line is complete after Stop()", shown, true)
	})
}

func TestReplaceFile(t *testing.T) {
	writeFiles(t, "h.wasm", "folder/file")
	checktest.Prints(t, "ReplaceFile()", ReplaceFile("h.wasm", []byte("new")), nil)
	text, err := os.ReadFile("h.wasm")
	checktest.Prints(t, "the file", []any{string(text), err}, "[new <nil>]")
	if info, err := os.Stat("h.wasm"); err != nil || info.Mode().Perm()&0o044 != 0o044 {
		t.Errorf("Stat() = %v, %v; want a file that the host's user can read", info, err)
	}
	for _, name := range []string{"folder", "gone/h.wasm"} {
		if err := ReplaceFile(name, nil); err == nil {
			t.Errorf("ReplaceFile(%s) succeeds, want an error", name)
		}
	}
	left, err := filepath.Glob(".guesthand-*")
	checktest.Prints(t, "the temporary files", []any{left, err}, "[[] <nil>]")
}
