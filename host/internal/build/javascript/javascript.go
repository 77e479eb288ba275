// Package javascript builds a module from a JavaScript or TypeScript handler. It uses esbuild to join the handler, the files
// that the handler imports and npm packages into one script for the runtime.
package javascript

import (
	"context"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
	"github.com/guesthand/guesthand/host/internal/build/javascript/analysis"
	"github.com/guesthand/guesthand/host/internal/build/report"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Language builds handlers in JavaScript and TypeScript.
var Language = build.Language{
	Extensions:    []string{".js", ".mjs", ".cjs", ".ts", ".mts", ".cts"},
	HasProcessors: true,
	New:           newBuilder,
}

// builder implements build.Builder.
type builder struct {
	request    build.Request
	options    Options
	script     guest.Script
	hasWorkers bool // whether the script starts Workers of BullMQ
	forLambda  bool // whether the handler was written for AWS Lambda
}

func newBuilder(r build.Request) build.Builder {
	o := Options{Export: r.Handler, Processor: r.Processor, Node: r.Node, Root: r.Root}
	if o.Export != "" && isProcessor(r.File, o.Export) {
		o.Processor = o.Export
		o.Export = ""
	}
	return &builder{request: r, options: o}
}

// Collect bundles the handler. It reports jobs and obstacles only for a project that uses BullMQ. For other scripts, the
// error and the warnings say everything.
func (b *builder) Collect(ctx context.Context) (findings report.Report, err error) {
	if b.options.Declared, err = adapted.Read(guest.Files, "javascript"); err != nil {
		return findings, err
	}
	bundle, err := Join(ctx, b.request.File, b.options)
	b.script = bundle.Script
	if b.options.Processor != "" {
		findings.AddJob(report.Job{Name: b.options.Processor})
	}
	for _, c := range bundle.caught {
		findings.AddLacking(c[0], c[1])
	}
	if b.options.Processor != "" || analysis.UsesBullMQ(bundle.Script) {
		findings.Merge(report.Report{Obstacles: bundle.obstacles})
		var analyzed report.Report
		analyzed, b.hasWorkers = analysis.Analyze(bundle.Script)
		findings.Merge(analyzed)
	} else {
		for _, o := range analysis.AbsentCalls(bundle.Script) {
			bundle.Warnings = append(bundle.Warnings, o.Where+": "+o.What+"; "+o.Remedy)
		}
	}
	if err != nil {
		return findings, err
	}
	for _, text := range bundle.Warnings {
		b.request.Log.Warn(text)
	}
	b.forLambda = b.options.Export != ""
	if b.options.Export == "" && b.options.Processor == "" {
		b.forLambda, err = isForLambda(b.request.File)
	}
	return findings, err
}

// Link appends the script and its bytecode to the runtime.
func (b *builder) Link(ctx context.Context) (build.Module, error) {
	script, err := withBytecode(ctx, b.script, b.request)
	if err != nil {
		return build.Module{}, err
	}
	wasm, err := b.options.Declared.AppendTo(script.Module())
	return build.Module{Wasm: wasm, ForLambda: b.forLambda, IsApplication: b.hasWorkers}, err
}

// Close has nothing to remove, because Join removes its own temporary files.
func (b *builder) Close() error { return nil }

// Diagnose starts a variant of the script that catches the exception of its own top level.
func (b *builder) Diagnose(ctx context.Context, cfg engine.Config) (diagnosis build.Diagnosis, err error) {
	wasm, err := b.options.Declared.AppendTo(selfDiagnosing(b.script).Module())
	if err != nil {
		return diagnosis, err
	}
	_, err = build.Probe(ctx, b.request.Engine, build.Module{Wasm: wasm, ForLambda: b.forLambda}, cfg, &diagnosis)
	return diagnosis, err
}

// DryRun returns an empty report, because Collect has already found the jobs and obstacles in the script's text.
func (b *builder) DryRun(context.Context, engine.Config) (report.Report, error) {
	return report.Report{}, nil
}
