// Package build turns a handler's source into a module. Every language takes the same four steps:
//
//  1. Collect: the language's Builder reads the handler and everything that the handler imports.
//  2. Link: the Builder joins that code and the language's runtime into one module.
//  3. Start: the pipeline starts the module once, so that errors show up before a host gets it (start.go).
//  4. Report: the pipeline returns the jobs, the obstacles and the configuration that the steps have found.
//
// The builders are in the packages javascript, python and golang below this one. This package knows none of them by name.
// A failed start is judged by the engine's typed cause and the interpreter's diagnosis, not by the text of its error. A builder keeps
// packages away from other files. A guess at source text may change a handler's speed, never its meaning.
package build

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/startfail"
	"github.com/guesthand/guesthand/host/internal/build/report"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Request describes one build.
type Request struct {
	File      string   // the source file with the handler
	Handler   string   // the function that AWS Lambda calls, as FUNCTION or FILE.FUNCTION; "" to look for the usual names
	Processor string   // the exported function that is a processor for BullMQ, or ""
	Node      bool     // whether every npm package gets the variant that Node would load
	Include   []string // further files and folders to put into the module
	Exclude   []string // patterns for the files and folders to leave out of the module
	// Root is "" for trusted source. Otherwise the build reads no file outside this folder, and runs none of the project's
	// code outside the sandbox. A Builder gets the path of a private copy here, and may change the files in that copy.
	Root string

	Config     engine.Config // the settings with which a host would start the module
	ConfigHint string        // the hint for a failed start if Config may be incomplete, or ""
	SkipStart  bool          // whether to leave out the start

	Engine   *engine.Engine
	Log      *slog.Logger // receives the warnings
	Progress *Progress    // may be nil
}

// Error is a failed build together with advice for the author.
type Error struct {
	Err  error
	Hint string // what the author can do about Err, or ""
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// Run builds a module in a language from Choose. The report is valid even together with an error.
func Run(ctx context.Context, language Language, r Request) ([]byte, report.Report, error) {
	r.Progress.Step("compiling " + r.File + " and what it imports")
	r.Handler = r.Handler[strings.LastIndexByte(r.Handler, '.')+1:]
	assemble := collectAndLink
	if r.Root != "" {
		assemble = collectAndLinkCopy
	}
	built, err := assemble(ctx, language, r)
	if err = cmp.Or(err, built.findings.Err()); err != nil {
		return nil, built.findings, err
	}
	return startAndReport(ctx, newTrial(r, built), built.findings)
}

// linked is the result of the first two steps. After an error, only its findings are valid.
type linked struct {
	builder  Builder
	module   Module
	findings report.Report
}

func collectAndLink(ctx context.Context, language Language, r Request) (l linked, err error) {
	l.builder = language.New(r)
	defer func() { err = errors.Join(err, l.builder.Close()) }()
	if l.findings, err = l.builder.Collect(ctx); err != nil {
		return l, err
	}
	if l.module, err = l.builder.Link(ctx); err != nil {
		return l, err
	}
	l.module.Wasm = l.module.marked()
	return l, nil
}

// maxLeftOut is the largest number of files that the warning about an incomplete copy names.
const maxLeftOut = 10

// collectAndLinkCopy is collectAndLink for untrusted source. The builder works on a private copy of the folder r.Root.
func collectAndLinkCopy(ctx context.Context, language Language, r Request) (l linked, err error) {
	root, err := copyRoot(ctx, r.Root)
	if err != nil {
		return l, fmt.Errorf("--root %s: %w", r.Root, err)
	}
	defer func() { err = errors.Join(err, root.remove()) }()
	n := len(root.leftOut)
	if n > 0 {
		r.Log.Warn(fmt.Sprintf("--root leaves out special files, and links that lead to nothing inside it (%d): %s",
			n, strings.Join(root.leftOut[:min(n, maxLeftOut)], ", ")))
	}
	inCopy := r
	inCopy.Root = root.dir
	inCopy.Include = make([]string, len(r.Include))
	for i, path := range r.Include {
		if inCopy.Include[i], err = root.locateNamed(path); err != nil {
			return l, fmt.Errorf("--include: %w", err)
		}
	}
	if inCopy.File, err = root.locateNamed(r.File); err != nil {
		return l, err
	}
	if l, err = collectAndLink(ctx, language, inCopy); err != nil {
		return l, errors.New(root.withOriginalPaths(err.Error()))
	}
	return l, nil
}

// startAndReport takes the last two steps. It adds what the start and the dry run show to the builder's findings.
func startAndReport(ctx context.Context, t *trial, findings report.Report) ([]byte, report.Report, error) {
	outcome, err := t.run(ctx)
	findings.SetLimits(engine.LimitsFor(t.module.Wasm, t.Config, outcome.measured))
	for _, o := range outcome.obstacles {
		findings.AddObstacle(o)
	}
	failedWithinLimits := err != nil && engine.CauseOf(err) == startfail.Other
	if t.canStart() && (t.module.NeedsDryRun || failedWithinLimits) {
		more, dryRunErr := t.builder.DryRun(ctx, withDatabase(t.Config))
		if err == nil && outcome.measured != nil && AtLimit(dryRunErr) {
			err = t.fail(dryRunErr, "")
		} else if dryRunErr != nil && ctx.Err() == nil {
			t.Log.Warn("the list of jobs and obstacles is not complete: " + dryRunErr.Error())
		}
		findings.Merge(more)
	}
	findings.AddDeclared(t.program)
	if err = cmp.Or(err, findings.Err()); err != nil {
		return nil, findings, err
	}
	if t.module.ForLambda {
		findings.SuggestLambda(t.Config.Job)
	}
	wasm, err := findings.Lacking().AppendTo(t.module.Wasm)
	return wasm, findings, err
}
