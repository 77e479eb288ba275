package author

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/hint"
	"github.com/guesthand/guesthand/host/saved"
)

// pythonBuild collects and compiles the modules of a Python handler.
type pythonBuild struct {
	ctx      context.Context
	compiler *engine.Module
	cache    string          // a folder with compiled files, because a large package takes seconds; "": none
	dir      string          // the script's folder
	packages []string        // folders where packages are installed
	known    map[string]bool // modules that Python itself has, and names that were looked up
	imported []string        // the names still to look up
	own      [][]byte        // the author's source files that namedForDjango has not read yet
	django   bool            // it is among the modules
	modules  []guest.PythonModule
}

// buildPython returns a module that runs a script, with the modules and packages that it imports.
func buildPython(ctx context.Context, e *engine.Engine, file, function string) ([]byte, error) {
	wasm, err := guest.PythonCompiler()
	if err != nil {
		return nil, err
	}
	// A file can need more memory and time than a message usually does.
	compiler, err := e.Load(ctx, wasm, engine.Config{Job: "build", Memory: 512 << 20, Result: 64 << 20, Timeout: time.Minute})
	if err != nil {
		return nil, err
	}
	defer compiler.Close()
	library, err := guest.PythonLibrary()
	if err != nil {
		return nil, err
	}
	dir, script, err := pythonPlace(file)
	if err != nil {
		return nil, err
	}
	b := pythonBuild{ctx: ctx, compiler: compiler, cache: pythonCache(wasm), dir: dir, packages: pythonPackages(dir), known: library}
	if err := b.addScript(script, function); err != nil {
		return nil, err
	}
	return guest.Python(b.modules)
}

// missingPackage returns a hint if a script cannot start because a package is not installed, or "".
func missingPackage(err error) string {
	_, name, missing := strings.Cut(err.Error(), "ModuleNotFoundError: No module named '")
	if !missing {
		return ""
	}
	name, _, _ = strings.Cut(name, "'")
	if name == "psycopg2" || name == "asyncpg" {
		return name + " is written in C and cannot run; use psycopg 3: " +
			hint.Command("pip install --target packages", "psycopg").String() +
			" (for SQLAlchemy, begin the URL with postgresql+psycopg://)"
	}
	return "install the package beside the script, for example with " + hint.Command("pip install --target packages", name).String()
}

