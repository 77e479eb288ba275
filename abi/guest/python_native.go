package guest

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync"

	"github.com/guesthand/guesthand/abi/guest/internal/link"
)

// pythonInterpreter returns the interpreter as it was built, with the exports that libraries use.
var pythonInterpreter = sync.OnceValues(func() ([]byte, error) { return gunzip(pythonPacked) })

// pythonRuntime returns the interpreter for handlers without libraries.
var pythonRuntime = sync.OnceValues(func() ([]byte, error) { return mergedRuntime(nil) })

func mergedRuntime(libraries []link.Library) ([]byte, error) {
	interpreter, err := pythonInterpreter()
	if err != nil {
		return nil, err
	}
	wasm, err := link.Merge(interpreter, libraries)
	return slices.Clip(wasm), err // so that appending copies it
}

// pythonRuntimeFor returns the interpreter with the shared libraries among the modules.
func pythonRuntimeFor(modules []PythonModule) ([]byte, error) {
	var libraries []link.Library
	for _, m := range modules {
		if m.isLibrary() {
			libraries = append(libraries, link.Library{Module: m.Name, Wasm: m.Code})
		}
	}
	if libraries == nil {
		return pythonRuntime()
	}
	return mergedRuntime(libraries)
}

func (m PythonModule) isLibrary() bool { return m.Binary && m.Code != nil }

// sharedLibrary returns an extension module if it is made for this interpreter, and else nil.
func sharedLibrary(folder fs.FS, file string) ([]byte, error) {
	if !strings.HasSuffix(file, ".cpython-313-wasm32-wasi.so") {
		return nil, nil
	}
	return fs.ReadFile(folder, file)
}

// suppliedLibraries are for callers of Python that name one of these modules without its code.
var suppliedLibraries = map[string]string{
	"_sqlite3":     "python/native/sqlite/sqlite-3.46.1.zip",
	"PIL._imaging": "python/native/pillow/pillow-11.1.0.zip",
}

// withSupplied appends the suppliedLibraries that the modules ask for.
func withSupplied(modules []PythonModule) ([]PythonModule, error) {
	all := slices.Clip(modules)
	for _, m := range modules {
		file, ok := suppliedLibraries[m.Name]
		if !ok || !m.Binary || m.isLibrary() {
			continue
		}
		top, _, _ := strings.Cut(m.Name, ".")
		found, err := zippedModules(file, top)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		all = append(all, found...)
	}
	return all, nil
}

func zippedModules(file, name string) ([]PythonModule, error) {
	data, err := Files.ReadFile(file)
	if err != nil {
		return nil, err
	}
	folder, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	if err != nil {
		return nil, err
	}
	modules, err := PythonModules(folder, name)
	for i, m := range modules {
		modules[i].File = "/" + m.File
	}
	return modules, err
}
