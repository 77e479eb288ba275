package python

import (
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/build/adapted"
)

// link joins the loaded modules and the interpreter. It also records in the module which changes from
// abi/guest/python/packages apply to the handler's packages. The SDK has the code of all those changes, so link removes the code
// of each change that is not meant for the installed version.
func (l *loader) link() ([]byte, error) {
	declared := l.graph.declared
	present := map[string]bool{}
	for _, m := range l.modules {
		present[topLevel(m.Name)] = true
	}
	for name := range l.graph.reached {
		for _, c := range declared.For(name) {
			if present[name] && c.Kind != adapted.Library && !declared.Use(c, name, l.native.versionOf(name)) {
				l.leaveOut(c.Code)
			}
		}
	}
	for _, text := range declared.Warnings() {
		l.notices.warn(text)
	}
	wasm, err := guest.Python(l.modules)
	if err != nil {
		return nil, err
	}
	return declared.AppendTo(wasm)
}

// leaveOut removes the named files and folders of the SDK from the modules.
func (l *loader) leaveOut(code []string) {
	for _, file := range code {
		l.modules = slices.DeleteFunc(l.modules, func(m guest.PythonModule) bool {
			return strings.HasPrefix(m.File+"/", "/"+file+"/")
		})
	}
}
