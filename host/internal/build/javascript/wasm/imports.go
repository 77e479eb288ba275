package wasm

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// asInstance is appended to the path of a .wasm file in an import statement that wants the module's exports and not the
// module itself.
const asInstance = "?instance"

var (
	importsExports = lazy.Regexp(`\b((?:import|export)\s*(?:\*(?:\s*as\s+[\w$]+)?|\{[^{}]*\})\s*from\s*["'][^"'\n]+\.wasm)(["'])`)
	takesDefault   = lazy.Regexp(`[{,]\s*default\b`)
	requireResolve = lazy.Regexp(`(?:[\w$.]*createRequire\(import\.meta\.url\)|[\w$]*require[\w$]*)\.resolve\(\s*["']([^"'\n]+\.wasm)["']\s*\)`)
	metaResolve    = lazy.Regexp(`import\.meta\.resolve\(\s*["']([^"'\n]+\.wasm)["']\s*\)`)
)

// Prepare rewrites the ways in which a source refers to .wasm files, so that they work in a bundle. isCode reports whether
// an offset in a source is outside comments and strings.
func Prepare(source []byte, isCode func(source []byte, at int) bool) []byte {
	if !bytes.Contains(source, []byte(".wasm")) {
		return source
	}
	replace := func(pattern *lazy.Pattern, with string) {
		var out []byte
		done := 0
		for _, at := range pattern.FindAllSubmatchIndex(source, -1) {
			if !takesDefault.Match(source[at[0]:at[1]]) && isCode(source, at[0]) {
				out = pattern.Expand(append(out, source[done:at[0]]...), []byte(with), source, at)
				done = at[1]
			}
		}
		source = append(out, source[done:]...)
	}
	replace(importsExports, "${1}"+asInstance+"${2}")
	replace(requireResolve, `"/${1}"`)
	replace(metaResolve, `"file:///${1}"`)
	return source
}

// Plugin returns the plug-in for esbuild that lets a script import .wasm files.
func (f *Finder) Plugin() api.Plugin {
	return api.Plugin{Name: "wasm", Setup: func(build api.PluginBuild) {
		build.OnLoad(api.OnLoadOptions{Filter: `\.wasm$`, Namespace: "file"}, f.load)
		build.OnLoad(api.OnLoadOptions{Filter: `query_\w+_bg[.\w]*\.wasm-base64\.[cm]?js$`, Namespace: "file"}, f.loadPrisma)
	}}
}

// stub returns a few bytes in base64 that stand for a module when they are passed to WebAssembly.Module. A stub keeps the
// module's real bytes out of the script. It works only for code that does nothing else with the bytes.
func (f *Finder) stub(wasm []byte) string {
	stub := []byte(rewrite.Header + digestOf(wasm))
	f.stubs.Store(digestOf(stub), wasm)
	return base64.StdEncoding.EncodeToString(stub)
}

// load returns the JavaScript for an imported .wasm file. A default import gets the WebAssembly.Module, as in Cloudflare
// Workers. Other imports get the exports of an instance, as in Node and webpack.
func (f *Finder) load(a api.OnLoadArgs) (api.OnLoadResult, error) {
	if a.With["type"] == "bytes" {
		return api.OnLoadResult{}, nil
	}
	wasm, err := bounded.Module.Read(a.Path)
	if err != nil {
		return api.OnLoadResult{}, err
	}
	module := fmt.Sprintf("new WebAssembly.Module(Uint8Array.from(atob(%q), (c) => c.charCodeAt(0)))", f.stub(wasm))
	source := "export default " + module
	if a.Suffix == asInstance {
		if source, err = instanceSource(wasm, module); err != nil {
			return api.OnLoadResult{}, fmt.Errorf("%s: %w", filepath.Base(a.Path), err)
		}
	}
	return api.OnLoadResult{Contents: &source, Loader: api.LoaderJS, ResolveDir: filepath.Dir(a.Path)}, nil
}

func instanceSource(wasm []byte, module string) (string, error) {
	outline, err := rewrite.ReadOutline(wasm)
	if err != nil {
		return "", err
	}
	var b, imports strings.Builder
	seen := map[string]bool{}
	for i, im := range outline.Imports {
		if !seen[im.Module] {
			seen[im.Module] = true
			fmt.Fprintf(&b, "import * as from%d from %q;\n", i, im.Module)
			fmt.Fprintf(&imports, "%q: from%d, ", im.Module, i)
		}
	}
	fmt.Fprintf(&b, "const all = new WebAssembly.Instance(%s, { %s }).exports;\n", module, &imports)
	for i, e := range outline.Exports {
		fmt.Fprintf(&b, "const export%d = all[%q]; export { export%[1]d as %[2]q };\n", i, e.Name)
	}
	return b.String(), nil
}

// loadPrisma replaces the query compiler in Prisma's generated file with a stub. The module has 4.5 MB as base64, and the
// memory image would contain it three times.
func (f *Finder) loadPrisma(a api.OnLoadArgs) (api.OnLoadResult, error) {
	file, err := bounded.Text.Read(a.Path)
	at := bytes.Index(file, []byte(base64Header))
	if err != nil || at < 0 {
		return api.OnLoadResult{}, err
	}
	before := string(file[:at])
	text := string(file[at:])
	source := before + f.stub(fromBase64(text)) + strings.TrimLeft(text[len(digits(text)):], "=")
	return api.OnLoadResult{Contents: &source, Loader: api.LoaderJS}, nil
}
