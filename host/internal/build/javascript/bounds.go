package javascript

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/bounded"
	scripts "github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/saved"
)

// bounds is a plug-in for esbuild, which by itself reads any file of the machine. It keeps a build inside its root, if it
// has one. And it keeps packages away from files outside packages: see bounds_packages.go.
type bounds struct {
	root    string // see Options.Root
	handler string // the script's path, without links
	npm     *packages

	mu      sync.Mutex         // esbuild loads in many goroutines
	loaded  map[string]string  // the real path of each file, by its name in the metafile
	refused map[[2]string]bool // the imports that fail when they run, by importer and path
	changed bool               // refused has grown in the last build

	leftOut []string // a warning for each file of WebAssembly that mayCarry has refused inside the root
}

func newBounds(root, handler string, npm *packages) *bounds {
	return &bounds{root: root, handler: handler, npm: npm, loaded: map[string]string{}, refused: map[[2]string]bool{}}
}

var errOutsideRoot = errors.New("this leads to a file outside --root; put all files and packages of the handler into that folder")

func (b *bounds) setup(build api.PluginBuild) {
	build.OnResolve(api.OnResolveOptions{Filter: ".*", Namespace: "file"}, b.resolve)
	build.OnLoad(api.OnLoadOptions{Filter: ".*", Namespace: "file"}, func(a api.OnLoadArgs) (api.OnLoadResult, error) {
		return api.OnLoadResult{}, b.load(a)
	})
	build.OnEnd(func(r *api.BuildResult) (api.OnEndResult, error) {
		if len(r.Errors) > 0 {
			r.Errors = b.withoutOutside(r.Errors)
			return api.OnEndResult{}, nil
		}
		g, err := readGraph(b.npm.realDir, r.Metafile)
		if err != nil {
			return api.OnEndResult{}, err
		}
		return api.OnEndResult{Errors: b.checkPackages(build, g)}, nil
	})
}

func (b *bounds) inRoot(path string) bool { return b.root == "" || scripts.Within(b.root, path) }

func (b *bounds) resolve(a api.OnResolveArgs) (api.OnResolveResult, error) {
	path := a.Path
	if strings.HasPrefix(path, ".") {
		path = filepath.Join(a.ResolveDir, path)
	}
	if filepath.IsAbs(path) && !b.inRoot(path) { // whether it exists or not
		return api.OnResolveResult{}, fmt.Errorf("%q: %w", a.Path, errOutsideRoot)
	}
	importer := realPath(a.Importer)
	b.mu.Lock()
	defer b.mu.Unlock()
	return api.OnResolveResult{External: b.refused[[2]string{importer, a.Path}]}, nil
}

// load sees each file before anything reads it. Its errors do not name the file, because a pattern may have found it.
func (b *bounds) load(a api.OnLoadArgs) error {
	file := realPath(a.Path)
	if file == "" || !b.inRoot(file) {
		if b.root == "" {
			return errors.New("this leads to a path that only pretends to be one of Yarn")
		}
		return errOutsideRoot
	}
	name, err := filepath.Rel(b.npm.realDir, a.Path)
	if err != nil { // it is on another drive
		name = a.Path
	}
	b.mu.Lock()
	b.loaded[filepath.ToSlash(name)+a.Suffix] = file
	b.mu.Unlock()
	if b.root == "" && packageOf(file) == "" {
		return nil
	}
	return b.checkSourceMaps(a.Path, file) // whatever the import's type is, a later plug-in may load the file as code
}

// virtualPath matches a path of Yarn's Plug'n'Play. The number says how many folders esbuild goes up.
var virtualPath = regexp.MustCompile(`^([^\\]*)/(?:__virtual__|\$\$virtual)/[^/\\]+/(\d{1,2})/([^\\]*)$`)

// realPath returns the file that esbuild reads for a path, or "" if that is not certain.
func realPath(path string) string {
	switch strings.Count(path, "__virtual__") + strings.Count(path, "$$virtual") {
	case 0:
	case 1:
		parts := virtualPath.FindStringSubmatch(filepath.ToSlash(path))
		if parts == nil {
			return ""
		}
		up, _ := strconv.Atoi(parts[2]) // it has two digits at most
		path = filepath.Join(parts[1]+"/", strings.Repeat("../", up), parts[3])
	default:
		return ""
	}
	if file, err := filepath.EvalSymlinks(path); err == nil {
		return file
	}
	if archive, inside, ok := strings.Cut(filepath.ToSlash(path), ".zip/"); ok {
		return filepath.Join(realPath(archive+".zip"), inside)
	}
	return path
}

