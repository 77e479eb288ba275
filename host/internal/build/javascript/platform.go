package javascript

import (
	"encoding/json"
	"path/filepath"
	"slices"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// lambdaNames are the names of exports that count as a handler for AWS Lambda even without the flag --handler.
var lambdaNames = []string{"handler", "lambdaHandler"}

var (
	importOfJob    = lazy.Regexp(`\bimport\b[^;"']*\b(?:Job|SandboxedJob|Processor)\b[^;"']*["']bull(?:mq)?["']`)
	commonJSLambda = lazy.Regexp(`\bexports(?:\.|\s*=\s*\{[^}]*\b|,\s*\{[^}]*\b)(?:handler|lambdaHandler)\b`)
)

// isProcessor reports whether an export that --handler names is really a processor for BullMQ. That is assumed if the name
// is not usual for AWS Lambda, and the file imports one of BullMQ's types for jobs.
func isProcessor(file, export string) bool {
	source, err := bounded.Text.Read(file) // Join reports an unreadable file later
	return err == nil && export != "default" && !slices.Contains(lambdaNames, export) &&
		findCode(importOfJob, source, api.LoaderTS) != nil
}

// isForLambda reports whether a script exports a handler under one of the usual names for AWS Lambda. The script's top level
// may need Lambda's environment variables, so the build must decide from the text, before the script runs.
func isForLambda(file string) (bool, error) {
	source, err := bounded.Text.Read(file)
	if err != nil {
		return false, err
	}
	r := api.Build(api.BuildOptions{EntryPoints: []string{file}, Outdir: filepath.Join(filepath.Dir(file), "unwritten"),
		Bundle: true, Packages: api.PackagesExternal, Format: api.FormatESModule, Metafile: true, LogLevel: api.LogLevelSilent,
		Plugins: []api.Plugin{onlyReexports(source)}})
	if len(r.Errors) > 0 { // for example, the file has an encoding that only Join can read
		return false, nil
	}
	var meta struct {
		Outputs map[string]struct{ Exports []string }
	}
	if err := json.Unmarshal([]byte(r.Metafile), &meta); err != nil {
		return false, err
	}
	for _, output := range meta.Outputs {
		if !slices.Contains(output.Exports, "default") {
			return slices.ContainsFunc(output.Exports, func(name string) bool { return slices.Contains(lambdaNames, name) }), nil
		}
	}
	return findCode(commonJSLambda, source, api.LoaderTS) != nil, nil // to esbuild, a CommonJS file has only a default export
}

var reexport = lazy.Regexp(`\bexport\s*\*\s*from\s*["']([^"']+)`)

// onlyReexports returns a plug-in for esbuild that follows only the export * statements of a source, and leaves all other
// imports out.
func onlyReexports(source []byte) api.Plugin {
	followed := map[string]bool{}
	for _, m := range reexport.FindAllSubmatch(source, -1) {
		followed[string(m[1])] = true
	}
	return api.Plugin{Name: "reexports", Setup: func(bundler api.PluginBuild) {
		bundler.OnResolve(api.OnResolveOptions{Filter: ".*"}, func(a api.OnResolveArgs) (api.OnResolveResult, error) {
			return api.OnResolveResult{External: a.Kind != api.ResolveEntryPoint && !followed[a.Path]}, nil
		})
	}}
}
