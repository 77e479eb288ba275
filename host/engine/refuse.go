package engine

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine/rewrite"
)

func refuse(format string, args ...any) error {
	return &RefusedError{Reason: fmt.Sprintf(format, args...)}
}

// refuseForNow refuses a module that may load at a later attempt.
func refuseForNow(format string, args ...any) error {
	return &RefusedError{Reason: fmt.Sprintf(format, args...), Temporary: true}
}

// invalid refuses a module because of an error from reading or compiling it.
func invalid(err error) error {
	var feature *rewrite.FeatureError
	if errors.As(err, &feature) {
		return refuse("%v: compile without them", feature)
	}
	return refuse("not a valid module: %v", err)
}

const compileForWasm = "compile it for WebAssembly, in Go with GOOS=wasip1 GOARCH=wasm, elsewhere for wasm32-wasip1"

// mistaken lists other kinds of files that people drop by mistake, identified by their first bytes.
var mistaken = []struct{ begins, what string }{
	{"\x7fELF", "a program for Linux: " + compileForWasm},
	{"MZ", "a program for Windows: " + compileForWasm},
	{"\x1f\x8b", "compressed with gzip: unpack it"},
	{"PK\x03\x04", "a zip archive: unpack it"},
	{"version https://git-lfs", "a pointer of Git LFS: git lfs pull fetches the module"},
}

// checkHeader refuses a file that does not begin like a module. It recognises common mistakes.
func checkHeader(wasm []byte) error {
	head := string(wasm[:min(len(wasm), len(rewrite.Header))])
	switch {
	case len(wasm) == 0:
		return refuse("the file is empty: it must be a WebAssembly module")
	case head == rewrite.Header:
		return nil
	case head == "\x00asm\x0d\x00\x01\x00":
		return refuse("this is a WebAssembly component: build a core module for WASI preview 1 (wasip1)")
	case strings.HasPrefix(rewrite.Header, head):
		return refuse("the file ends after %d bytes: it is incomplete", len(wasm))
	case strings.HasPrefix(head, "\x00asm"):
		return refuse("the module's format version is unknown: it must be version 1")
	}
	for _, m := range mistaken {
		if bytes.HasPrefix(wasm, []byte(m.begins)) {
			return refuse("this is %s", m.what)
		}
	}
	switch start := string(wasm[:min(len(wasm), 1024)]); {
	case strings.HasPrefix(strings.TrimLeft(start, " \t\r\n"), "(module"):
		return refuse("this is WebAssembly text: translate it first, with wat2wasm for example")
	case !strings.ContainsFunc(strings.ToValidUTF8(start, ""), isBinary):
		return refuse("this is not a WebAssembly module but text: compile the source first")
	}
	return refuse("this is not a WebAssembly module: it begins with % x, and modules begin with 00 61 73 6d",
		head[:min(4, len(head))])
}

// isBinary reports whether a character does not occur in text.
func isBinary(r rune) bool { return r < ' ' && !strings.ContainsRune("\t\n\r\f", r) }

// foreign lists modules made for another host, identified by the beginning of a module name that they import.
var foreign = []struct{ module, made string }{
	{"wasi:", "for WASI preview 2: compile for preview 1 (wasip1)"},
	{"wasi_unstable", "for WASI's obsolete first snapshot: compile for wasi_snapshot_preview1 (wasip1)"},
	{"gojs", "for a browser: compile with GOOS=wasip1 GOARCH=wasm"},
	{"__wbindgen", "for a browser, by wasm-bindgen: leave out the crate that needs it"},
	{"wbg", "for a browser, by wasm-bindgen: leave out the crate that needs it"},
}

// checkHost refuses modules that were made for another host. Their imports show that more clearly than their
// exports do.
func checkHost(imports []rewrite.Import) error {
	for _, im := range imports {
		for _, f := range foreign {
			if strings.HasPrefix(im.Module, f.module) {
				return refuse("the module is made %s; it imports %s.%s", f.made, im.Module, im.Name)
			}
		}
	}
	return nil
}

// check decides whether a module can be loaded, and in which dialect.
func (e *Engine) check(l *loadable, cfg Config) error {
	for _, step := range []func(*loadable, Config) error{
		checkDialect, e.checkImports, checkMemory, checkEntry,
	} {
		if err := step(l, cfg); err != nil {
			return err
		}
	}
	return nil
}

const (
	startExport      = "_start"
	initializeExport = "_initialize"
	memoryExport     = "memory"
)

// Types of functions that the engine calls, as rewrite.Signature writes them.
const (
	returnsNothing = "() -> ()"
	returnsI32     = "() -> i32"
	returnsI64     = "() -> i64"
)

// dialectOf finds the dialect from imports and exports. It returns "" if the module has none.
func dialectOf(o *rewrite.Outline) Dialect {
	switch {
	case slices.ContainsFunc(o.Imports, func(im rewrite.Import) bool { return im.Module == extismModule }):
		return Extism
	case o.Export(abi.HandleExport) != nil:
		return Native
	case o.Export(startExport) != nil:
		return Command
	}
	return ""
}

// checkDialect refuses a module without a dialect. A module that calls no Extism function is still a plug-in if
// the configuration names its function.
func checkDialect(l *loadable, cfg Config) error {
	info := &l.info
	switch {
	case cfg.Function != "" && info.Dialect == Native:
		return refuse("function = %q is only for Extism plug-ins, and this is a native module: remove the line", cfg.Function)
	case cfg.Function != "" && (info.Dialect != Command || cfg.Function != startExport):
		info.Dialect = Extism
	case info.Dialect == "":
		text := "the module exports neither handle nor _start: " +
			"a native module must export handle: () -> i64, and a command _start: () -> ()"
		if other := otherFunction(&l.outline); other != "" {
			text += fmt.Sprintf("; if %s takes the messages, write function = %q under [handlers.JOB]", other, other)
		}
		return refuse("%s", text)
	case info.Dialect == Command:
		if other := otherFunction(&l.outline); other != "" && cfg.Function == "" {
			info.Warning = fmt.Sprintf("messages run the main function only: if the exported function %s takes them, "+
				"write function = %q under [handlers.JOB]", other, other)
		}
	}
	return nil
}

