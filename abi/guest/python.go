package guest

import (
	"bytes"
	"compress/gzip"
	"embed"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
)

//go:embed python/engine/runtime.wasm.gz
var pythonPacked []byte

//go:embed python/engine/compile.py
var pythonCompiler string

//go:embed all:python/lib all:python/stdlib all:python/platforms all:python/packages
var pythonFiles embed.FS

// PythonModule is a module of Python for the runtime's importer, or a data file of a package.
type PythonModule struct {
	Name    string // "jinja2.filters"; "": a data file
	File    string // its name in tracebacks; a script's own files have relative ones
	Package bool   // it can contain other modules
	// Binary says that it is machine code. With Code, that is a shared library of WebAssembly, which is merged into the
	// interpreter. Without, importing it is an error, whose text Source can have.
	Binary bool
	Source []byte
	Code   []byte // the compiled Source; nil: each start compiles it
	// LeftOut says why a data file is listed without its content, or is "". Reading such a file fails the run with this text.
	LeftOut string
}

// PythonModules returns the module or package of this name below a folder, and all that a package contains except
// its tests: modules and data files. The result is empty if there is none.
func PythonModules(folder fs.FS, name string) (modules []PythonModule, err error) {
	if _, err := fs.Stat(folder, name); err == nil {
		err = fs.WalkDir(folder, name, func(file string, d fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			// django.test holds no tests, and many apps import its signals.
			skipped := slices.Contains([]string{"__pycache__", "tests", "test"}, d.Name())
			if d.IsDir() && skipped && file != "django/test" && (file != name || name == "__pycache__") {
				return fs.SkipDir
			}
			m, ok, err := pythonModule(folder, file, d.IsDir())
			if ok {
				modules = append(modules, m)
			}
			return err
		})
		return withoutTwins(modules), err
	}
	files, err := fs.Glob(folder, name+".*")
	for _, file := range files {
		if info, err := fs.Stat(folder, file); err == nil && info.IsDir() { // pycurl.libs
			continue
		}
		m, ok, err := pythonModule(folder, file, false)
		if err != nil {
			return nil, err
		}
		if ok && m.Name != "" {
			modules = append(modules, m)
		}
	}
	return withoutTwins(modules), err
}

// withoutTwins keeps the module that can run if several have one name. Cython and mypyc leave machine code beside its
// source, and a folder of data can have the name of a module.
func withoutTwins(modules []PythonModule) []PythonModule {
	rank := func(m PythonModule) int {
		switch {
		case m.isLibrary():
			return 3
		case m.Source != nil:
			return 2
		case m.Binary:
			return 1
		}
		return 0
	}
	best := map[string]int{}
	for _, m := range modules {
		best[m.Name] = max(best[m.Name], rank(m))
	}
	return slices.DeleteFunc(modules, func(m PythonModule) bool { return m.Name != "" && rank(m) < best[m.Name] })
}

// pythonModule reads a file or the folder of a package. ok is false for files of other kinds.
func pythonModule(folder fs.FS, file string, isDir bool) (m PythonModule, ok bool, err error) {
	base, kind, _ := strings.Cut(path.Base(file), ".") // _speedups.cpython-313-x86_64-linux-gnu.so
	m = PythonModule{Name: strings.ReplaceAll(path.Join(path.Dir(file), base), "/", "."), File: file, Package: isDir}
	switch {
	case isDir:
		m.File = path.Join(file, "__init__.py")
		m.Source, err = fs.ReadFile(folder, m.File)
		if errors.Is(err, fs.ErrNotExist) { // allowed since Python 3.3
			return m, true, nil
		}
		return m, true, err
	case base == "__init__":
		return m, false, nil
	case kind == "py":
		m.Source, err = fs.ReadFile(folder, file)
		return m, true, err
	}
	switch path.Ext(file) {
	case ".so", ".pyd":
		m.Binary = true
		m.Code, err = sharedLibrary(folder, file)
		return m, true, err
	case ".pyc", ".pyi", ".pyx", ".pxd", ".c", ".h", ".cpp":
		return m, false, nil
	}
	m.Name = ""
	m.Source, err = fs.ReadFile(folder, file)
	return m, true, err
}

// PythonSDK returns the modules that every script needs: the SDK, and what connects Python's own library and other
// people's packages to the host.
func PythonSDK() (modules []PythonModule, err error) {
	packages, err := fs.Glob(pythonFiles, "python/packages/*")
	if err != nil {
		return nil, err
	}
	for _, folder := range append([]string{"python/lib", "python/stdlib", "python/platforms"}, packages...) {
		found, err := embeddedModules(folder)
		if err != nil {
			return nil, err
		}
		modules = append(modules, found...)
	}
	isForTests := func(m PythonModule) bool { return strings.HasPrefix(m.File, "/guesthand/_kit/") }
	return slices.DeleteFunc(modules, isForTests), nil
}

