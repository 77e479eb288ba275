// Package golang builds a module from an existing Go program: a worker of River or asynq, a function for AWS Lambda, or a
// handler that uses the SDK. It changes none of the project's files on disk, but gives the go command an overlay with the
// changes: patches for os, River, asynq and packages that do not compile for WebAssembly, and the small package queueing.
package golang

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/scratch"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/report"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

const (
	awsLambda        = "github.com/aws/aws-lambda-go/lambda"
	awsLambdaContext = awsLambda + "context"
	// startFile is the added file whose init function calls main. Go runs init functions in the order of their files' names,
	// and main needs all others to have run, so the name sorts last.
	startFile = "zzzz_guesthand.go"
)

// Language builds handlers from Go programs. A request names any file of the package main.
var Language = build.Language{
	Extensions: []string{".go"},
	New:        func(r build.Request) build.Builder { return &builder{request: r} },
}

// builder implements build.Builder.
type builder struct {
	*overlay
	request   build.Request
	tempDir   string // holds the overlay's files and the linked module; "" before Collect
	report    report.Report
	sdk       string     // the import path of the SDK in this build
	workers   []*library // the job queue libraries whose jobs the program runs
	forLambda bool       // whether the program starts the runtime of AWS Lambda
}

// Collect fills the overlay, so that all packages of the program compile for WebAssembly.
func (b *builder) Collect(ctx context.Context) (report.Report, error) {
	err := b.fillOverlay(ctx)
	return b.report, err
}

func (b *builder) fillOverlay(ctx context.Context) (err error) {
	if b.tempDir, err = scratch.MakeDir("guesthand-build-"); err != nil {
		return err
	}
	if b.overlay, err = newOverlay(ctx, filepath.Dir(b.request.File), b.tempDir, b.request.Root); err != nil {
		return err
	}
	for _, step := range []func(context.Context, []*pkg) error{b.provideSDK, b.addStart, b.applyPatches} {
		packages, err := b.list(ctx, nil, "-deps") // the previous step may have changed the imports
		if err != nil {
			return err
		}
		if err := step(ctx, packages); err != nil {
			return err
		}
	}
	return b.bridgeGaps(ctx)
}

// Link runs go build on the overlay.
func (b *builder) Link(ctx context.Context) (build.Module, error) {
	file := filepath.Join(b.tempDir, "module.wasm")
	if _, err := b.run(ctx, nil, "build", "-buildmode=c-shared", "-ldflags=-s -w", "-o", file); err != nil {
		return build.Module{}, err
	}
	wasm, err := os.ReadFile(file)
	return build.Module{
		Wasm:        wasm,
		ForLambda:   b.forLambda || b.request.Handler != "",
		NeedsWorker: len(b.workers) > 0,
		OpaqueStart: true, // Go reads its whole environment at once
	}, err
}

// Close removes the overlay's files.
func (b *builder) Close() error { return os.RemoveAll(b.tempDir) }

// Diagnose returns the zero Diagnosis, because a compiled program has no interpreter to ask.
func (b *builder) Diagnose(context.Context, engine.Config) (build.Diagnosis, error) {
	return build.Diagnosis{}, nil
}

// DryRun returns an empty report, because Collect has already found the jobs and obstacles in the source.
func (b *builder) DryRun(context.Context, engine.Config) (report.Report, error) {
	return report.Report{}, nil
}

func has(packages []*pkg, path string) bool {
	return slices.ContainsFunc(packages, func(p *pkg) bool { return p.ImportPath == path && p.Dir != "" })
}

// provideSDK makes the SDK available to the program, and lets the package main import the SDK's package lambda in place of
// the one from AWS. If the project does not require the SDK, the overlay gets a copy in the folder where `guesthand sdk`
// would put one.
func (b *builder) provideSDK(_ context.Context, packages []*pkg) error {
	main := packages[len(packages)-1]
	if main.Module.Path == "" {
		return fmt.Errorf("the folder %s is not a package of a Go module; run go mod init", b.dir)
	}
	if main.Name != "main" && main.Error == nil {
		return fmt.Errorf("the folder %s has the package %s; build the package main that starts the worker", b.dir, main.Name)
	}
	b.project = main.Module
	b.sdk = sdkPath
	if !has(packages, sdkPath) {
		b.sdk = b.project.Path + "/" + SDKFolder
		files, err := SDK(b.project.Path)
		if err := errors.Join(err, b.putAll(SDKFolder, files)); err != nil {
			return err
		}
	}
	for _, name := range main.GoFiles {
		file := filepath.Join(main.Dir, name)
		text, err := b.read(file)
		if err := errors.Join(err, b.put(file, b.imports().Replace(text))); err != nil {
			return err
		}
	}
	return nil
}

