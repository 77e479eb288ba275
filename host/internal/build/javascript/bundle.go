package javascript

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

// Options say how Join reads a handler.
type Options struct {
	Export    string // the exported function that is a handler for AWS Lambda, or ""
	Processor string // the exported function that is a processor for BullMQ, or ""
	Node      bool   // whether every package gets its variant for Node
	// Declared holds the changes to npm packages, and records which of them the build makes. If it is nil, Join uses the
	// changes that guesthand comes with.
	Declared *adapted.Set
	// Root is "" for trusted source. Otherwise it is the folder of a private copy, as in build.Request. Join then takes no
	// file outside the folder, runs no tsc, and may change files in the folder.
	Root string
}

// Bundle is a handler joined with everything that the handler imports.
type Bundle struct {
	Script   guest.Script
	Warnings []string // each says how the script differs from what Node would run

	obstacles []report.Obstacle // the same facts as some warnings and errors, for the report of an application
	caught    [][2]string       // see natives.caught
}

// Join bundles the handler in a file. After an error, the script of the bundle may be incomplete or empty, and is fit only for
// a report.
func Join(ctx context.Context, file string, o Options) (b Bundle, err error) {
	path, err := filepath.Abs(file)
	if err == nil && o.Declared == nil {
		o.Declared, err = adapted.Read(guest.Files, "javascript")
	}
	if err == nil && o.Root != "" {
		err = confineTSConfigs(o.Root)
	}
	if err != nil {
		return b, err
	}
	tsc := &compiler{root: o.Root}
	if tsc.handler, err = filepath.EvalSymlinks(path); err != nil {
		return b, err
	}
	defer func() { err = errors.Join(err, tsc.close()) }()
	b, allModesErr := bundle(ctx, path, o, tsc, false)
	if allModesErr != nil { // code for development often imports packages that are not installed
		b, err = bundle(ctx, path, o, tsc, true)
		b.Warnings = append(b.Warnings, `the module starts only if NODE_ENV is "production" or not set, because the code for `+
			"other values cannot be built: "+allModesErr.Error())
	}
	return b, err
}

const nodeEnv = "process.env.NODE_ENV"

// bundle runs esbuild until the plug-ins ask for no further pass. With onlyProduction, esbuild drops the code that depends on
// another value of NODE_ENV.
func bundle(ctx context.Context, path string, how Options, tsc *compiler, onlyProduction bool) (b Bundle, err error) {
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
	npm.wasm.MayEmbed = inside.mayEmbed
	o.Plugins = slices.Concat([]api.Plugin{{Name: "bounds", Setup: inside.setup}, {Name: "missing", Setup: absent.setup}}, o.Plugins,
		[]api.Plugin{decoder(ctx, o.Loader, npm, tsc)})
	if how.Node {
		o.MainFields = nil
	}
	if onlyProduction {
		o.Define[nodeEnv] = `"production"`
		builtin.first = append(builtin.first, "adapter:production.js")
	}
	bundler, failed := api.Context(o)
	if failed != nil {
		return b, joinMessages(dir, failed.Errors)
	}
	defer bundler.Dispose()
	result := bundler.Rebuild()
	for npm.needsRebuild(result) || inside.needsRebuild() || absent.needsRebuild(result) {
		result = bundler.Rebuild()
	}
	incomplete := joinMessages(dir, result.Errors)
	if incomplete != nil {
		if !onlyProduction || !absent.leaveOut(result.Errors) {
			return b, incomplete
		}
		result = bundler.Rebuild()
	}
	code, _, err := outputs(dir, result)
	if err != nil {
		return b, errors.Join(incomplete, err)
	}
	builtin.require = requireSource(code, npm)
	if tsc.failure != nil {
		builtin.first = append(builtin.first, "adapter:decorators.js")
	}
	g, err := readGraph(npm.realDir, result.Metafile)
	if err != nil {
		return b, err
	}
	result = native.rebuild(bundler, result, g, builtin.require != "" || tsc.failure != nil)
	code, sourceMap, err := outputs(dir, result)
	if err != nil {
		return b, err
	}
	b.Warnings = slices.Concat(npm.warnings(), native.warnings(), absent.warnings(), inside.warnings())
	b.obstacles = slices.Concat(absent.obstacles, native.obstacles(), filesBesideScript(g))
	b.caught = slices.SortedFunc(slices.Values(native.caught), func(x, y [2]string) int { return slices.Compare(x[:], y[:]) })
	if tsc.failure != nil {
		code = withDecoratorHooks(code)
		what := noMetadata + ": " + tsc.failure.Error()
		b.Warnings = append(b.Warnings, what+"; "+installCompiler)
		b.obstacles = append(b.obstacles, report.Obstacle{What: what, Remedy: installCompiler})
	}
	if b.Script, err = script(code, sourceMap, npm.hasTestedGetters); err != nil || incomplete != nil {
		return b, errors.Join(incomplete, err)
	}
	var refused []string
	if b.Script.Sections, refused, err = npm.wasm.Sections(b.Script); err == nil {
		b.Script.Library, err = libraryFor(code, b.Script.Sections != nil)
	}
	b.Warnings = slices.Concat(b.Warnings, refused, inside.leftOut)
	return b, err
}

