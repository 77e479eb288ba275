package check

import (
	"maps"
	"slices"
	"strings"

	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/imports/wasi_snapshot_preview1"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// Modules that guests import, besides abi.Module and WASI.
const (
	// ExtismModule is what plug-ins built for Extism import.
	ExtismModule = "extism:host/env"
	// EnvModule is where compilers look for functions that are defined nowhere.
	EnvModule = "env"
)

// extismUserModule holds functions that an application may offer to its own Extism plug-ins.
const extismUserModule = "extism:host/user"

// Imports holds the functions that a guest may import, by module and name.
type Imports map[string]map[string]api.FunctionDefinition

// foreign lists modules made for another host, identified by the beginning of a module name that they import.
var foreign = []struct{ module, made string }{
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
				return Refuse("the module is made %s; it imports %s.%s", f.made, im.Module, im.Name)
			}
		}
	}
	return nil
}

// checkImports refuses every import that is not a function of the host's, with the same type.
func checkImports(m *Module, s Settings) error {
	for _, im := range m.Outline.Imports {
		full := im.Module + "." + im.Name
		if im.Kind != rewrite.KindFunction {
			return Refuse("the import %s is a %s, but only functions can be imported: define it in the module", full, im.Kind)
		}
		if im.Module == extismUserModule {
			return Refuse("the import %s belongs to the application that the plug-in was made for: "+
				"use functions of %s and %s instead", full, ExtismModule, abi.Module)
		}
		names, ok := s.Imports[im.Module]
		if !ok {
			return Refuse("the import %s is unknown: import only from %s, %s and wasi_snapshot_preview1, or env.abort",
				full, abi.Module, ExtismModule)
		}
		def, ok := names[im.Name]
		if !ok {
			return unknownFunction(im, names)
		}
		if want := rewrite.Signature(def.ParamTypes(), def.ResultTypes()); im.Type != want {
			return Refuse("the import %s is declared as %s: its type is %s", full, im.Type, want)
		}
	}
	return nil
}

func unknownFunction[T any](im rewrite.Import, names map[string]T) error {
	switch im.Module {
	case wasi_snapshot_preview1.ModuleName:
		return Refuse("the import %s.%s is unknown: WASI preview 1 has no such function", im.Module, im.Name)
	case EnvModule:
		if strings.HasPrefix(im.Name, "invoke_") {
			return Refuse("the import %s.%s is unknown: Emscripten needs it for setjmp and exceptions, which are not supported; "+
				"build with -sSUPPORT_LONGJMP=0 and -fno-exceptions", im.Module, im.Name)
		}
		if strings.Contains(im.Name, "emscripten") || strings.HasPrefix(im.Name, "__syscall_") {
			return Refuse("the import %s.%s is unknown: Emscripten offers it in browsers, so link with -sPURE_WASI",
				im.Module, im.Name)
		}
		return Refuse("the import %s.%s is unknown: compilers import undefined functions from %s, "+
			"so link the library that defines %s", im.Module, im.Name, im.Module, im.Name)
	}
	return Refuse("the import %s.%s is unknown: the functions of %s are %s", im.Module, im.Name, im.Module,
		strings.Join(slices.Sorted(maps.Keys(names)), ", "))
}
