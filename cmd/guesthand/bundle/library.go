package bundle

import (
	"embed"
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/evanw/esbuild/pkg/api"
)

// built has what build.sh makes in web/: parts of the web's API as globals/NAME.js, and Node's modules as
// node/NAME.js.
//
//go:embed all:lib
var built embed.FS

// entry is the module that imports everything else: the globals that the script uses, then the handler.
const entry = "guesthand:entry"

// computedRequire is the module that defines a global require.
const computedRequire = "guesthand:require"

// library is a plug-in for esbuild. It provides the modules in built.
type library struct {
	adapters *adapters

	handler string   // the script's path
	globals []string // names of built/globals
	require string   // the source of the module computedRequire, if the script needs it
}

// globals are words in a script that need a file of built/globals. All others of the web's API are part of the
// runtime.
var globals = []struct {
	file  string
	words *regexp.Regexp
}{
	{"url", regexp.MustCompile(`\bURL(SearchParams)?\b`)},
	{"buffer", regexp.MustCompile(`\bBuffer\b`)},
	{"process", regexp.MustCompile(`\bprocess\b`)},
	{"blob", regexp.MustCompile(`\b(Blob|File|FormData)\b|\.(blob|formData)\(\)`)},
	{"streams", regexp.MustCompile(`\b(Readable|Writable|Transform)Stream\b|\.body\??\.(getReader|pipeT)|for await .*\.body\)`)},
	{"intl", regexp.MustCompile(`\bIntl\b|\btoLocale(Date|Time)?String\b`)},
	{"collator", regexp.MustCompile(`\blocaleCompare\b`)},
	{"signatures", regexp.MustCompile(`\b(RSASSA-PKCS1-v1_5|ECDSA)\b`)},
	{"regexp", regexp.MustCompile(`\bRegExp\.\$\d`)},
}

// licences is where esbuild begins to list the licences of packages.
const licences = "/*! Bundled license information:"

// unresolved is how esbuild writes a require that it has not bundled.
const unresolved = "__require("

// useRequire adds the module computedRequire with the given source if the script needs one, and reports whether it did.
func (l *library) useRequire(code, source string) bool {
	if strings.Contains(code, unresolved) {
		l.require = source
	}
	return l.require != ""
}

// use adds the globals that a script uses. It reports whether there are any.
func (l *library) use(code string) bool {
	code, _, _ = strings.Cut(code, licences)
	for _, g := range globals {
		if g.words.MatchString(code) {
			l.globals = append(l.globals, g.file)
		}
	}
	return l.globals != nil
}

func (l *library) setup(build api.PluginBuild) {
	l.adapters.setup(build)
	build.OnResolve(api.OnResolveOptions{Filter: `^guesthand:`}, func(a api.OnResolveArgs) (api.OnResolveResult, error) {
		return api.OnResolveResult{Namespace: "guesthand", Path: strings.TrimPrefix(a.Path, "guesthand:")}, nil
	})
	build.OnResolve(api.OnResolveOptions{Filter: `^(node:)?[a-z][a-z0-9_-]*(/[a-z]+)?$`}, l.resolveNode)
	build.OnLoad(api.OnLoadOptions{Filter: ".*", Namespace: "guesthand"}, l.load)
}

// resolveNode finds Node's modules. They come before packages of the same name, like in Node.
func (l *library) resolveNode(a api.OnResolveArgs) (api.OnResolveResult, error) {
	name := strings.TrimPrefix(a.Path, "node:")
	file := "node/" + name
	if _, err := built.Open(path.Join("lib", file+".js")); err == nil {
		return api.OnResolveResult{Namespace: "guesthand", Path: file}, nil
	}
	if name != a.Path {
		return api.OnResolveResult{}, fmt.Errorf("handlers cannot use Node's module %q", name)
	}
	return api.OnResolveResult{}, nil
}

func (l *library) load(a api.OnLoadArgs) (api.OnLoadResult, error) {
	var source string
	switch "guesthand:" + a.Path {
	case entry:
		source = l.entry()
	case computedRequire:
		source = l.require
	default:
		b, err := built.ReadFile(path.Join("lib", a.Path+".js"))
		if err != nil {
			return api.OnLoadResult{}, err
		}
		source = string(b)
	}
	return api.OnLoadResult{Contents: &source, ResolveDir: path.Dir(l.handler), Loader: api.LoaderJS}, nil
}

func (l *library) entry() string {
	var b strings.Builder
	for _, name := range l.globals {
		fmt.Fprintf(&b, "import %q;\n", "guesthand:globals/"+name)
	}
	if l.require != "" {
		fmt.Fprintf(&b, "import %q;\n", computedRequire)
	}
	return b.String() + l.adapters.entry()
}
