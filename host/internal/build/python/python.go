// Package python builds a module from a Python handler, what it imports, and the interpreter.
package python

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/hint"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	script "github.com/guesthand/guesthand/host/internal/build"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
	"github.com/guesthand/guesthand/host/saved"
)

// builder collects and compiles the modules of a Python handler.
type builder struct {
	ctx      context.Context
	compiler *compiler
	dir      string          // the script's folder
	packages []string        // folders where packages are installed
	known    map[string]bool // modules that Python itself has, and names that were looked up
	imported []string        // the names still to look up
	reached  map[string]bool // the top-level names that something imports
	script   string          // its name as a module
	own      [][]byte        // the author's source files
	searched int             // how many of them namedInStrings has read
	byName   bool            // Django or Celery is in use, which import by names in strings
	modules  []guest.PythonModule

	others   map[string]bool   // the installed packages among them, by their top-level names
	wanted   map[string]bool   // the modules that are imported from outside their package
	importer map[string]string // for each package, the first file that does so
	offers   []offer
	withheld map[string]bool // by the names that packages import: whether the script's folder has something of that name
	real     map[string]bool // see realFolders

	log          *slog.Logger
	values       map[string]string // the handler's config
	survey       *Survey
	warned       []string
	files        []guest.PythonModule // of the project, outside its packages
	named        []string             // the places of what was included or taken
	includedCode []string             // the files of Python among what was included

	declared       *adapted.Set
	brought        map[string]string // the versions of our builds that replace installed packages
	installed      []*distribution
	botocoreUnzips bool // the package that is being added is a botocore that reads .json.gz
}

// Options say how to read a handler.
type Options struct {
	Function string            // the name of a handler for AWS Lambda, or ""
	Include  []string          // more files and folders for the module
	Log      *slog.Logger      // for warnings; may be nil
	Values   map[string]string // the handler's config, for Django's settings
	Survey   *Survey           // if not nil, Build fills it, and the caller prints the context's report
	// Confined is for a script in a script.Root. Build then uses neither the machine's packages nor its Python.
	Confined bool
}

// Build returns a module that runs a script, with the modules and packages that it imports.
func Build(ctx context.Context, e *engine.Engine, file string, how Options) ([]byte, error) {
	compiler, stop, err := newCompiler(ctx, e)
	if err != nil {
		return nil, err
	}
	defer stop()
	if how.Confined {
		compiler.local = func() *localPython { return nil }
	}
	dir, script, err := pythonPlace(file)
	if err != nil {
		return nil, err
	}
	b := builder{ctx: ctx, compiler: compiler, dir: dir, packages: pythonPackages(dir, how.Confined), withheld: map[string]bool{},
		log: cmp.Or(how.Log, slog.New(slog.DiscardHandler)), values: how.Values, survey: how.Survey, reached: map[string]bool{}}
	b.brought, b.importer = map[string]string{}, map[string]string{}
	b.others, b.wanted = map[string]bool{}, map[string]bool{}
	if b.declared, err = adapted.Read(guest.Files, "python"); err != nil {
		return nil, err
	}
	if err := b.useLibrary(); err != nil {
		return nil, err
	}
	if b.installed, err = b.distributions(append([]string{dir}, b.packages...)); err != nil {
		return nil, err
	}
	for _, file := range how.Include {
		if err := b.include(file); err != nil {
			return nil, fmt.Errorf("--include %s: %w", file, err)
		}
	}
	if err := b.addScript(script, how.Function); err != nil {
		return nil, err
	}
	b.keepNamedSources()
	b.takeUsualFolders()
	b.takeDjangoFolders(e)
	b.removeSecrets()
	b.addFiles()
	if err := b.reportLeftOut(); err != nil {
		return nil, err
	}
	wasm, err := b.assemble()
	if how.Survey != nil {
		*how.Survey = b.newSurvey(wasm)
	}
	return wasm, err
}

