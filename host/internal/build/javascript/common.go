package javascript

import (
	"fmt"
	"path"
	"strings"
	"sync"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/abi/guest"
)

// Every script needs some adapters, and they are much longer than a small script. So they are not part of its bundle, but one
// file of the library, which the runtime compiles once for all handlers. Each adapter runs at its first use.

// commonAdapters are the files of javascript/platforms in that file. They import only each other, and wrangler.js.
var commonAdapters = []string{"bindings.js", "duplicates.js", "job.js", "lambda.js", "members.js", "processor.js",
	"runtime.js", "worker.js", "workers.js"}

const (
	// adaptersFile is the name of that file in the library.
	adaptersFile = "adapters"
	// offerWrangler is the generated module that gives the common adapters the project's own wrangler.js.
	offerWrangler = "guesthand:wrangler"
)

// adapterReference returns the source that a bundle gets when it imports one of the common adapters.
func adapterReference(name string) string {
	return fmt.Sprintf("module.exports = %s.require(%q)[%q]();", sharedByRuntime, adaptersFile, name)
}

// packedAdapters returns the library file. It exports a function for each adapter, which returns that adapter's exports.
var packedAdapters = sync.OnceValues(func() ([]byte, error) {
	var index strings.Builder
	for _, name := range commonAdapters {
		fmt.Fprintf(&index, "exports[%q] = () => require(%q);\n", name, "./"+name)
	}
	result := api.Build(api.BuildOptions{
		Stdin: &api.StdinOptions{Contents: index.String()}, Bundle: true, LogLevel: api.LogLevelSilent,
		Format: api.FormatCommonJS, Target: api.ES2024, Charset: api.CharsetUTF8, MinifySyntax: true,
		Plugins: []api.Plugin{{Name: "adapters", Setup: func(bundler api.PluginBuild) {
			bundler.OnResolve(api.OnResolveOptions{Filter: ".*"}, func(r api.OnResolveArgs) (api.OnResolveResult, error) {
				return api.OnResolveResult{Namespace: adapterSpace, Path: path.Base(r.Path)}, nil
			})
			bundler.OnLoad(api.OnLoadOptions{Filter: ".*", Namespace: adapterSpace}, loadCommonAdapter)
		}}},
	})
	code, _, err := outputs("", result)
	if err != nil {
		return nil, err
	}
	return pack(code)
})

func loadCommonAdapter(l api.OnLoadArgs) (api.OnLoadResult, error) {
	file, err := guest.Files.ReadFile("javascript/platforms/" + l.Path)
	source := string(file)
	if l.Path == "wrangler.js" {
		source = "export default " + sharedByRuntime + ".wrangler();"
	}
	return api.OnLoadResult{Contents: &source, Loader: api.LoaderJS}, err
}
