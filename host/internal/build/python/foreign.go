package python

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
)

// accelerated lists common packages whose machine code is optional, or that other packages import only if they are
// available. The build does not warn about their machine code.
var accelerated = strings.Fields(`
	_cffi_backend aiohttp bson charset_normalizer fontTools frozenlist greenlet hiredis markupsafe msgpack multidict
	pendulum propcache psycopg_binary pymongo simplejson sqlalchemy tomli tornado websockets wrapt yaml yarl`)

// noteForeign warns about the installed packages whose machine code cannot run in WebAssembly. It also adds the module
// _machine_code, from which the SDK's _foreign.py learns these packages and their alternatives.
func (l *loader) noteForeign(ctx context.Context) error {
	advice := map[string]string{}
	for _, m := range l.modules {
		name := topLevel(m.Name)
		if m.Binary && m.Code == nil && l.graph.installed[name] {
			advice[name] = ""
		}
	}
	for name := range l.graph.installed {
		for _, c := range l.graph.declared.For(name) {
			if c.Instead != "" {
				advice[name] = c.Instead
			}
		}
	}
	if len(advice) == 0 {
		return nil
	}
	l.warnOfForeign(advice)
	values, err := json.Marshal([]any{advice, slices.Sorted(maps.Keys(l.graph.installed))}) // this JSON is also valid Python
	if err != nil {
		return err
	}
	return l.add(ctx, "", guest.PythonModule{Name: "_machine_code", File: "/_machine_code.py",
		Source: fmt.Appendf(nil, "advice, installed = %s\n", values)})
}

func (l *loader) warnOfForeign(advice map[string]string) {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(advice)) {
		if slices.Contains(accelerated, name) {
			continue
		}
		text := "imported by " + cmp.Or(l.graph.firstImporter[name], "its name")
		if advice[name] != "" {
			text += "; use " + advice[name]
		}
		list = append(list, name+" ("+text+")")
	}
	if list != nil {
		l.notices.obstacle("these packages have machine code that a handler cannot run: "+strings.Join(list, ", "),
			"they can be imported, so replace only the ones that a job uses and that have no way in pure Python")
	}
}

var importInTry = lazy.Regexp(`(?m)^[ \t]*try:.*\s+(#.*\s+)*(import|from) `)

// mayLackPackages reports whether one of the author's files may catch the failed import of a package with machine code.
func (l *loader) mayLackPackages() bool {
	return slices.ContainsFunc(l.modules, func(m guest.PythonModule) bool { return m.Name == "_machine_code" }) &&
		slices.ContainsFunc(l.ownModules(), func(m guest.PythonModule) bool { return importInTry.Match(m.Source) })
}
