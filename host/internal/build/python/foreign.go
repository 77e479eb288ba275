package python

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi/guest"
)

// accelerated has common packages that do as well without their machine code, or that others only try. The build does
// not warn of them.
var accelerated = strings.Fields(`
	_cffi_backend aiohttp bson charset_normalizer fontTools frozenlist greenlet hiredis markupsafe msgpack multidict
	pendulum propcache psycopg_binary pymongo simplejson sqlalchemy tomli tornado websockets wrapt yaml yarl`)

// noteForeign warns of all installed packages with machine code that cannot run, and tells _foreign.py of them.
func (b *builder) noteForeign() error {
	advice := map[string]string{}
	for _, m := range b.modules {
		if name := topLevel(m.Name); m.Binary && m.Code == nil && b.others[name] {
			advice[name] = ""
		}
	}
	for name := range b.others {
		for _, c := range b.declared.For(name) {
			if c.Instead != "" {
				advice[name] = c.Instead
			}
		}
	}
	if len(advice) == 0 {
		return nil
	}
	b.warnOfForeign(advice)
	values, err := json.Marshal([]any{advice, slices.Sorted(maps.Keys(b.others))}) // Python reads that too
	if err != nil {
		return err
	}
	return b.add("", guest.PythonModule{Name: "_machine_code", File: "/_machine_code.py",
		Source: fmt.Appendf(nil, "advice, installed = %s\n", values)})
}

func (b *builder) warnOfForeign(advice map[string]string) {
	var list []string
	for _, name := range slices.Sorted(maps.Keys(advice)) {
		if slices.Contains(accelerated, name) {
			continue
		}
		text := "imported by " + cmp.Or(b.importer[name], "its name")
		if advice[name] != "" {
			text += "; use " + advice[name]
		}
		list = append(list, name+" ("+text+")")
	}
	if list != nil {
		b.obstacle("these packages have machine code that a handler cannot run: "+strings.Join(list, ", "),
			"they can be imported, so replace only the ones that a job uses and that have no way in pure Python")
	}
}
