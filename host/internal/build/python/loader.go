package python

import (
	"bytes"
	"context"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/bounded"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
)

// loader finds and compiles the script and all the modules that the script needs.
type loader struct {
	path     *searchPath
	graph    *importGraph
	compiler *compiler
	native   *nativeBuilds
	notices  *notices
	excluded exclusions

	modules  []guest.PythonModule // the code and the data files of the packages; the runtime starts the first module
	script   string               // the script's name as a module
	authored authorSources
	searched int // how many of the authored sources namedInStrings has read
}

// newLoader returns a loader for a script that imports from the folder dir. confined is true for untrusted source.
func newLoader(dir string, confined bool, c *compiler, n *notices) (*loader, error) {
	declared, err := adapted.Read(guest.Files, "python")
	if err != nil {
		return nil, err
	}
	path, err := newSearchPath(dir, confined, n)
	if err != nil {
		return nil, err
	}
	graph, err := newImportGraph(path, declared)
	if err != nil {
		return nil, err
	}
	n.isApplication = graph.usesCelery
	native := &nativeBuilds{path: path, declared: declared, notices: n, versions: map[string]string{}}
	return &loader{path: path, graph: graph, compiler: c, native: native, notices: n}, nil
}

// load adds the script, everything that the script imports, and the SDK. file is the script's path below the search path's
// folder, function is the name of a handler for AWS Lambda or "", and values is the handler's config.
func (l *loader) load(ctx context.Context, file, function string, values map[string]string) error {
	source, err := bounded.Text.Read(filepath.Join(l.path.dir, file))
	if err != nil {
		return err
	}
	known := l.graph.known
	name := strings.ReplaceAll(strings.TrimSuffix(file, ".py"), ".", "_")
	for known[name] { // a script queue.py must not hide Python's own module queue
		name += "_"
	}
	known[name] = true
	sdk, err := guest.PythonSDK()
	if err != nil {
		return err
	}
	for _, m := range sdk {
		known[m.Name] = true
	}
	known["celery"] = !l.path.hasCelery() // the SDK has a stand-in of that name
	if err := l.addMain(ctx, guest.PythonModule{Name: name, File: file, Source: source}, function); err != nil {
		return err
	}
	l.graph.pending = append(l.graph.pending, l.graph.namedInConfig(values)...)
	if err := l.findAll(ctx); err != nil {
		return err
	}
	if err := l.noteForeign(ctx); err != nil {
		return err
	}
	if err := l.add(ctx, "", withOneCelery(sdk, l.graph.installed["celery"])...); err != nil {
		return err
	}
	l.keepNamedSources()
	return nil
}

// findAll follows the imports until none is left. It takes a withheld name only when no other name is pending, because the
// author's code may yet import the project's module of that name.
func (l *loader) findAll(ctx context.Context) error {
	for {
		if err := l.findPending(ctx); err != nil {
			return err
		}
		name := l.graph.nextWithheld()
		if name == "" {
			return nil
		}
		if err := l.findWithheld(ctx, name); err != nil {
			return err
		}
	}
}

// findPending adds the modules of the pending names, and the modules that those import in turn.
func (l *loader) findPending(ctx context.Context) error {
	g := l.graph
	for len(g.pending) > 0 {
		name := topLevel(g.pending[0])
		g.pending = g.pending[1:]
		if err := l.findIn(ctx, l.path.folders(), name); err != nil {
			return err
		}
		g.pending = append(g.pending, l.namedInStrings()...)
		if len(g.pending) == 0 {
			g.pending = g.withoutProjectNames(append(g.plugins(l.modules), g.acceptOptional()...))
		}
	}
	return nil
}

// findWithheld looks for a name that only packages import. It searches the installed packages, but not the project.
func (l *loader) findWithheld(ctx context.Context, name string) error {
	dir := l.path.dir
	isProject := func(folder string) bool { return sameFolder(folder, dir) } // PYTHONPATH may name the project too
	err := l.findIn(ctx, slices.DeleteFunc(slices.Clone(l.path.packages), isProject), name)
	if len(glob(dir, name+".py"))+len(glob(dir, name+"/__init__.py")) > 0 {
		l.notices.warnOnce("a package imports " + name + ", but gets no module of the project by itself; " +
			"if it needs yours, import that module in the handler")
	}
	return err
}

// findIn adds the module or package of a top-level name from the first folder that has code under that name. A missing name is
// no error here, because the script may catch the ImportError. A folder with only data counts only beside the script.
func (l *loader) findIn(ctx context.Context, folders []string, name string) error {
	l.graph.reached[name] = true
	if l.graph.known[name] {
		return nil
	}
	l.graph.known[name] = true
	var data []guest.PythonModule
	for _, folder := range folders {
		found, err := guest.PythonModules(l.path.filesOf(folder, name), name)
		if err != nil {
			return err
		}
		if name == "sqlite3" && found == nil {
			return l.add(ctx, "", sqlite)
		}
		if slices.ContainsFunc(found, isCode) {
			return l.addPackage(ctx, folder, name, found)
		}
		if folder == l.path.dir {
			data = found
		}
	}
	return l.add(ctx, l.path.dir, data...)
}

