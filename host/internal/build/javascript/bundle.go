// Package javascript joins a JavaScript or TypeScript handler, the files that it imports and npm packages into one
// script for the runtime.
package javascript

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
	"github.com/guesthand/guesthand/host/internal/build/javascript/survey"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

// Extensions are the endings of the files that Build accepts.
var Extensions = []string{".js", ".mjs", ".cjs", ".ts", ".mts", ".cts"}

// Options say how to read a handler.
type Options struct {
	Export    string // the name of a handler for AWS Lambda among the exports, or ""
	Processor string // likewise of a processor for BullMQ
	Node      bool   // packages always get their version for Node
	// Declared has the changes to packages, and notes which are made. The default is those that guesthand comes with.
	Declared *adapted.Set
	// Root is "", or the folder of a script.Root. Build then takes no file outside it, runs no tsc, and changes files in it.
	Root string
}

// Build returns the script of a handler. Each warning says how the script differs from what Node would run.
func Build(ctx context.Context, file string, o Options) (s guest.Script, warnings []string, err error) {
	path, err := filepath.Abs(file)
	if err == nil && o.Declared == nil {
		o.Declared, err = adapted.Read(guest.Files, "javascript")
	}
	if err == nil && o.Root != "" {
		err = confineTSConfigs(o.Root)
	}
	if err != nil {
		return s, nil, err
	}
	tsc := &compiler{root: o.Root}
	if tsc.handler, err = filepath.EvalSymlinks(path); err != nil {
		return s, nil, err
	}
	defer func() { err = errors.Join(err, tsc.close()) }()
	b, anyMode := bundle(ctx, path, o, tsc, false)
	if anyMode != nil { // code for development often imports what is not installed
		b, err = bundle(ctx, path, o, tsc, true)
		b.warnings = append(b.warnings, `the module starts only if NODE_ENV is "production" or not set, because the code for `+
			"other values cannot be built: "+anyMode.Error())
	}
	b.report(report.From(ctx), o.Processor)
	if err != nil {
		return s, nil, err
	}
	return b.script, b.warnings, nil
}

// bundled is the result of a build. After an error, its script is only for the report.
type bundled struct {
	script    guest.Script
	warnings  []string
	obstacles []report.Obstacle
}

// report describes an application on BullMQ. For other scripts, the error and the warnings say all.
func (b bundled) report(r *report.Report, processor string) {
	if processor != "" {
		r.AddJob(report.Job{Name: processor})
	} else if !survey.UsesBullMQ(b.script) {
		return
	}
	for _, o := range b.obstacles {
		r.AddObstacle(o)
	}
	survey.Report(r, b.script)
}

const nodeEnv = "process.env.NODE_ENV"