// sourceMapURL ends at the same white space as in esbuild.
var sourceMapURL = regexp.MustCompile(`^[^\s\v\p{Zs}\x{2028}\x{2029}\x{feff}]+`)

// checkSourceMaps refuses a file that makes esbuild read a source map beyond the file's own bounds.
func (b *bounds) checkSourceMaps(path, file string) error {
	data, err := bounded.Text.Read(file)
	if err != nil && (b.root != "" || !strings.Contains(filepath.ToSlash(file), ".zip/")) { // only esbuild reads Yarn's archives
		return err
	}
	if packageOf(file) == "" { // esbuild gets the decoded text of some files, and the bytes of the others
		text, _ := saved.Text(data) // the decoder reports the error
		data = slices.Concat(data, []byte("\n"), text)
	}
	for _, rest := range bytes.Split(data, []byte(" sourceMappingURL="))[1:] {
		if bytes.HasPrefix(rest, []byte("data:")) {
			continue
		}
		whole := string(sourceMapURL.Find(rest))
		inComment, _, _ := strings.Cut(whole, "*/")
		for _, written := range []string{whole, inComment} {
			switch target := sourceMapFile(path, written); {
			case target == nil:
			case !b.inRoot(*target):
				return fmt.Errorf("the source map of %s: %w", filepath.Base(file), errOutsideRoot)
			case packageOf(file) != "" && !inPackages(*target):
				return fmt.Errorf("the package %s names the source map %.200q, which is outside all packages", b.npm.nameOf(packageOf(file)), written)
			}
		}
	}
	return nil
}

// sourceMapFile returns the real path of the file that a comment in a source names, or nil if there is no such file.
func sourceMapFile(source, written string) *string {
	u, err := url.Parse(written)
	if err != nil || (u.Scheme != "" && u.Scheme != "file") {
		return nil
	}
	path := (&url.URL{Scheme: "file", Path: filepath.ToSlash(filepath.Dir(source)) + "/"}).ResolveReference(u).Path
	if filepath.Separator != '/' {
		path = strings.TrimPrefix(path, "/") // before the drive
	}
	file := realPath(filepath.FromSlash(path))
	if info, err := os.Stat(file); file != "" && (err != nil || info.IsDir()) {
		return nil
	}
	return &file
}

// withoutOutside replaces the errors about settings that esbuild has found outside the root, because they quote those files.
func (b *bounds) withoutOutside(messages []api.Message) []api.Message {
	if b.root == "" {
		return messages
	}
	for i, m := range messages {
		if m.Location == nil || isBuiltin(m.Location.File) {
			continue
		}
		file := m.Location.File
		if !filepath.IsAbs(file) {
			file = filepath.Join(b.npm.realDir, file)
		}
		if !b.inRoot(realPath(file)) {
			messages[i] = api.Message{Text: "a package.json or tsconfig.json: " + errOutsideRoot.Error()}
		}
	}
	// A pattern has an error for each file that it finds.
	return slices.CompactFunc(messages, func(a, b api.Message) bool {
		return a.Text == b.Text && strings.HasSuffix(a.Text, errOutsideRoot.Error())
	})
}

// mayCarry reports whether the module may have a file of WebAssembly that some code names. Outside packages, one of the
// author's sources must name it, unless the author has listed it.
func (b *bounds) mayCarry(path string, listed bool) bool {
	file := realPath(path)
	if file == "" || !b.inRoot(file) {
		return false
	}
	if listed || inPackages(file) {
		return true
	}
	if b.authorNames(filepath.Base(path)) {
		return true
	}
	warning := filepath.Base(path) + ` stays out of the module, because it is outside all packages and your source does not name it; ` +
		`if the handler needs it, list it in package.json under "guesthand": {"wasm": [...]}`
	if !slices.Contains(b.leftOut, warning) {
		b.leftOut = append(b.leftOut, warning)
	}
	return false
}

// authorNames reports whether one of the author's sources contains a file's name.
func (b *bounds) authorNames(name string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(b.loaded)), func(source string) bool {
		if !b.isAuthors(source) {
			return false
		}
		data, err := bounded.Text.Read(source)
		text, _ := saved.Text(data) // the build has read it
		return err == nil && bytes.Contains(text, []byte(name))
	})
}
