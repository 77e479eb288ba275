package bundle

import (
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"

	"github.com/BurntSushi/toml"
	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/saved"
)

//go:embed adapters
var adapterFiles embed.FS

// adapters is a plug-in for esbuild. It lets scripts run that were written for AWS Lambda, Cloudflare Workers or
// BullMQ. What a script exports is only certain once it runs. So words decide which adapters it carries, and its start
// decides which one it uses.
type adapters struct {
	script string // its path
	export string // the Lambda handler's name, if the author has given one
	own    bool   // it was written for guesthand, so its message gets no other members

	lambda, worker, job bool
}

var (
	lambdaWords = regexp.MustCompile(`\b(handler|lambdaHandler)\b|export \*|\bexports\b`) // in the script's own file
	workerWords = regexp.MustCompile(`\bqueue\b`)
	// jobWords must have every value of job.js, which would be undefined without it. A missing method throws.
	jobWords = regexp.MustCompile(`\b(data|name|queueName|opts|attemptsMade|attemptsStarted|stalledCounter|timestamp|` +
		`progress|updateProgress|updateData|job|Records)\b`)
	// parameter finds the first one of the default function.
	parameter = regexp.MustCompile(`(?m)^(?:export default|module\.exports =) (?:async ?)?(?:function ?\w* ?)?\(\s*(\w+)`)
)

// standIns take the place of modules that the author's files import.
var standIns = map[string]string{"bullmq": "bullmq.js", "cloudflare:workers": "cloudflare.js"}

func newAdapters(script, export string) *adapters {
	source, err := readText(script) // esbuild reports the error if it matters
	return &adapters{script: script, export: export, own: readsPayload(source),
		lambda: err != nil || lambdaWords.Match(source)}
}

// readsPayload reports whether a script's default function reads its argument as only our own handlers can. A job that
// does so has begun as a processor for BullMQ, and may still need its other members.
func readsPayload(source []byte) bool {
	found := parameter.FindSubmatch(source)
	return found != nil && string(found[1]) != "job" &&
		regexp.MustCompile(`[^\w.]`+string(found[1])+`\.(json|text|bytes)\b`).Match(source)
}

func readText(file string) ([]byte, error) {
	data, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	return saved.Text(data)
}

// use adds the adapters that the bundled code may need, and reports whether there are any.
func (a *adapters) use(code string) bool {
	a.worker = !a.own && workerWords.MatchString(code)
	a.job = !a.own && jobWords.MatchString(code)
	return a.export == "" && (a.worker || a.job)
}

// entry returns the lines that import the script and export its handler.
func (a *adapters) entry() string {
	const lambda = `require("adapter:lambda.js").default`
	source := fmt.Sprintf("import * as script from %q;\n", a.script)
	if a.export != "" {
		return source + fmt.Sprintf("if (typeof script[%[1]q] !== 'function') throw new Error(%[2]q);\n"+
			"export default %[3]s(script[%[1]q]);\n", a.export, "the script exports no function "+a.export, lambda)
	}
	if !a.lambda && !a.worker && !a.job {
		return source + "export default script.default;\n"
	}
	source += "let main = script.default;\n"
	if a.job {
		source += "if (typeof main === 'function') require('adapter:job.js');\n"
	}
	if a.worker {
		source += "if (typeof (typeof main === 'function' ? main.prototype : main)?.queue === 'function')\n" +
			"  main = require('adapter:worker.js').default(main);\n"
	}
	if a.lambda {
		source += "if (typeof main !== 'function') main = " + lambda + "(script.handler ?? script.lambdaHandler);\n"
	}
	return source + "export default main;\n"
}

// adapterSpace begins like the library's namespace, so that error texts name no place in an adapter.
const adapterSpace = "guesthand:adapter"

func (a *adapters) setup(build api.PluginBuild) {
	resolve := func(filter, namespace string, file func(api.OnResolveArgs) string) {
		options := api.OnResolveOptions{Filter: filter, Namespace: namespace}
		build.OnResolve(options, func(r api.OnResolveArgs) (api.OnResolveResult, error) {
			if packageOf(r.Importer) != "" { // a package may import it only to learn where it runs
				return api.OnResolveResult{}, nil
			}
			return api.OnResolveResult{Namespace: adapterSpace, Path: file(r)}, nil
		})
	}
	resolve(`^adapter:`, "guesthand", func(r api.OnResolveArgs) string { return r.Path[len("adapter:"):] })
	resolve(`^\./`, adapterSpace, func(r api.OnResolveArgs) string { return path.Base(r.Path) })
	resolve(`^(bullmq|cloudflare:workers)$`, "file", func(r api.OnResolveArgs) string { return standIns[r.Path] })
	build.OnLoad(api.OnLoadOptions{Filter: ".*", Namespace: adapterSpace}, a.load)
}

func (a *adapters) load(l api.OnLoadArgs) (api.OnLoadResult, error) {
	file, err := adapterFiles.ReadFile("adapters/" + l.Path)
	source := string(file)
	if l.Path == "wrangler.js" {
		var settings []byte
		if settings, err = wrangler(filepath.Dir(a.script)); settings != nil {
			source = fmt.Sprintf("export default (%s\n);", settings)
		}
	}
	return api.OnLoadResult{Contents: &source, Loader: api.LoaderJS}, err
}

// wrangler returns the project's configuration for Wrangler as an expression, or nil. It searches from dir upwards, as
// far as the project's package.json.
func wrangler(dir string) ([]byte, error) {
	for _, name := range []string{"wrangler.json", "wrangler.jsonc", "wrangler.toml"} {
		text, err := readText(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err == nil && path.Ext(name) == ".toml" {
			var settings map[string]any
			if err = toml.Unmarshal(text, &settings); err == nil {
				text, err = json.Marshal(settings)
			}
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		return text, nil
	}
	if readManifest(dir) != nil || dir == filepath.Dir(dir) {
		return nil, nil
	}
	return wrangler(filepath.Dir(dir))
}
