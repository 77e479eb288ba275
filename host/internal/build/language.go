package build

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/build/report"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Language describes a source language to the pipeline. Each package below build that has a builder exports one Language.
type Language struct {
	Extensions    []string // the file name extensions of handlers in this language, with the dot
	HasProcessors bool     // whether the builder supports Request.Processor
	HasIncludes   bool     // whether the builder supports Request.Include and Request.Exclude

	// New returns the builder for one request.
	New func(Request) Builder
}

// Builder does the language's part of one build. The pipeline calls Collect, then Link if Collect has succeeded, and then
// Close. It may call Diagnose and DryRun after that, so these two methods cannot rely on the source files.
type Builder interface {
	// Collect reads the handler and everything that the handler imports. The report is valid even together with an error.
	Collect(ctx context.Context) (report.Report, error)
	// Link joins the collected code and the language's runtime into one module.
	Link(ctx context.Context) (Module, error)
	// Close removes the builder's temporary files.
	Close() error

	// Diagnose repeats a start that has failed with cfg, and asks the interpreter what kind of exception ended it. A
	// language without an interpreter returns the zero Diagnosis.
	Diagnose(ctx context.Context, cfg engine.Config) (Diagnosis, error)
	// DryRun starts the module in a mode that continues after errors, and reports the jobs and obstacles that it finds. A
	// language without such a mode returns an empty report.
	DryRun(ctx context.Context, cfg engine.Config) (report.Report, error)
}

// Module is a linked module, with the facts that decide how the pipeline starts it.
type Module struct {
	Wasm []byte
	// ForLambda is true if the handler was written for AWS Lambda, and so expects Lambda's environment variables.
	ForLambda bool
	// NeedsWorker is true if the module can start only as a worker instance. Such a start connects to the application's
	// servers, so a build does not attempt it.
	NeedsWorker bool
	// IsApplication is true if the source is a whole application that starts queue consumers of its own. Its start
	// usually fails until the handler has its settings and servers.
	IsApplication bool
	// OpaqueStart is true if the runtime does not tell the host which environment variables the start reads. Missing
	// settings may then be the reason for any failed start.
	OpaqueStart bool
	// NeedsDryRun is true if only Builder.DryRun can list the module's jobs. Other modules get a dry run only after a
	// failed start.
	NeedsDryRun bool
}

// lambdaSection tells a host to give the module the environment variables of AWS Lambda.
const lambdaSection = "guesthand.lambda"

// marked returns a builder's Wasm with the custom sections that the other fields call for.
func (m Module) marked() []byte {
	if m.ForLambda {
		return wasmsection.Append(m.Wasm, lambdaSection, nil)
	}
	return m.Wasm
}

// Diagnosis holds what an interpreter reports about the exception that ended a start, including the exception's causes.
type Diagnosis struct {
	Mistake      bool   // the source is wrong whatever the settings are: an import, a name or the handler is missing
	Unsupported  bool   // the script has called a function that guesthand refuses
	FileSystem   bool   // a file was missing or could not be written
	InvalidValue bool   // a value could not be parsed or converted
	Hint         string // what the author can do about the exception, or ""
}

// Choose returns the language of the request's file. It returns an *Error if no language has the file's extension, if the
// file does not exist, or if the request has an option that the language lacks.
func Choose(languages []Language, r Request) (Language, error) {
	i := slices.IndexFunc(languages, func(l Language) bool { return slices.Contains(l.Extensions, filepath.Ext(r.File)) })
	if i < 0 {
		return Language{}, &Error{fmt.Errorf("%s is not a .js, .ts or .py file", r.File),
			"for other languages, use their compilers; see docs/languages/others.md"}
	}
	if _, err := os.Stat(r.File); err != nil {
		return Language{}, &Error{Err: err}
	}
	language := languages[i]
	if r.Processor != "" && !language.HasProcessors {
		return Language{}, &Error{Err: errors.New("--processor is only for JavaScript and TypeScript")}
	}
	if len(r.Include) > 0 && !language.HasIncludes {
		return Language{}, &Error{errors.New("--include is only for Python"),
			`import the file, as in import text from "./mail.html"; in Go, use go:embed`}
	}
	if len(r.Exclude) > 0 && !language.HasIncludes {
		return Language{}, &Error{Err: errors.New("--exclude is only for Python; other modules have only what the code imports")}
	}
	return language, nil
}