func isCode(m guest.PythonModule) bool { return m.Binary || (m.Name != "" && m.Source != nil) }

// addPackage adds the files that were found for a top-level name in a folder, or guesthand's own build of that package.
func (l *loader) addPackage(ctx context.Context, folder, name string, found []guest.PythonModule) error {
	if folder != l.path.dir || l.path.distributionOf(name).folder == l.path.dir {
		l.graph.installed[name] = true
	}
	ours, err := l.native.replace(folder, name, found)
	if err != nil {
		return err
	}
	if ours != nil {
		l.modules = append(l.modules, ours.metadata...)
		return l.add(ctx, ours.folder, ours.modules...)
	}
	if name == "django" {
		l.graph.byName = true
	}
	l.modules = append(l.modules, l.path.takeMetadata(folder, name)...)
	return l.add(ctx, folder, withoutUnused(found)...)
}

// add compiles modules from a folder, which is "" for the modules of guesthand itself, and records their imports. A syntax
// error in the script's folder ends the build. An installed package can have files for other versions of Python, so a syntax
// error there shows up only if the handler imports the file.
func (l *loader) add(ctx context.Context, folder string, modules ...guest.PythonModule) error {
	inProject := folder == l.path.dir
	if folder != "" {
		l.excluded.apply(modules)
	}
	for i, m := range modules {
		if !inProject && !path.IsAbs(m.File) {
			modules[i].File = "/" + m.File // the SDK names only files with relative paths as the place of an error
		}
	}
	results, err := l.compiler.compileAll(ctx, modules, !inProject && folder != "")
	if err != nil {
		return err
	}
	// Strings in the author's code can bring files of the project into the module. So a package that pip has installed
	// beside the script does not count as the author's code.
	var own []guest.PythonModule
	for i, m := range modules {
		if inProject && results[i].err != nil {
			return results[i].err
		}
		imports := results[i].imports
		if results[i].ok {
			imports = append(imports, l.graph.calledImports(m.Source)...)
		}
		if inProject && m.Name != "" && !l.path.isInstalled(folder, m.Name) {
			own = append(own, m)
			l.authored = append(l.authored, m.Source)
			if slices.ContainsFunc(imports, func(name string) bool { return isWithin(name, "celery") }) {
				l.graph.byName = true
			}
		}
		l.graph.follow(folder, m, imports)
	}
	l.modules = append(l.modules, modules...)
	for _, m := range own {
		if err := l.addImportedTests(ctx, m); err != nil {
			return err
		}
	}
	return nil
}

// addMain adds the module that the runtime starts: the script itself, or an entry that imports it.
func (l *loader) addMain(ctx context.Context, script guest.PythonModule, function string) error {
	if strings.Contains(script.File, "/") { // the script is inside a package, which the entry's import brings
		module := strings.TrimSuffix(strings.TrimSuffix(script.File, ".py"), "/__init__")
		l.script = strings.ReplaceAll(module, "/", ".")
		return l.add(ctx, "", pythonEntry(l.script, function))
	}
	l.script = script.Name
	if function != "" {
		if err := l.add(ctx, "", pythonEntry(script.Name, function)); err != nil {
			return err
		}
	}
	return l.add(ctx, l.path.dir, script)
}

// namedInStrings returns the modules that strings in the author's files name, if Django or Celery is in use. Both frameworks
// import settings, apps and much else by such names. Each call reads only the files that were added since the last call.
func (l *loader) namedInStrings() (names []string) {
	for ; l.graph.byName && l.searched < len(l.authored); l.searched++ {
		names = append(names, l.graph.namedModules(quotedModule, l.authored[l.searched])...)
		names = append(names, l.path.addedToPath(l.authored[l.searched])...)
	}
	return names
}

// testsImport matches an import from a folder of tests. It captures the leading dots of a relative import, and the folder's
// dotted name.
var testsImport = lazy.Regexp(`(?m)^\s*(?:from|import) (\.*)((?:\w+\.)*tests?)\b`)

// addImportedTests adds the folders of tests that one of the author's modules imports. Tests normally stay out of the
// module, but some projects use their factories in production code.
func (l *loader) addImportedTests(ctx context.Context, m guest.PythonModule) error {
	base := path.Base(m.File)
	isTest := strings.HasPrefix(base, "test") || base == "conftest.py"
	if isTest || !bytes.Contains(m.Source, []byte("test")) {
		return nil
	}
	for _, match := range testsImport.FindAllSubmatch(m.Source, -1) {
		folder := strings.ReplaceAll(string(match[2]), ".", "/")
		dots := len(match[1])
		if dots > 0 {
			folder = path.Join(m.File, strings.Repeat("../", dots), folder)
		}
		if l.graph.known[folder] || !strings.Contains(folder, "/") || glob(l.path.dir, folder) == nil {
			continue
		}
		l.graph.known[folder] = true
		modules, err := guest.PythonModules(os.DirFS(l.path.dir), folder)
		if err == nil {
			err = l.add(ctx, l.path.dir, modules...)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// contains reports whether the loader has added a module of this full name.
func (l *loader) contains(module string) bool {
	return slices.ContainsFunc(l.modules, func(m guest.PythonModule) bool { return m.Name == module })
}