func bundle(ctx context.Context, path string, how Options, tsc *compiler, onlyProduction bool) (b bundled, err error) {
	dir := filepath.Dir(path)
	npm, free, err := newPackages(dir, how)
	if err != nil {
		return b, err
	}
	defer free()
	builtin := &library{handler: path, adapters: &adapters{script: path, root: how.Root, export: how.Export, processor: how.Processor, declared: how.Declared}}
	native := &natives{npm: npm}
	o := options(dir, builtin, npm, native)
	absent := &missing{dir: npm.realDir}
	inside := newBounds(how.Root, tsc.handler, npm)
	npm.wasm.MayCarry = inside.mayCarry
	o.Plugins = slices.Concat([]api.Plugin{{Name: "bounds", Setup: inside.setup}, {Name: "missing", Setup: absent.setup}}, o.Plugins,
		[]api.Plugin{decoder(ctx, o.Loader, npm, tsc)})
	if how.Node {
		o.MainFields = nil
	}
	if onlyProduction {
		o.Define[nodeEnv] = `"production"`
		builtin.first = append(builtin.first, "adapter:production.js")
	}
	build, failed := api.Context(o)
	if failed != nil {
		return b, mistakes(dir, failed.Errors)
	}
	defer build.Dispose()
	result := build.Rebuild()
	for npm.reconsider(result) || inside.reconsider() {
		result = build.Rebuild()
	}
	incomplete := mistakes(dir, result.Errors)
	if incomplete != nil {
		if !onlyProduction || !absent.leaveOut(result.Errors) {
			return b, incomplete
		}
		result = build.Rebuild()
	}
	code, _, err := outputs(dir, result)
	if err != nil {
		return b, errors.Join(incomplete, err)
	}
	builtin.require = requireSource(code, npm)
	if tsc.failure != nil {
		builtin.first = append(builtin.first, "adapter:decorators.js")
	}
	if result, err = native.rebuild(build, result, builtin.require != "" || tsc.failure != nil); err != nil {
		return b, err
	}
	code, sourceMap, err := outputs(dir, result)
	if err != nil {
		return b, err
	}
	b.warnings = slices.Concat(npm.warnings(), native.warnings(), absent.warnings(), inside.warnings())
	b.obstacles = slices.Concat(absent.obstacles, native.obstacles())
	if tsc.failure != nil {
		code = withDecoratorHooks(code)
		what := noMetadata + ": " + tsc.failure.Error()
		b.warnings = append(b.warnings, what+"; "+installCompiler)
		b.obstacles = append(b.obstacles, report.Obstacle{What: what, Remedy: installCompiler})
	}
	if b.script, err = script(code, sourceMap); err != nil || incomplete != nil {
		return b, errors.Join(incomplete, err)
	}
	var refused []string
	if b.script.Sections, refused, err = npm.wasm.Sections(b.script); err == nil {
		b.script.Library, err = carriedBy(code, b.script.Sections != nil)
	}
	b.warnings = slices.Concat(b.warnings, refused, inside.leftOut)
	return b, err
}

func options(dir string, builtin *library, npm *packages, native *natives) api.BuildOptions {
	loaders := map[string]api.Loader{}
	for _, ext := range []string{".html", ".md", ".csv", ".svg", ".pem", ".sql"} {
		loaders[ext] = api.LoaderText
	}
	return api.BuildOptions{
		EntryPoints: []string{entry}, Bundle: true, Outfile: "handler.js", AbsWorkingDir: dir, LogLevel: api.LogLevelSilent,
		Format: api.FormatESModule, Target: api.ES2023, Charset: api.CharsetUTF8, Loader: loaders,
		Sourcemap: api.SourceMapExternal, SourcesContent: api.SourcesContentExclude, Metafile: true,
		Platform: api.PlatformNode, MainFields: []string{"module", "main"},
		Define: map[string]string{
			nodeEnv: "guesthand$mode.NODE_ENV", "global": "globalThis", "import.meta.url": `"file:///handler.js"`,
			"__dirname": `"/"`, "__filename": `"/handler.js"`,
			"import.meta.dirname": `"/"`, "import.meta.filename": `"/handler.js"`,
		},
		Inject:       []string{"adapter:mode.js"},
		MinifySyntax: true, // drops code that cannot run
		Plugins: []api.Plugin{npm.declarations(), {Name: "guesthand", Setup: builtin.setup}, {Name: "natives", Setup: native.setup},
			npm.wasm.Plugin(), {Name: "npm", Setup: npm.setup}},
	}
}

func outputs(dir string, r api.BuildResult) (code string, sourceMap []byte, err error) {
	if len(r.Errors) > 0 {
		return "", nil, mistakes(dir, r.Errors)
	}
	for _, f := range r.OutputFiles {
		if strings.HasSuffix(f.Path, ".map") {
			sourceMap = f.Contents
		} else {
			code = string(f.Contents)
		}
	}
	return code, sourceMap, nil
}

var missingPackage = regexp.MustCompile(`^Could not resolve "([^./":][^":]*)"$`)

func mistakes(dir string, messages []api.Message) error {
	var errs []error
	for _, m := range messages {
		text := missingPackage.ReplaceAllString(m.Text, `the package "$1" is not installed: run npm install`)
		if l := m.Location; l != nil {
			if form := formOfSettings(filepath.Join(dir, l.File), l.LineText); form != "" { // the other errors follow from it
				return fmt.Errorf("%s %s; save the file as UTF-8", l.File, form)
			}
			text = fmt.Sprintf("%s:%d:%d: %s", l.File, l.Line, l.Column+1, text)
		}
		errs = append(errs, errors.New(text))
	}
	return errors.Join(errs...)
}