// checkEntry finds the function that takes the messages. It checks the types of that function and of
// _initialize.
func checkEntry(l *loadable, cfg Config) error {
	entry, err := findEntry(l, cfg)
	if err != nil {
		return err
	}
	if err := checkStart(l, entry); err != nil {
		return err
	}
	l.info.Entry = entry
	if l.info.Dialect == Command || l.outline.Export(initializeExport) == nil {
		return nil
	}
	return checkExport(&l.outline, initializeExport, returnsNothing)
}

func findEntry(l *loadable, cfg Config) (string, error) {
	switch l.info.Dialect {
	case Native:
		return abi.HandleExport, checkExport(&l.outline, abi.HandleExport, returnsI64)
	case Extism:
		return chooseEntry(l, cfg.Function)
	}
	return startExport, checkExport(&l.outline, startExport, returnsNothing)
}

// goSection is a custom section that Go's own compiler writes.
const goSection = "go:buildid"

// checkStart refuses a program whose exported functions can only be called after main has begun. WASI demands
// that of every program, and Go insists on it. Plug-ins that TinyGo built as programs work without main, as they
// do in Extism.
func checkStart(l *loadable, entry string) error {
	if !isProgram(&l.outline) || entry == startExport {
		return nil
	}
	if _, isGo := l.info.Sections[goSection]; isGo || l.info.Dialect == Native {
		return refuse("the module is built as a program, and %s cannot be called in one: build a library, "+
			"in Go and TinyGo with -buildmode=c-shared, in C with -mexec-model=reactor, in Rust as a cdylib", entry)
	}
	return nil
}

// isProgram reports whether the module is built as a program: with _start, and without _initialize.
func isProgram(o *rewrite.Outline) bool {
	return o.Export(startExport) != nil && o.Export(initializeExport) == nil
}

// checkExport refuses an export that is not a function of exactly that type.
func checkExport(o *rewrite.Outline, name, want string) error {
	switch ex := o.Export(name); {
	case ex.Kind != rewrite.KindFunction:
		return refuse("the export %s is a %s: it must be a function %s", name, ex.Kind, want)
	case ex.Type != want:
		return refuse("the exported function %s has the type %s: it must be %s", name, ex.Type, want)
	}
	return nil
}

func exportsFunction(o *rewrite.Outline, name, typ string) bool {
	ex := o.Export(name)
	return ex != nil && ex.Type == typ
}

func checkMemory(l *loadable, cfg Config) error {
	ex := l.outline.Export(memoryExport)
	switch {
	case l.info.Dialect == Extism && l.outline.Memory == nil: // it works on the host's blocks
	case l.outline.Memory == nil:
		return refuse("the module has no memory: export one under the name memory")
	case l.info.Dialect != Extism && (ex == nil || ex.Kind != rewrite.KindMemory):
		return refuse("the module's memory is not exported: export it under the name memory")
	case l.info.MinMemory > cfg.Memory:
		return refuse("the module needs %s of memory to start, and the limit is %s: raise memory under [handlers.JOB]",
			sizeText(l.info.MinMemory), sizeText(cfg.Memory))
	}
	return nil
}

// checkImports refuses every import that is not a function of the host's, with the same type.
func (e *Engine) checkImports(l *loadable, _ Config) error {
	for _, im := range l.outline.Imports {
		full := im.Module + "." + im.Name
		if im.Kind != rewrite.KindFunction {
			return refuse("the import %s is a %s, but only functions can be imported: define it in the module", full, im.Kind)
		}
		if im.Module == extismUserModule {
			return refuse("the import %s belongs to the application that the plug-in was made for: "+
				"use functions of %s and %s instead", full, extismModule, abi.Module)
		}
		names, ok := e.metered.imports[im.Module]
		if !ok {
			return refuse("the import %s is unknown: import only from %s, %s and wasi_snapshot_preview1, or env.abort",
				full, abi.Module, extismModule)
		}
		def, ok := names[im.Name]
		if !ok {
			return unknownFunction(im, names)
		}
		if want := rewrite.Signature(def.ParamTypes(), def.ResultTypes()); im.Type != want {
			return refuse("the import %s is declared as %s: its type is %s", full, im.Type, want)
		}
	}
	return nil
}

func unknownFunction[T any](im rewrite.Import, names map[string]T) error {
	switch im.Module {
	case wasi_snapshot_preview1.ModuleName:
		return refuse("the import %s.%s is unknown: WASI preview 1 has no such function", im.Module, im.Name)
	case envModule:
		if strings.Contains(im.Name, "emscripten") || strings.HasPrefix(im.Name, "__syscall_") {
			return refuse("the import %s.%s is unknown: Emscripten offers it in browsers, so link with -sPURE_WASI",
				im.Module, im.Name)
		}
		return refuse("the import %s.%s is unknown: compilers import undefined functions from %s, "+
			"so link the library that defines %s", im.Module, im.Name, im.Module, im.Name)
	}
	return refuse("the import %s.%s is unknown: the functions of %s are %s", im.Module, im.Name, im.Module,
		strings.Join(slices.Sorted(maps.Keys(names)), ", "))
}
