package javascript

import (
	"encoding/json"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/bounded"
)

// lambdaNames are the exports that are a handler for Lambda without a flag.
var lambdaNames = []string{"handler", "lambdaHandler"}

var (
	importOfJob    = regexp.MustCompile(`\bimport\b[^;"']*\b(?:Job|SandboxedJob|Processor)\b[^;"']*["']bull(?:mq)?["']`)
	commonJSLambda = regexp.MustCompile(`\bexports(?:\.|\s*=\s*\{[^}]*\b|,\s*\{[^}]*\b)(?:handler|lambdaHandler)\b`)
)

// IsProcessor reports whether an export is for BullMQ, although --handler names it: its name is not usual for Lambda, and its
// file imports BullMQ's type for a job.
func IsProcessor(file, export string) bool {
	source, err := bounded.Text.Read(file) // the build reports an error
	return err == nil && export != "default" && !slices.Contains(lambdaNames, export) &&
		findCode(importOfJob, source, api.LoaderTS) != nil
}

// IsForLambda reports whether a script exports a handler under one of Lambda's usual names. Its top level needs Lambda's
// variables, so the answer cannot wait until that has run.
func IsForLambda(file string) (bool, error) {
	source, err := bounded.Text.Read(file)
	if err != nil {
		return false, err
	}
	r := api.Build(api.BuildOptions{EntryPoints: []string{file}, Outdir: filepath.Join(filepath.Dir(file), "unwritten"),
		Bundle: true, Packages: api.PackagesExternal, Format: api.FormatESModule, Metafile: true, LogLevel: api.LogLevelSilent,
		Plugins: []api.Plugin{onlyReexports(source)}})
	if len(r.Errors) > 0 { // such as an encoding that only the real build reads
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
	return findCode(commonJSLambda, source, api.LoaderTS) != nil, nil // CommonJS has only a default export
}

var reexport = regexp.MustCompile(`\bexport\s*\*\s*from\s*["']([^"']+)`)

// onlyReexports is a plug-in for esbuild that follows no imports, except a script's export *.
func onlyReexports(source []byte) api.Plugin {
	followed := map[string]bool{}
	for _, m := range reexport.FindAllSubmatch(source, -1) {
		followed[string(m[1])] = true
	}
	return api.Plugin{Name: "reexports", Setup: func(build api.PluginBuild) {
		build.OnResolve(api.OnResolveOptions{Filter: ".*"}, func(a api.OnResolveArgs) (api.OnResolveResult, error) {
			return api.OnResolveResult{External: a.Kind != api.ResolveEntryPoint && !followed[a.Path]}, nil
		})
	}}
}
