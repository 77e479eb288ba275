package javascript

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/bounded"
)

// graph holds the imports of one pass of esbuild, from its metafile. The names of files are relative to dir.
type graph struct {
	Inputs map[string]struct {
		Imports []edge
		Format  string
	}
	dir string
}

// edge is one import of a file.
type edge struct {
	Path     string // the imported file
	Original string // the path as the import statement has it
	Kind     string
	External bool // whether the import is left out of the bundle, or Path is a wildcard pattern
}

// written returns the import's path as the source has it.
func (e edge) written() string { return cmp.Or(e.Original, e.Path) }

func readGraph(dir, metafile string) (*graph, error) {
	g := &graph{dir: dir}
	return g, json.Unmarshal([]byte(metafile), g)
}

func (g *graph) path(file string) string { return filepath.Join(g.dir, file) }

// packageOf returns the folder of the package that contains a file of the graph. It returns "" for the author's files and
// for guesthand's own.
func (g *graph) packageOf(file string) string {
	if isBuiltin(file) {
		return ""
	}
	return packageOf(g.path(file))
}

func isBuiltin(file string) bool { return strings.HasPrefix(file, "guesthand:") }

// unguarded returns the files that lead to one of the targets and whose failure would stop the script's start, because the
// entry reaches them through imports that nothing can catch.
func (g *graph) unguarded(targets []string) map[string]bool {
	importers := map[string][]string{}
	for file, input := range g.Inputs {
		for _, e := range input.Imports {
			importers[e.Path] = append(importers[e.Path], file)
		}
	}
	leads := reachable(targets, func(file string) []string { return importers[file] })
	return reachable([]string{entry}, func(file string) (next []string) {
		for _, e := range g.Inputs[file].Imports {
			if leads[e.Path] && !g.mayCatch(file, e) {
				next = append(next, e.Path)
			}
		}
		return next
	})
}

func reachable(from []string, next func(string) []string) map[string]bool {
	seen := map[string]bool{}
	for todo := slices.Clone(from); len(todo) > 0; todo = todo[1:] {
		if !seen[todo[0]] {
			seen[todo[0]] = true
			todo = append(todo, next(todo[0])...)
		}
	}
	return seen
}

// mayCatch reports whether code may catch the error of a failed import, and continue without the import. That includes a
// function that imports a package, because the function may be called inside try.
func (g *graph) mayCatch(file string, e edge) bool {
	if e.Kind == "import-statement" {
		return false
	}
	return g.inTry(file, e) || (g.packageOf(e.Path) != "" && !g.atTopLevel(file, e))
}

// source returns a file's text as the bundle has it, and the loader for the file. The text is empty for a file that is not
// on the disk.
func (g *graph) source(file string) ([]byte, api.Loader) {
	loader := api.LoaderJSX
	if strings.HasSuffix(file, "ts") {
		loader = api.LoaderTS
	} else if strings.HasSuffix(file, ".tsx") {
		loader = api.LoaderTSX
	}
	source, err := bounded.Text.Read(g.path(file))
	if err != nil {
		return nil, loader
	}
	return withFixedAddons(withPlainRequire(source, loader)), loader
}

func hasMessage(messages []api.Message, start string) bool {
	return slices.ContainsFunc(messages, func(m api.Message) bool { return strings.HasPrefix(m.Text, start) })
}

// inTry reports whether an import is inside try or is followed by .catch. It bundles the file alone, without a folder, so
// that every import is missing. esbuild then reports all imports except the guarded ones.
func (g *graph) inTry(file string, e edge) bool {
	source, loader := g.source(file)
	r := api.Build(api.BuildOptions{Stdin: &api.StdinOptions{Contents: string(source), Loader: loader},
		Bundle: true, Format: api.FormatESModule, LogLevel: api.LogLevelSilent})
	return !hasMessage(r.Errors, fmt.Sprintf("Could not resolve %q", e.Original))
}

// atTopLevel reports whether a file makes an import at its top level, outside all functions. It replaces the import with an
// await expression, and checks whether esbuild complains about a top-level await.
func (g *graph) atTopLevel(file string, e edge) bool {
	source, loader := g.source(file)
	source = bytes.ReplaceAll(source, []byte("for await"), []byte("for"))
	source = regexp.MustCompile(`\bawait\b`).ReplaceAll(source, []byte("void"))
	source = regexp.MustCompile(`\bimport(\s+[\w$]+\s*=)`).ReplaceAll(source, []byte("const$1")) // TypeScript's import x = require()
	call := regexp.MustCompile(`\b(require|import)\s*\(\s*.` + regexp.QuoteMeta(e.Original) + `.\s*\)`)
	return slices.ContainsFunc(call.FindAllIndex(source, -1), func(at []int) bool {
		probe := slices.Concat(source[:at[0]], []byte("f(await 0)"), source[at[1]:])
		return hasMessage(api.Transform(string(probe), api.TransformOptions{Loader: loader, Target: api.ES2020}).Errors, "Top-level await")
	})
}