// embeddedModules returns the modules and packages in a folder of pythonFiles.
func embeddedModules(folder string) (modules []PythonModule, err error) {
	lib, err := fs.Sub(pythonFiles, folder)
	if err != nil {
		return nil, err
	}
	entries, err := fs.ReadDir(lib, ".")
	for _, entry := range entries {
		if !entry.IsDir() && path.Ext(entry.Name()) != ".py" {
			continue
		}
		found, err := PythonModules(lib, strings.TrimSuffix(entry.Name(), ".py"))
		if err != nil {
			return nil, err
		}
		modules = append(modules, found...)
	}
	for i, m := range modules {
		modules[i].File = "/" + m.File
	}
	return modules, err
}

// Python returns a module of WebAssembly that runs the first of the modules as a script. The others are what it
// imports, and the SDK.
func Python(modules []PythonModule) ([]byte, error) {
	modules, err := withSupplied(modules)
	if err != nil {
		return nil, err
	}
	runtime, err := pythonRuntimeFor(modules)
	if err != nil {
		return nil, err
	}
	// The first section of a name counts, so a module of the author can take the place of one in the library. The code
	// comes before all of them, because a host then need not copy it.
	code := codeSize(runtime)
	wasm := slices.Clone(runtime[:code])
	for _, m := range modules {
		if m.Name != "" {
			wasm = appendSection(wasm, "py."+m.Name, m.section())
		} else if m.LeftOut != "" {
			wasm = appendSection(wasm, "omitted.file."+path.Join("/", m.File), []byte(m.LeftOut))
		} else {
			wasm = appendSection(wasm, "file."+path.Join("/", m.File), m.Source)
		}
	}
	wasm = append(appendFolders(wasm, modules), runtime[code:]...)
	script := modules[0]
	wasm = appendSection(wasm, scriptSection, script.Source)
	return appendSection(wasm, scriptSection+".name", []byte(script.Name)), nil
}

// appendFolders appends a section for each folder, with its entries in the form that stdlib/_files.py reads.
func appendFolders(wasm []byte, modules []PythonModule) []byte {
	folders := map[string]map[string]string{} // the size of each file; "" for a folder
	for _, m := range modules {
		if m.Package && m.Source == nil { // it has no __init__.py
			continue
		}
		size := fmt.Sprint(len(m.Source))
		for file := path.Join("/", m.File); file != "/"; file = path.Dir(file) {
			if folders[path.Dir(file)] == nil {
				folders[path.Dir(file)] = map[string]string{}
			}
			folders[path.Dir(file)][path.Base(file)] = size
			size = ""
		}
	}
	for _, folder := range slices.Sorted(maps.Keys(folders)) {
		var listing []byte
		for _, name := range slices.Sorted(maps.Keys(folders[folder])) {
			listing = fmt.Appendf(listing, "\x00%s/%s", name, folders[folder][name])
		}
		wasm = appendSection(wasm, "folder."+folder, listing)
	}
	return wasm
}

// section returns the content of a section for the importer: a byte of flags, and the code or its source.
func (m PythonModule) section() []byte {
	const isPackage, isSource, isBinary = 1, 2, 8
	var flags byte
	if m.Package {
		flags |= isPackage
	}
	if m.Binary {
		flags |= isBinary
	}
	if m.Code != nil && !m.Binary {
		return append([]byte{flags}, m.Code...)
	}
	return slices.Concat([]byte{flags | isSource}, []byte(m.File+"\n"), m.Source)
}

func gunzip(packed []byte) ([]byte, error) {
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(r)
}

// PythonLibrary returns the names of the modules and packages that Python itself has. It leaves out modules that
// are part of the interpreter, like math.
func PythonLibrary() (map[string]bool, error) {
	wasm, err := pythonRuntime()
	names := map[string]bool{}
	for name := range sections(wasm) {
		if module, ok := strings.CutPrefix(name, "py."); ok {
			names[module] = true
		}
	}
	return names, err
}

// PythonCompiler returns a module of WebAssembly that compiles Python. Each message is a source file, after a line
// with the name for tracebacks. The result is a line with the names of the modules that it imports, and then the
// code. An error in the source is a permanent error.
func PythonCompiler() ([]byte, error) {
	wasm, err := pythonRuntime()
	if err != nil {
		return nil, err
	}
	return appendSection(wasm, "py._main", PythonModule{Source: []byte(pythonCompiler)}.section()), nil
}

// PythonCompilerScript returns the compiler as a script for CPython 3.13. It reads the messages from standard input and
// writes the results, each after its size as four bytes, big-endian. After an error, the result is empty.
func PythonCompilerScript() string { return pythonCompiler }