// pythonPackages returns the folders with installed packages: PYTHONPATH, the folder packages beside the script, and
// the virtual environment in use or beside the script.
func pythonPackages(dir string) []string {
	folders := append(filepath.SplitList(os.Getenv("PYTHONPATH")), filepath.Join(dir, "packages"))
	for _, env := range []string{os.Getenv("VIRTUAL_ENV"), filepath.Join(dir, ".venv"), filepath.Join(dir, "venv")} {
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
func (b *pythonBuild) addScript(file, function string) error {
	source, err := os.ReadFile(filepath.Join(b.dir, file))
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
	if err := b.addMain(guest.PythonModule{Name: name, File: file, Source: source}, function); err != nil {
		return err
	}
	for len(b.imported) > 0 {
		name, _, _ := strings.Cut(b.imported[0], ".")
		b.imported = b.imported[1:]
		if err := b.find(name); err != nil {
			return err
		}
		b.imported = append(b.imported, b.namedForDjango()...)
	}
	return b.add("", sdk...)
}

// find adds a module of the script's folder or an installed package. If there is none of this name, the import will
// fail when the script starts, unless the script expects that. A folder without modules counts only beside the script.
func (b *pythonBuild) find(name string) error {
	if b.known[name] {
		return nil
	}
	b.known[name] = true
	var data []guest.PythonModule
	for _, folder := range append([]string{b.dir}, b.packages...) {
		modules, err := guest.PythonModules(os.DirFS(folder), name)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(modules, func(m guest.PythonModule) bool { return m.Binary || m.Name != "" && m.Source != nil }) {
			b.django = b.django || name == "django"
			modules = slices.DeleteFunc(modules, unreadByDjango)
			return errors.Join(b.add(folder, modules...), b.addVersion(folder, name))
		}
		if folder == b.dir {
			data = modules
		}
	}
	return b.add(b.dir, data...)
}

// addVersion adds the description of the distribution that installed a package, for importlib.metadata.
func (b *pythonBuild) addVersion(folder, name string) error {
	for _, list := range within(folder, "*.dist-info/RECORD") {
		files, err := os.ReadFile(list)
		if err != nil {
			return err
		}
		files = append([]byte("\n"), files...)
		if !bytes.Contains(files, []byte("\n"+name+"/")) && !bytes.Contains(files, []byte("\n"+name+".py,")) {
			continue
		}
		info := filepath.Dir(list)
		metadata, err := os.ReadFile(filepath.Join(info, "METADATA"))
		if err != nil {
			return err
		}
		head, _, _ := bytes.Cut(metadata, []byte("\n\n")) // a long text follows
		b.modules = append(b.modules, guest.PythonModule{File: path.Join(filepath.Base(info), "METADATA"), Source: append(head, '\n')})
	}
	return nil
}

// add compiles modules from a folder. An error in the author's own files ends the build. A package can have files for
// other versions of Python, so there it is an error only if something imports the file.
func (b *pythonBuild) add(folder string, modules ...guest.PythonModule) error {
	for _, m := range modules {
		if folder != b.dir && !path.IsAbs(m.File) {
			m.File = "/" + m.File // so that the SDK does not name it as the place of an error
		}
		if err := b.compile(&m); err != nil && (folder == b.dir || b.ctx.Err() != nil) {
			return err
		}
		if folder == b.dir && m.Name != "" {
			b.own = append(b.own, m.Source)
			b.django = b.django || bytes.Contains(m.Source, []byte("Celery(")) // it also imports by names in strings
		}
		b.modules = append(b.modules, m)
	}
	return nil
}

// compile sets the module's code, and remembers what it imports.
func (b *pythonBuild) compile(m *guest.PythonModule) error {
	if m.Binary || m.Name == "" {
		return nil
	}
	source, encodingErr := saved.Text(m.Source)
	switch {
	case encodingErr == nil:
		m.Source = source
	case !errors.Is(encodingErr, saved.ErrNotUTF8): // else its first lines may name its encoding to Python
		return fmt.Errorf("%s %w", m.File, encodingErr)
	}
	file := append([]byte(m.File+"\n"), m.Source...)
	kept := filepath.Join(b.cache, fmt.Sprintf("%x", sha256.Sum256(file)))
	output, err := os.ReadFile(kept)
	if err != nil {
		if output, err = b.runCompiler(m.File, file); err != nil {
			if encodingErr != nil {
				return fmt.Errorf("%w; %s %w", err, m.File, encodingErr)
			}
			return err
		}
		if b.cache != "" && replaceFile(kept, output) != nil {
			b.cache = "" // the next build takes longer
		}
	}
	imports, code, _ := bytes.Cut(output, []byte("\n"))
	m.Code = code
	b.imported = append(b.imported, strings.Fields(string(imports))...)
	b.imported = append(b.imported, b.calledImports(m.Source)...)
	return nil
}

func (b *pythonBuild) runCompiler(name string, file []byte) ([]byte, error) {
	if err := b.compiler.Start(b.ctx); err != nil { // only the first call starts an interpreter
		return nil, err
	}
	r := b.compiler.Run(&engine.Call{Input: engine.Input{Payload: file}})
	switch {
	case r.End.Cause != abi.Returned:
		return nil, fmt.Errorf("compile %s: %s", name, r.End.Text)
	case r.End.Word() != "success":
		return nil, errors.New(r.End.Text)
	}
	return r.Output, nil
}

// pythonCache returns a folder for what this compiler has compiled, or "".
func pythonCache(compiler []byte) string {
	dir, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	dir = filepath.Join(dir, "guesthand", fmt.Sprintf("python-%.8x", sha256.Sum256(compiler)))
	if os.MkdirAll(dir, 0o700) != nil {
		return ""
	}
	return dir
}
