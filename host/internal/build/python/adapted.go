package python

import (
	"cmp"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
)

// assemble returns the module, with a note of what abi/guest/python/packages does to its packages. The SDK has the code
// of all those changes, so assemble takes out what is not for the installed version.
func (b *builder) assemble() ([]byte, error) {
	declared := b.declared
	present := map[string]bool{}
	for _, m := range b.modules {
		name, _, _ := strings.Cut(m.Name, ".")
		present[name] = true
	}
	for name := range b.reached {
		for _, c := range declared.For(name) {
			if present[name] && c.Kind != adapted.Library && !declared.Use(c, name, b.versionOf(name)) {
				b.leaveOut(c.Code)
			}
		}
	}
	for _, text := range declared.Warnings() {
		b.log.Warn(text)
	}
	wasm, err := guest.Python(b.modules)
	if err != nil {
		return nil, err
	}
	return declared.AppendTo(wasm)
}

// versionOf returns the version of a top-level module, or "".
func (b *builder) versionOf(name string) string {
	return cmp.Or(b.brought[name], b.distributionOf(name).version)
}

// leaveOut removes files and folders of the SDK.
func (b *builder) leaveOut(code []string) {
	for _, file := range code {
		b.modules = slices.DeleteFunc(b.modules, func(m guest.PythonModule) bool {
			return strings.HasPrefix(m.File+"/", "/"+file+"/")
		})
	}
}
