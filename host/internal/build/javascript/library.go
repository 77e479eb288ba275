package javascript

import (
	"fmt"
	"path"
	"path/filepath"
	"strings"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/abi/guest"
)

// libraryDir is the folder in guest.Files that has parts of the web's API as globals/NAME.js, and Node's modules as
// node/NAME.js.
const libraryDir = "javascript/stdlib/lib/"

// entry is the generated module that imports everything else: first the globals, then the handler.
const entry = "guesthand:entry"

// sdkPackage is the npm package. Its main file is the runtime's global, so a script can import it without npm install.
const sdkPackage = "guesthand"

// library is a plug-in for esbuild. It provides the entry, and the modules in libraryDir.
type library struct {
	adapters *adapters

	handler string   // the path of the handler's file
	first   []string // the modules that must run before the handler's file
	require string   // the source of the module computedRequire, if the script needs it
}

func (l *library) setup(bundler api.PluginBuild) {
	l.adapters.setup(bundler)
	bundler.OnResolve(api.OnResolveOptions{Filter: `^guesthand:`}, func(a api.OnResolveArgs) (api.OnResolveResult, error) {
		return api.OnResolveResult{Namespace: "guesthand", Path: strings.TrimPrefix(a.Path, "guesthand:")}, nil
	})
	bundler.OnResolve(api.OnResolveOptions{Filter: "^" + sdkPackage + "$"}, func(a api.OnResolveArgs) (api.OnResolveResult, error) {
		if a.PluginData == (ownLookup{}) {
			return api.OnResolveResult{}, nil
		}
		// An author may have given the name to a file of their own.
		found := bundler.Resolve(a.Path, api.ResolveOptions{ResolveDir: a.ResolveDir, Kind: api.ResolveJSRequireCall, PluginData: ownLookup{}})
		if found.Path != "" && filepath.Base(found.Path) != "index.cjs" {
			return api.OnResolveResult{}, nil
		}
		return api.OnResolveResult{Namespace: "guesthand", Path: sdkPackage}, nil
	})
	bundler.OnResolve(api.OnResolveOptions{Filter: `^(node:)?[a-z][a-z0-9_-]*(/[a-z0-9]+)?$`}, l.resolveNode)
	bundler.OnLoad(api.OnLoadOptions{Filter: ".*", Namespace: "guesthand"}, l.load)
}

// resolveNode resolves the names of Node's built-in modules. As in Node, they take precedence over packages of the same
// name.
func (l *library) resolveNode(a api.OnResolveArgs) (api.OnResolveResult, error) {
	name := strings.TrimPrefix(a.Path, "node:")
	file := "node/" + name
	if _, err := guest.Files.Open(path.Join(libraryDir, file+".js")); err == nil {
		return api.OnResolveResult{Namespace: "guesthand", Path: file}, nil
	}
	if name != a.Path {
		if packageOf(a.Importer) != "" && onDemand(a) { // the import then fails at run time, as in an older Node
			return api.OnResolveResult{Path: a.Path, External: true}, nil
		}
		return api.OnResolveResult{}, fmt.Errorf("handlers cannot use Node's module %q", name)
	}
	return api.OnResolveResult{}, nil
}

func (l *library) load(a api.OnLoadArgs) (api.OnLoadResult, error) {
	var source string
	switch "guesthand:" + a.Path {
	case entry:
		source = l.entry()
	case offerWrangler:
		source = sharedByRuntime + `.wrangler = () => require("adapter:wrangler.js").default;`
	case "guesthand:" + sdkPackage:
		source = "module.exports = globalThis.guesthand;"
	case computedRequire:
		source = l.require
	default:
		var err error
		if source, err = librarySource(a.Path); err != nil {
			return api.OnLoadResult{}, err
		}
	}
	return api.OnLoadResult{Contents: &source, ResolveDir: path.Dir(l.handler), Loader: api.LoaderJS}, nil
}

func (l *library) entry() string {
	var b strings.Builder
	fmt.Fprintf(&b, "import %q;\n", "guesthand:"+start)
	fmt.Fprintf(&b, "import %q;\n", offerWrangler)
	for _, module := range l.first {
		fmt.Fprintf(&b, "import %q;\n", module)
	}
	if l.require != "" {
		fmt.Fprintf(&b, "import %q;\n", computedRequire)
	}
	return b.String() + l.adapters.entry()
}
