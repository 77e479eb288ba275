package bundle

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/evanw/esbuild/pkg/api"
)

// version is one of the builds that an npm package may contain. A package only moves to a later one, so the builds of
// a script come to an end.
type version int

const (
	nodeModule version = iota // for Node, and as an ES module if there is one, so that unused code is left out
	nodeMain                  // exactly what Node would load
	web                       // for browsers and workers
)

// smallerOnWeb are packages that offer the same in both versions, and need none of Node's modules in that for the web.
var smallerOnWeb = []string{"nanoid", "ulid", "uuid"}

// versionOf returns a package's version in the current build. m may be nil.
func (p *packages) versionOf(m *manifest) version {
	switch {
	case m == nil:
		return nodeModule
	case slices.Contains(p.webNames, m.Name):
		return web
	case p.onlyNode:
		return nodeMain
	case slices.Contains(smallerOnWeb, m.Name):
		return web
	}
	return p.versions[m.dir]
}

// move gives a package another version in the next build, if it has that one. m may be nil.
func (p *packages) move(m *manifest, to version) {
	if m == nil || to == nodeMain && !m.hasModuleField() || to == web && !m.hasWebVersion() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.next[m.dir] = max(p.next[m.dir], to)
}

var missingExport = regexp.MustCompile(`^No matching export in "([^"]+)" for import "([^"]+)"`)

// reconsider learns from a build and its errors. It reports whether the script must be built again.
func (p *packages) reconsider(errors []api.Message) (changed bool) {
	for _, e := range errors {
		if found := missingExport.FindStringSubmatch(e.Text); found != nil { // the script was written for another version
			m := p.manifest(packageOf(filepath.Join(p.dir, found[1])))
			if m != nil && m.hasModuleField() && found[2] == "default" {
				p.move(m, nodeMain)
			} else {
				p.move(m, web)
			}
		} else if e.Location != nil {
			p.move(p.manifest(packageOf(filepath.Join(p.dir, e.Location.File))), web)
		}
	}
	for dir, to := range p.next {
		changed = changed || p.versions[dir] != to
		p.versions[dir] = to
	}
	return changed
}

var (
	ownRequire = regexp.MustCompile(`\b(?:const|let|var) ([\w$]+) ?= ?(?:/\*[^/]*/ ?)?[\w$.]*createRequire[\w$]*\(import\.meta\.url[^()\n]*\)`)
	ownFile    = regexp.MustCompile(`readFileSync\)?\([^;\n]{0,80}(__dirname|import\.meta)`)
)

// load reads a file of a package, and changes what cannot work in a bundle. Its lines keep their numbers.
func (p *packages) load(a api.OnLoadArgs) (api.OnLoadResult, error) {
	source, err := os.ReadFile(a.Path)
	if err != nil {
		return api.OnLoadResult{}, err
	}
	if bytes.Contains(source, []byte("readFileSync")) && ownFile.Match(source) { // a module does not have the package's other files
		p.move(p.manifest(packageOf(a.Path)), web)
	}
	changed := withPlainRequire(source)
	// Some of AWS's clients, such as Bedrock's, prefer node:http2. The host chooses the protocol by itself.
	if strings.Contains(filepath.ToSlash(a.Path), "/@aws-sdk/client-") {
		changed = bytes.ReplaceAll(changed, []byte("NodeHttp2Handler"), []byte("NodeHttpHandler"))
	}
	if bytes.Equal(changed, source) {
		return api.OnLoadResult{}, nil
	}
	contents := string(changed)
	return api.OnLoadResult{Contents: &contents, Loader: api.LoaderJS, ResolveDir: filepath.Dir(a.Path)}, nil
}

var exportedRequire = regexp.MustCompile(`\bexport\s*(\{[^}]*|(const|let|var) )\brequire\b`)

// withPlainRequire lets esbuild see what an ES module loads through createRequire(import.meta.url).
func withPlainRequire(source []byte) []byte {
	if !bytes.Contains(source, []byte("createRequire")) {
		return source
	}
	at := ownRequire.FindSubmatchIndex(source)
	if at == nil {
		return source
	}
	name := string(source[at[2]:at[3]])
	if name == "require" {
		if exportedRequire.Match(source) { // other files need it under this name
			return source
		}
		return slices.Concat(source[:at[2]], []byte("unused$"), source[at[2]:])
	}
	calls := regexp.MustCompile(`([^\w$.])` + regexp.QuoteMeta(name) + `(\(["'])`)
	return calls.ReplaceAll(source, []byte("${1}require$2"))
}