func options(dir string, builtin *library, npm *packages, native *natives) api.BuildOptions {
	loaders := map[string]api.Loader{}
	for _, ext := range []string{".html", ".md", ".csv", ".svg", ".pem", ".sql"} {
		loaders[ext] = api.LoaderText
	}
	return api.BuildOptions{
		EntryPoints: []string{entry}, Bundle: true, Outfile: "handler.js", AbsWorkingDir: dir, LogLevel: api.LogLevelSilent,
		Format: api.FormatESModule, Target: api.ES2024, Charset: api.CharsetUTF8, Loader: loaders,
		Sourcemap: api.SourceMapExternal, SourcesContent: api.SourcesContentExclude, Metafile: true,
		Platform: api.PlatformNode, MainFields: []string{"module", "main"},
		Define: map[string]string{
			nodeEnv: "guesthand$mode.NODE_ENV", "global": "globalThis", "import.meta.url": `"file:///handler.js"`,
			"__dirname": `"/"`, "__filename": `"/handler.js"`,
			"import.meta.dirname": `"/"`, "import.meta.filename": `"/handler.js"`,
		},
		Inject:       []string{"adapter:mode.js"},
		MinifySyntax: true, // drops unreachable code, and with it the imports of that code
		Plugins: []api.Plugin{npm.declarations(), {Name: "guesthand", Setup: builtin.setup}, {Name: "natives", Setup: native.setup},
			npm.wasm.Plugin(), {Name: "npm", Setup: npm.setup}},
	}
}

func outputs(dir string, r api.BuildResult) (code string, sourceMap []byte, err error) {
	if len(r.Errors) > 0 {
		return "", nil, joinMessages(dir, r.Errors)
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

var missingPackage = lazy.Regexp(`^Could not resolve "([^./":][^":]*)"$`)

// joinMessages turns the error messages of esbuild into one error with a line for each, or nil if there are none.
func joinMessages(dir string, messages []api.Message) error {
	var errs []error
	for _, m := range messages {
		text := missingPackage.ReplaceAllString(m.Text, `the package "$1" is not installed: run npm install`)
		l := m.Location
		if l != nil {
			// The wrong encoding is the cause of all other errors.
			form := settingsEncoding(filepath.Join(dir, l.File), l.LineText)
			if form != "" {
				return fmt.Errorf("%s %s; save the file as UTF-8", l.File, form)
			}
			column := utf8.RuneCountInString(l.LineText[:min(l.Column, len(l.LineText))]) // esbuild counts bytes, and editors letters
			text = fmt.Sprintf("%s:%d:%d: %s", l.File, l.Line, column+1, text)
		}
		errs = append(errs, errors.New(text))
	}
	return errors.Join(errs...)
}
