package javascript

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/evanw/esbuild/pkg/api"

	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/saved"
	"github.com/guesthand/guesthand/host/internal/build"
)

// bounds is a plug-in for esbuild that restricts which files a bundle may contain, because esbuild by itself reads any file
// of the machine. The plug-in keeps a build inside its root, if the build has one. It also keeps npm packages from reaching
// files outside all packages: see bounds_packages.go.
type bounds struct {
	root    string // see Options.Root
	handler string // the path of the handler's file, with links resolved
	npm     *packages

	mu      sync.Mutex         // esbuild loads files in many goroutines
	loaded  map[string]string  // the resolved path of each loaded file, by its name in esbuild's metafile
	refused map[[2]string]bool // the imports that are left to fail at run time, as pairs of importer and path
	changed bool               // whether the last pass of esbuild has added to refused

	leftOut []string // a warning for each .wasm file inside the root that mayEmbed has refused
}

func newBounds(root, handler string, npm *packages) *bounds {
	return &bounds{root: root, handler: handler, npm: npm, loaded: map[string]string{}, refused: map[[2]string]bool{}}
}

var errOutsideRoot = errors.New("this leads to a file outside --root; put all files and packages of the handler into that folder")

func (b *bounds) setup(bundler api.PluginBuild) {
	bundler.OnResolve(api.OnResolveOptions{Filter: ".*", Namespace: "file"}, b.resolve)
	bundler.OnLoad(api.OnLoadOptions{Filter: ".*", Namespace: "file"}, func(a api.OnLoadArgs) (api.OnLoadResult, error) {
		return api.OnLoadResult{}, b.load(a)
	})
	bundler.OnEnd(func(r *api.BuildResult) (api.OnEndResult, error) {
		if len(r.Errors) > 0 {
			r.Errors = b.withoutOutside(r.Errors)
			return api.OnEndResult{}, nil
		}
		g, err := readGraph(b.npm.realDir, r.Metafile)
		if err != nil {
			return api.OnEndResult{}, err
		}
		return api.OnEndResult{Errors: b.checkPackages(bundler, g)}, nil
	})
}

func (b *bounds) inRoot(path string) bool { return b.root == "" || build.Within(b.root, path) }

func (b *bounds) resolve(a api.OnResolveArgs) (api.OnResolveResult, error) {
	path := a.Path
	if strings.HasPrefix(path, ".") {
		path = filepath.Join(a.ResolveDir, path)
	}
	if filepath.IsAbs(path) && !b.inRoot(path) { // the error must not reveal whether the file exists
		return api.OnResolveResult{}, fmt.Errorf("%q: %w", a.Path, errOutsideRoot)
	}
	importer := realPath(a.Importer)
	b.mu.Lock()
	defer b.mu.Unlock()
	return api.OnResolveResult{External: b.refused[[2]string{importer, a.Path}]}, nil
}

// load checks and records each file before esbuild or another plug-in reads it. The errors do not name the file, because an
// import with a wildcard may have found the file, and its name would leak.
func (b *bounds) load(a api.OnLoadArgs) error {
	file := realPath(a.Path)
	if file == "" || !b.inRoot(file) {
		if b.root == "" {
			return errors.New("this leads to a path that only pretends to be one of Yarn")
		}
		return errOutsideRoot
	}
	name, err := filepath.Rel(b.npm.realDir, a.Path)
	if err != nil { // the file is on another drive
		name = a.Path
	}
	b.mu.Lock()
	b.loaded[filepath.ToSlash(name)+a.Suffix] = file
	b.mu.Unlock()
	if b.root == "" && packageOf(file) == "" {
		return nil
	}
	return b.checkSourceMaps(a.Path, file) // a later plug-in may load any file as code, whatever the import's type is
}

// virtualPath matches a virtual path of Yarn's Plug'n'Play. The number in the path says how many folders esbuild goes up
// before it appends the rest.
var virtualPath = lazy.Regexp(`^([^\\]*)/(?:__virtual__|\$\$virtual)/[^/\\]+/(\d{1,2})/([^\\]*)$`)

// realPath returns the file that esbuild reads for a path, after links and Yarn's virtual folders are resolved. It returns
// "" if the result is not certain.
func realPath(path string) string {
	switch strings.Count(path, "__virtual__") + strings.Count(path, "$$virtual") {
	case 0:
	case 1:
		parts := virtualPath.FindStringSubmatch(filepath.ToSlash(path))
		if parts == nil {
			return ""
		}
		up, _ := strconv.Atoi(parts[2]) // the pattern allows at most two digits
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

// sourceMapURL matches the URL in a sourceMappingURL comment. The URL ends at the same white space characters as it does for
// esbuild.
var sourceMapURL = lazy.Regexp(`^[^\s\v\p{Zs}\x{2028}\x{2029}\x{feff}]+`)

// checkSourceMaps refuses a file whose sourceMappingURL comment would make esbuild read a file outside the root. It also
// refuses a package's file whose source map lies outside all packages.
func (b *bounds) checkSourceMaps(path, file string) error {
	data, err := bounded.Text.Read(file)
	// Only esbuild can read inside Yarn's archives.
	if err != nil && (b.root != "" || !strings.Contains(filepath.ToSlash(file), ".zip/")) {
		return err
	}
	if packageOf(file) == "" { // esbuild gets some of the author's files decoded and others raw, so check both
		text, _ := saved.Text(data) // the plug-in decoder reports an encoding error
		data = slices.Concat(data, []byte("\n"), text)
	}
	for _, rest := range bytes.Split(data, []byte(" sourceMappingURL="))[1:] {
		if bytes.HasPrefix(rest, []byte("data:")) {
			continue
		}
		whole := string(sourceMapURL.Find(rest))
		inComment, _, _ := strings.Cut(whole, "*/")
		for _, written := range []string{whole, inComment} {
			target := sourceMapFile(path, written)
			switch {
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

// sourceMapFile returns the resolved path of the source map that a comment in a source file names, or nil if there is no
// such file.
func sourceMapFile(source, written string) *string {
	u, err := url.Parse(written)
	if err != nil || (u.Scheme != "" && u.Scheme != "file") {
		return nil
	}
	path := (&url.URL{Scheme: "file", Path: filepath.ToSlash(filepath.Dir(source)) + "/"}).ResolveReference(u).Path
	if filepath.Separator != '/' {
		path = strings.TrimPrefix(path, "/") // on Windows, a URL has a slash before the drive letter
	}
	file := realPath(filepath.FromSlash(path))
	if info, err := os.Stat(file); file != "" && (err != nil || info.IsDir()) {
		return nil
	}
	return &file
}

// withoutOutside replaces esbuild's errors about a package.json or tsconfig.json outside the root with a general error,
// because the original errors quote those files.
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
	// An import with a wildcard causes the same error for each file that it finds.
	return slices.CompactFunc(messages, func(a, b api.Message) bool {
		return a.Text == b.Text && strings.HasSuffix(a.Text, errOutsideRoot.Error())
	})
}

// mayEmbed reports whether the module may contain a .wasm file whose name some code has. A file outside all packages is
// allowed only if the author has listed it in package.json, or if one of the author's own sources names it.
func (b *bounds) mayEmbed(path string, listed bool) bool {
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
		text, _ := saved.Text(data) // the build has already reported an encoding error
		return err == nil && bytes.Contains(text, []byte(name))
	})
}
