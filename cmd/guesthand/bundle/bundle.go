// Package bundle joins a JavaScript or TypeScript handler, the files that it imports and npm packages into one
// script for the runtime.
package bundle

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/abi/guest"
)

// Extensions are the endings of the files that Script accepts.
var Extensions = []string{".js", ".mjs", ".cjs", ".ts", ".mts", ".cts"}

// Script returns the script of a handler. It removes types without checking them. An error has a line for each
// mistake, with its place. A package gets its version for Node unless that cannot work. With node it always does.
func Script(file string, node bool) (guest.Script, error) { return LambdaScript(file, "", node) }

// LambdaScript is Script for a handler that was written for AWS Lambda and has this name among the exports.
func LambdaScript(file, export string, node bool) (guest.Script, error) {
	path, err := filepath.Abs(file)
	if err != nil {
		return guest.Script{}, err
	}
	dir := filepath.Dir(path)
	npm, free, err := newPackages(dir, node)
	if err != nil {
		return guest.Script{}, err
	}
	defer free()
	builtin := &library{handler: path, adapters: newAdapters(path, export)}
	o := options(dir, builtin, npm)
	if node {
		o.MainFields = nil
	}
	build, failed := api.Context(o)
	if failed != nil {
		return guest.Script{}, mistakes(failed.Errors)
	}
	defer build.Dispose()
	result := build.Rebuild()
	for npm.reconsider(result.Errors) {
		result = build.Rebuild()
	}
	code, sourceMap, err := outputs(result)
	if err == nil && builtin.adapters.use(code) {
		code, sourceMap, err = outputs(build.Rebuild())
	}
	if err == nil && builtin.useRequire(code, npm.computedRequire()) {
		code, sourceMap, err = outputs(build.Rebuild())
	}
	if err != nil {
		return guest.Script{}, err
	}
	s, err := script(code, sourceMap)
	if err == nil {
		s.Library, err = carriedBy(code)
	}
	return s, err
}

func options(dir string, builtin *library, npm *packages) api.BuildOptions {
	loaders := map[string]api.Loader{}
	for _, ext := range []string{".html", ".md", ".csv", ".svg", ".pem", ".sql"} {
		loaders[ext] = api.LoaderText
	}
	return api.BuildOptions{
		EntryPoints: []string{entry}, Bundle: true, Outfile: "handler.js", AbsWorkingDir: dir, LogLevel: api.LogLevelSilent,
		Format: api.FormatESModule, Target: api.ES2023, Charset: api.CharsetUTF8, Loader: loaders,
		Sourcemap: api.SourceMapExternal, SourcesContent: api.SourcesContentExclude,
		Platform: api.PlatformNode, MainFields: []string{"module", "main"},
		Define: map[string]string{
			"process.env.NODE_ENV": `"production"`, "global": "globalThis", "import.meta.url": `"file:///handler.js"`,
			"__dirname": `"/"`, "__filename": `"/handler.js"`,
			"import.meta.dirname": `"/"`, "import.meta.filename": `"/handler.js"`,
		},
		MinifySyntax: true, // drops code for development
		Plugins:      []api.Plugin{{Name: "guesthand", Setup: builtin.setup}, {Name: "npm", Setup: npm.setup}, decoder(loaders)},
	}
}

func outputs(r api.BuildResult) (code string, sourceMap []byte, err error) {
	if len(r.Errors) > 0 {
		return "", nil, mistakes(r.Errors)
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

func mistakes(messages []api.Message) error {
	var errs []error
	for _, m := range messages {
		text := missingPackage.ReplaceAllString(m.Text, `the package "$1" is not installed: run npm install`)
		if l := m.Location; l != nil {
			text = fmt.Sprintf("%s:%d:%d: %s", l.File, l.Line, l.Column+1, text)
		}
		errs = append(errs, errors.New(text))
	}
	return errors.Join(errs...)
}
