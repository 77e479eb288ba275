// Package javascript joins a JavaScript or TypeScript handler, the files that it imports and npm packages into one
// script for the runtime.
package javascript

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/cmd/guesthand/internal/script/adapted"
)

// Extensions are the endings of the files that Build accepts.
var Extensions = []string{".js", ".mjs", ".cjs", ".ts", ".mts", ".cts"}

// Options say how to read a handler.
type Options struct {
	Export string // the name of a handler for AWS Lambda among the exports, or ""
	Node   bool   // packages always get their version for Node
	// Declared has the changes to packages, and notes which are made. The default is those that guesthand comes with.
	Declared *adapted.Set
}

// Build returns the script of a handler. Each warning says how the script differs from what Node would run.
func Build(file string, o Options) (s guest.Script, warnings []string, err error) {
	path, err := filepath.Abs(file)
	if err == nil && o.Declared == nil {
		o.Declared, err = adapted.Read(guest.Files, "javascript")
	}
	if err != nil {
		return s, nil, err
	}
	s, warnings, anyMode := bundle(path, o, false)
	if anyMode == nil {
		return s, warnings, nil
	}
	// Code for development often imports what is not installed.
	if s, warnings, err = bundle(path, o, true); err != nil {
		return s, nil, err
	}
	return s, append(warnings, `the module starts only if NODE_ENV is "production" or not set, because the code for `+
		"other values cannot be built: "+anyMode.Error()), nil
}

const nodeEnv = "process.env.NODE_ENV"

func bundle(path string, how Options, onlyProduction bool) (s guest.Script, warnings []string, err error) {
	dir := filepath.Dir(path)
	npm, free, err := newPackages(dir, how)
	if err != nil {
		return s, nil, err
	}
	defer free()
	builtin := &library{handler: path, adapters: &adapters{script: path, export: how.Export, declared: how.Declared}}
	native := &natives{npm: npm}
	o := options(dir, builtin, npm, native)
	if how.Node {
		o.MainFields = nil
	}
	if onlyProduction {
		o.Define[nodeEnv] = `"production"`
		builtin.first = append(builtin.first, "adapter:production.js")
	}
	build, failed := api.Context(o)
	if failed != nil {
		return s, nil, mistakes(dir, failed.Errors)
	}
	defer build.Dispose()
	result := build.Rebuild()
	for npm.reconsider(result) {
		result = build.Rebuild()
	}
	if result, err = native.rebuild(build, result); err != nil {
		return s, nil, err
	}
	code, sourceMap, err := outputs(dir, result)
	var metadata bool
	if err == nil && hasDecorators(code) {
		metadata, err = wantsMetadata(dir, sourceMap)
	}
	if metadata {
		builtin.first = append(builtin.first, "adapter:decorators.js")
	}
	if err == nil && (builtin.useRequire(code, npm.computedRequire()) || metadata) {
		code, sourceMap, err = outputs(dir, build.Rebuild())
	}
	if err != nil {
		return s, nil, err
	}
	warnings = append(npm.warnings(), native.warnings()...)
	if metadata {
		code = withDecoratorHooks(code)
		warnings = append(warnings, metadataWarning)
	}
	if s, err = script(code, sourceMap); err != nil {
		return s, nil, err
	}
	var refused []string
	if s.Sections, refused, err = npm.wasm.Sections(s); err == nil {
		s.Library, err = carriedBy(code, s.Sections != nil)
	}
	return s, append(warnings, refused...), err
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
			npm.wasm.Plugin(), {Name: "npm", Setup: npm.setup}, decoder(loaders, npm)},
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
