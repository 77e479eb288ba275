// Package python builds a module from a Python handler, the code that the handler imports, and the interpreter.
//
// A build has these parts: searchPath knows where packages are installed, importGraph decides which names to look up, loader
// reads their modules, compiler compiles them, nativeBuilds replaces packages with machine code, projectFiles adds data
// files, dryRun examines the start, and notices collects what the author must be told.
package python

import (
	"context"
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/report"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Language builds handlers in Python.
var Language = build.Language{
	Extensions:  []string{".py"},
	HasIncludes: true,
	New:         func(r build.Request) build.Builder { return &builder{request: r} },
}

// builder implements build.Builder.
type builder struct {
	request   build.Request
	code      *loader // Collect sets it
	forLambda bool    // whether the handler was written for AWS Lambda
	linked    dryRun  // Link sets it
}

// Collect compiles the script and its imports, and adds the project's data files.
func (b *builder) Collect(ctx context.Context) (report.Report, error) {
	n := &notices{log: b.request.Log}
	err := b.collect(ctx, n)
	return n.report, err
}

func (b *builder) collect(ctx context.Context, n *notices) error {
	r := b.request
	compiler, stop, err := newCompiler(ctx, r)
	if err != nil {
		return err
	}
	defer stop()
	dir, script, err := importRoot(r.File)
	if err != nil {
		return err
	}
	if b.code, err = newLoader(dir, r.Root != "", compiler, n); err != nil {
		return err
	}
	code := b.code
	if code.excluded, err = newExclusions(r.Exclude); err != nil {
		return err
	}
	project := &projectFiles{path: code.path, notices: n}
	for _, file := range r.Include {
		if err := project.include(file); err != nil {
			return fmt.Errorf("--include %s: %w", file, err)
		}
	}
	code.graph.pending = project.includedModules()
	if err := code.load(ctx, script, r.Handler, r.Config.Values); err != nil {
		return err
	}
	project.takeUsualFolders(code)
	b.takeDjangoFolders(ctx, project)
	code.modules = project.removeSecrets(code.modules, code.authored)
	code.excluded.apply(project.files)
	code.excluded.warnOfUnused(n)
	code.modules = project.addTo(code.modules)
	n.report.Parts = largestParts(code.modules)
	if err := project.reportLeftOut(code.modules, code.authored); err != nil {
		return err
	}
	b.forLambda = r.Handler != ""
	if !b.forLambda {
		b.forLambda, err = isForLambda(r.File)
	}
	return err
}

// takeDjangoFolders adds the folders of templates and translations that Django's settings name. If the settings cannot run
// here, the build only warns.
func (b *builder) takeDjangoFolders(ctx context.Context, project *projectFiles) {
	if !b.code.mayNameDjangoFolders() {
		return
	}
	b.request.Progress.Step("reading Django's settings")
	var places []string
	wasm, err := guest.Python(slices.Concat(b.code.modules, project.files))
	if err == nil {
		places, err = b.newDryRun(wasm).djangoFolders(ctx, b.request.Config.Values)
	}
	if err != nil {
		b.request.Log.Warn(fmt.Sprintf("Django's settings cannot be read here: %s\n"+
			"if they name other folders than templates and locale, add those with --include", err))
	}
	for _, place := range places {
		project.takeFolder(place)
	}
}

func (b *builder) newDryRun(wasm []byte) dryRun {
	return dryRun{engine: b.request.Engine, module: build.Module{Wasm: wasm}, script: b.code.script, sources: b.code.ownModules()}
}

// Link joins the compiled modules and the interpreter.
func (b *builder) Link(context.Context) (build.Module, error) {
	wasm, err := b.code.link()
	b.linked = b.newDryRun(wasm)
	b.linked.module = build.Module{Wasm: wasm, ForLambda: b.forLambda, NeedsDryRun: b.code.graph.usesCelery() || b.code.mayLackPackages()}
	return b.linked.module, err
}

// Close has nothing to remove, because the compiler ends with Collect.
func (b *builder) Close() error { return nil }

// Diagnose runs the script's top level until the first exception.
func (b *builder) Diagnose(ctx context.Context, cfg engine.Config) (build.Diagnosis, error) {
	found, err := b.linked.run(ctx, cfg, findFailure)
	if err != nil {
		return build.Diagnosis{}, err
	}
	return found.Failure.withoutSecrets(cfg).diagnosis(), nil
}

// DryRun runs the script's top level, and continues after each exception with the next statement.
func (b *builder) DryRun(ctx context.Context, cfg engine.Config) (findings report.Report, err error) {
	b.request.Progress.Step("looking for jobs and obstacles")
	found, err := b.linked.run(ctx, cfg, findEverything)
	if err != nil {
		return findings, err
	}
	if found.start != nil {
		found.start.Memory += found.start.Memory / 4 // a real start also runs the preparations of the packages
	}
	limits := engine.LimitsFor(b.linked.module.Wasm, cfg, found.start)
	if b.linked.module.NeedsDryRun && limits != nil {
		findings.Suggest(report.Handler, limits...)
	}
	found.addTo(&findings, b.code.path.dir, cfg)
	return findings, nil
}