// distributionNames has popular modules that pip knows by another name. The module's name may belong to a stranger.
var distributionNames = map[string]string{
	"attr": "attrs", "bs4": "beautifulsoup4", "dateutil": "python-dateutil", "docx": "python-docx",
	"dotenv": "python-dotenv", "fpdf": "fpdf2", "jose": "python-jose", "jwt": "PyJWT", "PIL": "pillow",
	"psycopg2": "psycopg2-binary", "rpds": "rpds-py",
	"pptx": "python-pptx", "slugify": "python-slugify", "yaml": "PyYAML",
}

// MissingPackage returns a hint if a script cannot start because a package is not installed, or "".
func MissingPackage(err error) string {
	_, name, missing := strings.Cut(err.Error(), "ModuleNotFoundError: No module named '")
	if !missing {
		return ""
	}
	name, _, _ = strings.Cut(name, "'")
	if name == "asyncpg" {
		return name + " is written in C and cannot run; use psycopg 3: " +
			hint.Command("pip install --target packages", "psycopg").String() +
			" (for SQLAlchemy, begin the URL with postgresql+psycopg://)"
	}
	if strings.Contains(name, ".") { // its package is there
		return "the installed version of the package has no module " + name
	}
	name = cmp.Or(distributionNames[name], name)
	return "install the package beside the script, for example with " + hint.Command("pip install --target packages", name).String()
}

// pythonPackages returns the folders with installed packages: PYTHONPATH, the folder packages beside the script, and
// the virtual environment in use or beside the script. If it is confined, it ignores the environment's variables.
func pythonPackages(dir string, confined bool) []string {
	path, active := os.Getenv("PYTHONPATH"), os.Getenv("VIRTUAL_ENV")
	if confined {
		path, active = "", ""
	}
	folders := append(filepath.SplitList(path), filepath.Join(dir, "packages"))
	for _, env := range []string{active, filepath.Join(dir, ".venv"), filepath.Join(dir, "venv")} {
		for _, pattern := range []string{"lib/python3*/site-packages", "Lib/site-packages"} {
			if env != "" {
				folders = append(folders, within(env, pattern)...)
			}
		}
	}
	return folders
}

// within returns the files that match a pattern in a folder, whose own name is not a pattern.
func within(folder, pattern string) []string {
	found, _ := fs.Glob(os.DirFS(folder), pattern) // the pattern is valid
	for i := range found {
		found[i] = filepath.Join(folder, found[i])
	}
	return found
}

// addScript adds the script, what it imports, and the SDK.
func (b *builder) addScript(file, function string) error {
	source, err := bounded.Text.Read(filepath.Join(b.dir, file))
	if err != nil {
		return err
	}
	name := strings.ReplaceAll(strings.TrimSuffix(file, ".py"), ".", "_")
	for b.known[name] { // queue.py must not hide Python's own module
		name += "_"
	}
	b.known[name] = true
	sdk, err := guest.PythonSDK()
	if err != nil {
		return err
	}
	for _, m := range sdk {
		b.known[m.Name] = true
	}
	b.known["celery"] = !b.hasCelery()
	if err := b.addMain(guest.PythonModule{Name: name, File: file, Source: source}, function); err != nil {
		return err
	}
	b.imported = append(b.imported, b.namedInConfig()...)
	for more := true; more; {
		if err := b.findImported(); err != nil {
			return err
		}
		if more, err = b.findWithheld(); err != nil {
			return err
		}
	}
	if err := b.noteForeign(); err != nil {
		return err
	}
	return b.add("", b.withOneCelery(sdk)...)
}

// findImported adds what is imported, and what that imports.
func (b *builder) findImported() error {
	for len(b.imported) > 0 {
		name, _, _ := strings.Cut(b.imported[0], ".")
		b.imported = b.imported[1:]
		if err := b.findIn(append([]string{b.dir}, b.packages...), name); err != nil {
			return err
		}
		b.imported = append(b.imported, b.namedInStrings()...)
		if len(b.imported) == 0 {
			b.imported = b.ofPackages(append(b.plugins(), b.acceptedOffers()...))
		}
	}
	return nil
}

