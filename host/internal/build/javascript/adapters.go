package javascript

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"slices"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
)

// adapters is a plug-in for esbuild. It provides the code that lets scripts run which were written for AWS Lambda,
// Cloudflare Workers or BullMQ. What a script exports is certain only once the script runs. So the module contains all
// adapters, and its start chooses one.
type adapters struct {
	script    string // the path of the handler's file
	root      string // see Options.Root
	export    string // the name of the handler for AWS Lambda, if the author has given one
	processor string // the name of the processor for BullMQ, if the author has given one

	declared *adapted.Set // provides the adapters that belong to adapted packages
}

const workersModule = "cloudflare:workers"

// entry returns the source that imports the script, wraps the script's handler in an adapter, and exports the result.
func (a *adapters) entry() string {
	const lambda = `require("adapter:lambda.js").default`
	source := fmt.Sprintf("import * as script from %q;\n", a.script)
	name := cmp.Or(a.processor, a.export)
	if name != "" {
		adapter := lambda
		if a.processor != "" {
			adapter = `require("adapter:processor.js").default`
		}
		return source + fmt.Sprintf("if (typeof script[%[1]q] !== 'function') throw new Error(%[2]q);\n"+
			"export default %[3]s(script[%[1]q]);\n", name, "the script exports no function "+name, adapter)
	}
	return source + `let main = script.default;
if (typeof (typeof main === "function" ? main.prototype : main)?.queue === "function")
  main = require("adapter:worker.js").default(main);
else if (typeof main === "function") main = require("adapter:job.js").default(main);
else main = ` + lambda + `(script.handler ?? script.lambdaHandler);
export default require("adapter:workers.js").default(main, script);
`
}

// adapterSpace is esbuild's namespace for the adapters. The runtime leaves files whose names begin with "guesthand:" out of
// error texts, so an error names the author's line and not a line of an adapter.
const adapterSpace = "guesthand:adapter"

func (a *adapters) setup(bundler api.PluginBuild) {
	resolve := func(filter, namespace string, file func(api.OnResolveArgs) string) {
		options := api.OnResolveOptions{Filter: filter, Namespace: namespace}
		bundler.OnResolve(options, func(r api.OnResolveArgs) (api.OnResolveResult, error) {
			if r.Path == workersModule && packageOf(r.Importer) != "" { // a package may import the module only to detect its platform
				return api.OnResolveResult{}, nil
			}
			return api.OnResolveResult{Namespace: adapterSpace, Path: file(r)}, nil
		})
	}
	resolve(`^adapter:`, "", func(r api.OnResolveArgs) string { return r.Path[len("adapter:"):] })
	resolve(`^\.\.?/`, adapterSpace, func(r api.OnResolveArgs) string { return path.Base(r.Path) })
	resolve("^"+workersModule+"$", "file", func(api.OnResolveArgs) string { return "cloudflare.js" })
	bundler.OnLoad(api.OnLoadOptions{Filter: ".*", Namespace: adapterSpace}, a.load)
}

func (a *adapters) load(l api.OnLoadArgs) (api.OnLoadResult, error) {
	if slices.Contains(commonAdapters, l.Path) {
		source := adapterReference(l.Path)
		return api.OnLoadResult{Contents: &source, Loader: api.LoaderJS}, nil
	}
	file, err := guest.Files.ReadFile("javascript/platforms/" + l.Path)
	if errors.Is(err, fs.ErrNotExist) {
		file, err = a.declared.Code(l.Path)
	}
	source := string(file)
	if l.Path == "wrangler.js" {
		source = wranglerModule(a.root, filepath.Dir(a.script))
	}
	return api.OnLoadResult{Contents: &source, Loader: api.LoaderJS}, err
}

// wranglerModule returns the source of a module that exports the project's settings for Wrangler. If the settings cannot be
// read, the module throws the error when it is loaded. The build does not fail, because only a script for Cloudflare Workers
// loads the module.
func wranglerModule(root, dir string) string {
	settings, err := wrangler(root, dir)
	if err != nil {
		return fmt.Sprintf("throw new Error(%q); export default {};", err)
	}
	return fmt.Sprintf("export default %s;", settings)
}