// imports returns a replacer that changes the import paths of guesthand's packages to the paths that they have in this
// build.
func (b *builder) imports() *strings.Replacer {
	return strings.NewReplacer(`"`+awsLambda+`"`, `"`+b.sdk+`/lambda"`, `"`+sdkPath, `"`+b.sdk, queueingPath, b.queueing())
}

func (b *builder) queueing() string { return b.project.Path + "/" + SDKFolder + "/queueing" }

// putAll adds files to the overlay, in a folder below the project's root.
func (b *builder) putAll(dir string, files map[string]string) error {
	for name, text := range files {
		if err := b.put(filepath.Join(b.project.Dir, dir, name), text); err != nil {
			return err
		}
	}
	return nil
}

// isOwn reports whether a package is the author's code, as opposed to a dependency or the copy of the SDK.
func (b *builder) isOwn(p *pkg) bool {
	return p.Module.Main && !strings.HasPrefix(p.ImportPath+"/", b.sdk+"/")
}

// addStart finds out what kind of program this is, and adds the code that runs the program's main function when the module
// starts. A handler that exports handle needs no such code.
func (b *builder) addStart(_ context.Context, packages []*pkg) error {
	start := filepath.Join(packages[len(packages)-1].Dir, startFile)
	if has(packages, b.sdk+"/lambda") {
		b.forLambda = true
		return b.put(start, b.lambdaStart(packages))
	}
	program, err := b.readProgram(packages)
	if err != nil || program.exportsHandle() {
		return err
	}
	b.workers = program.workers()
	if len(b.workers) == 0 {
		return fmt.Errorf("the program in %s does not start River, asynq or %s, and exports no handle; see docs/languages/go.md", b.dir, awsLambda)
	}
	if err := b.analyze(program, packages); err != nil {
		return err
	}
	files, err := copyOf(guestFiles, "queueing", b.imports())
	if err := errors.Join(err, b.putAll(SDKFolder+"/queueing", files)); err != nil {
		return err
	}
	// Any of the author's packages may open a connection or load a time zone while it is initialized. So each of them
	// imports the packages that make this work, which Go then initializes first.
	first := fmt.Sprintf("_ %q; _ %q; _ %q; _ %q", "time/tzdata", b.queueing(), b.sdk+"/guestnet", b.sdk+"/guestdb")
	if has(packages, "net/http") {
		first += fmt.Sprintf("; _ %q", b.sdk+"/guesthttp")
	}
	for _, p := range packages {
		if b.isOwn(p) && p.Error == nil {
			text := fmt.Sprintf("package %s\nimport (%s)\n", p.Name, first)
			if err := b.put(filepath.Join(p.Dir, patchPrefix+"imports.go"), text); err != nil {
				return err
			}
		}
	}
	return b.put(start, fmt.Sprintf("package main\nimport (_queueing %q; _signal %q)\n"+
		"func init() { _queueing.Start(main, _signal.GuesthandTerminate) }\n", b.queueing(), "os/signal"))
}

// lambdaStart returns the start file for a function for AWS Lambda. The file imports only dependencies that the program has
// already.
func (b *builder) lambdaStart(packages []*pkg) string {
	imports := fmt.Sprintf("_lambda %q\n", b.sdk+"/lambda")
	identify := "nil"
	if has(packages, "net/http") {
		imports += fmt.Sprintf("_ %q\n", b.sdk+"/guesthttp")
	}
	if has(packages, awsLambdaContext) {
		imports += fmt.Sprintf("_context \"context\"\n_aws %q\n", awsLambdaContext)
		identify = "func(ctx _context.Context, id, arn string) _context.Context {\n" +
			"return _aws.NewContext(ctx, &_aws.LambdaContext{AwsRequestID: id, InvokedFunctionArn: arn})\n}"
	}
	return fmt.Sprintf("package main\nimport (\n%s)\nfunc init() { _lambda.Prepare(main, %s) }\n", imports, identify)
}