// findIn adds a module of the script's folder or an installed package. If there is none of this name, the import will
// fail when the script starts, unless the script expects that. A folder without modules counts only beside the script.
func (b *builder) findIn(folders []string, name string) error {
	b.reached[name] = true
	if b.known[name] {
		return nil
	}
	b.known[name] = true
	var data []guest.PythonModule
	for _, folder := range folders {
		modules, err := guest.PythonModules(b.filesOf(folder, name), name)
		if err != nil {
			return err
		}
		if name == "sqlite3" && modules == nil {
			return b.add("", sqlite)
		}
		if slices.ContainsFunc(modules, func(m guest.PythonModule) bool { return m.Binary || m.Name != "" && m.Source != nil }) {
			if folder != b.dir || b.distributionOf(name).folder == b.dir {
				b.others[name] = true
			}
			if ours, err := b.replace(folder, name, modules); ours || err != nil {
				return err
			}
			b.byName = b.byName || name == "django"
			b.botocoreUnzips = slices.ContainsFunc(modules, func(m guest.PythonModule) bool {
				return m.Name == "botocore.loaders" && bytes.Contains(m.Source, []byte(".json.gz"))
			})
			b.describe(folder, name)
			return b.add(folder, slices.DeleteFunc(modules, unread)...)
		}
		if folder == b.dir {
			data = modules
		}
	}
	return b.add(b.dir, data...)
}

// add compiles modules from a folder. An error in the author's own files ends the build. A package can have files for
// other versions of Python, so there it is an error only if something imports the file.
func (b *builder) add(folder string, modules ...guest.PythonModule) error {
	imports := make([][]string, len(modules))
	errs := make([]error, len(modules))
	var group errgroup.Group
	group.SetLimit(min(runtime.GOMAXPROCS(0), 8))
	for i := range modules {
		m := &modules[i]
		if folder != b.dir && !path.IsAbs(m.File) {
			m.File = "/" + m.File // so that the SDK does not name it as the place of an error
		}
		group.Go(func() error {
			switch {
			case b.ctx.Err() != nil || m.Binary:
			case m.Name == "":
				return b.shrink(m)
			default:
				imports[i], errs[i] = b.compile(m, folder != b.dir && folder != "")
			}
			return b.ctx.Err()
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	// The strings of the author's code can bring files of the project, so a package beside the script does not count.
	isOwn := func(m guest.PythonModule) bool {
		return folder == b.dir && m.Name != "" && !b.isInstalled(b.dir, m.Name)
	}
	for i, m := range modules {
		if folder == b.dir && errs[i] != nil {
			return errs[i]
		}
		if isOwn(m) {
			b.own = append(b.own, m.Source)
			b.byName = b.byName || slices.ContainsFunc(imports[i], func(name string) bool { return strings.HasPrefix(name+".", "celery.") })
		}
		b.follow(folder, m, imports[i])
	}
	b.modules = append(b.modules, modules...)
	for _, m := range modules {
		if isOwn(m) {
			if err := b.addImportedTests(m); err != nil {
				return err
			}
		}
	}
	return nil
}

// compile sets the module's code, and returns what it imports.
func (b *builder) compile(m *guest.PythonModule, installed bool) ([]string, error) {
	source, encodingErr := saved.Text(m.Source)
	switch {
	case encodingErr == nil:
		m.Source = source
	case !errors.Is(encodingErr, saved.ErrNotUTF8): // else its first lines may name its encoding to Python
		return nil, fmt.Errorf("%s %w", m.File, encodingErr)
	}
	script.Doing(b.ctx, "compiling "+m.File)
	output, err := b.compiler.compile(b.ctx, m.File, m.Source, installed)
	if err != nil && encodingErr != nil {
		return nil, fmt.Errorf("%w; %s %w", err, m.File, encodingErr)
	} else if err != nil {
		return nil, err
	}
	imports, code, _ := bytes.Cut(output, []byte("\n"))
	m.Code = code
	return append(strings.Fields(string(imports)), b.calledImports(m.Source)...), nil
}
