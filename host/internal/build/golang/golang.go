// Package golang builds a module from an existing Go program: a worker of River or asynq, a function for Lambda, or a handler
// on the SDK. It changes none of the project's files.
package golang

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/build/golang/queueing"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

const (
	awsLambda        = "github.com/aws/aws-lambda-go/lambda"
	awsLambdaContext = awsLambda + "context"
	// Go runs init functions in the order of their files' names, and main needs them all.
	startFile = "zzzz_guesthand.go"
)

type builder struct {
	*overlay
	report  *report.Report
	sdk     string     // its import path
	workers []*library // whose jobs the program runs
}

// Build returns the module for the package of a file. It adds its findings to the context's report.
func Build(ctx context.Context, file string) ([]byte, error) { return BuildWithin(ctx, file, "") }

// BuildWithin is Build for a file in the folder of a script.Root, or "". It takes no source outside that folder, except Go's own.
func BuildWithin(ctx context.Context, file, root string) (_ []byte, err error) {
	temp, err := os.MkdirTemp("", "guesthand-build-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(temp)) }()
	b := &builder{report: report.From(ctx)}
	if b.overlay, err = newOverlay(ctx, filepath.Dir(file), temp, root); err != nil {
		return nil, err
	}
	for _, step := range []func(context.Context, []*pkg) error{b.provideSDK, b.addStart, b.applyPatches} {
		packages, err := b.list(ctx, nil, "-deps") // each step changes the imports
		if err != nil {
			return nil, err
		}
		if err := step(ctx, packages); err != nil {
			return nil, err
		}
	}
	if err := b.bridgeGaps(ctx); err != nil {
		return nil, err
	}
	module := filepath.Join(temp, "module.wasm")
	if _, err := b.run(ctx, nil, "build", "-buildmode=c-shared", "-ldflags=-s -w", "-o", module); err != nil {
		return nil, err
	}
	return os.ReadFile(module)
}

// IsWorker reports whether a module from Build starts only as a worker instance.
func IsWorker(wasm []byte) bool { return bytes.Contains(wasm, []byte(queueing.NeedsWorker)) }

func has(packages []*pkg, path string) bool {
	return slices.ContainsFunc(packages, func(p *pkg) bool { return p.ImportPath == path && p.Dir != "" })
}

// provideSDK lets the package main import the SDK, and its lambda in place of AWS's. If the project does not require the SDK,
// it gets a copy where `guesthand sdk` puts one.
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

// imports gives our packages the paths that they have in this build.
func (b *builder) imports() *strings.Replacer {
	return strings.NewReplacer(`"`+awsLambda+`"`, `"`+b.sdk+`/lambda"`, `"`+sdkPath, `"`+b.sdk, queueingPath, b.queueing())
}

func (b *builder) queueing() string { return b.project.Path + "/" + SDKFolder + "/queueing" }

// putAll adds files to a folder of the project.
func (b *builder) putAll(dir string, files map[string]string) error {
	for name, text := range files {
		if err := b.put(filepath.Join(b.project.Dir, dir, name), text); err != nil {
			return err
		}
	}
	return nil
}

// isOwn reports whether a package is the author's.
func (b *builder) isOwn(p *pkg) bool {
	return p.Module.Main && !strings.HasPrefix(p.ImportPath+"/", b.sdk+"/")
}

// addStart finds out what kind of program it is, and lets its main run at the module's start.
func (b *builder) addStart(_ context.Context, packages []*pkg) error {
	start := filepath.Join(packages[len(packages)-1].Dir, startFile)
	if has(packages, b.sdk+"/lambda") {
		return b.put(start, b.lambdaStart(packages))
	}
	program, err := b.readProgram(packages)
	if err != nil || program.exportsHandle() {
		return err
	}
	if b.workers = program.workers(); len(b.workers) == 0 {
		return fmt.Errorf("the program in %s does not start River, asynq or %s, and exports no handle; see docs/go.md", b.dir, awsLambda)
	}
	if err := b.survey(program, packages); err != nil {
		return err
	}
	files, err := copyOf(guestFiles, "queueing", b.imports())
	if err := errors.Join(err, b.putAll(SDKFolder+"/queueing", files)); err != nil {
		return err
	}
	// Any of the author's packages may connect or load a time zone while it is initialized.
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

// lambdaStart imports only what the program has already.
func (b *builder) lambdaStart(packages []*pkg) string {
	imports, identify := fmt.Sprintf("_lambda %q\n", b.sdk+"/lambda"), "nil"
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
