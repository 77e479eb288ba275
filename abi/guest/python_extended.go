package guest

import (
	_ "embed"
	"slices"
)

//go:embed python/engine/extended.wasm.gz
var pythonExtendedPacked []byte

// pythonRuntimeFor returns the interpreter for these modules, with the library. The larger one has SQLite and Pillow.
// It takes longer to compile, so a handler only gets it for their machine code.
func pythonRuntimeFor(modules []PythonModule) ([]byte, error) {
	plain, err := pythonRuntime()
	if err != nil || !slices.ContainsFunc(modules, func(m PythonModule) bool {
		return m.Binary && (m.Name == "_sqlite3" || m.Name == "PIL._imaging")
	}) {
		return plain, err
	}
	wasm, err := gunzip(pythonExtendedPacked)
	for name, data := range sections(plain) {
		wasm = appendSection(wasm, name, data)
	}
	return wasm, err
}
