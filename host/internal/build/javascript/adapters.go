package javascript

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
)

// adapters is a plug-in for esbuild. It lets scripts run that were written for AWS Lambda, Cloudflare Workers or
// BullMQ. What a script exports is only certain once it runs. So it carries all adapters, and its start decides which
// one it uses.
type adapters struct {
	script    string // its path
	root      string // see Options.Root
	export    string // the Lambda handler's name, if the author has given one
	processor string // likewise for BullMQ

	declared *adapted.Set // has more files
}

const workersModule = "cloudflare:workers"

// entry returns the lines that import the script and export its handler.
func (a *adapters) entry() string {
	const lambda = `require("adapter:lambda.js").default`
	source := fmt.Sprintf("import * as script from %q;\n", a.script)
	if name := cmp.Or(a.processor, a.export); name != "" {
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

// adapterSpace begins like the library's namespace, so that error texts name no place in an adapter.
const adapterSpace = "guesthand:adapter"

func (a *adapters) setup(build api.PluginBuild) {
	resolve := func(filter, namespace string, file func(api.OnResolveArgs) string) {
		options := api.OnResolveOptions{Filter: filter, Namespace: namespace}
		build.OnResolve(options, func(r api.OnResolveArgs) (api.OnResolveResult, error) {
			if r.Path == workersModule && packageOf(r.Importer) != "" { // a package may import it only to learn where it runs
				return api.OnResolveResult{}, nil
			}
			return api.OnResolveResult{Namespace: adapterSpace, Path: file(r)}, nil
		})
	}
	resolve(`^adapter:`, "", func(r api.OnResolveArgs) string { return r.Path[len("adapter:"):] })
	resolve(`^\.\.?/`, adapterSpace, func(r api.OnResolveArgs) string { return path.Base(r.Path) })
	resolve("^"+workersModule+"$", "file", func(api.OnResolveArgs) string { return "cloudflare.js" })
	build.OnLoad(api.OnLoadOptions{Filter: ".*", Namespace: adapterSpace}, a.load)
}

func (a *adapters) load(l api.OnLoadArgs) (api.OnLoadResult, error) {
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

// wranglerModule leaves an error to the start, because it matters only if the script is a Worker.
func wranglerModule(root, dir string) string {
	settings, err := wrangler(root, dir)
	if err != nil {
		return fmt.Sprintf("throw new Error(%q); export default {};", err)
	}
	return fmt.Sprintf("export default %s;", settings)
}
