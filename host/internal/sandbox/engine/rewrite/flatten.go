package rewrite

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
)

// FlattenedSection is the custom section that Flatten adds. Its first line is the guest's entry. Each further line is a
// function that the guest imports, as MODULE.NAME.
const FlattenedSection = "guesthand.flattened"

// The interfaces that can take a message.
const (
	runInterface   = "wasi:cli/run"
	serveInterface = "wasi:http/incoming-handler"
)

const preview1 = "wasi_snapshot_preview1"

// NeedsFlattening reports whether a file is a component, or a core module that imports interfaces of WASI 0.2 or later.
func NeedsFlattening(wasm []byte) bool {
	secs, _ := split(wasm) // a damaged module has none, and is refused later
	return isComponent(wasm) || slices.ContainsFunc(secs, func(s section) bool { return s.id == secImport && importsWASI(s.reader()) })
}

// importsWASI searches an import section. It keeps no import, because it runs before the limits for compiling apply.
func importsWASI(r *reader) bool {
	var m module
	for n := r.count(4); n > 0 && r.err == nil; n-- {
		if bytes.HasPrefix(r.bytes(r.count(1)), []byte("wasi:")) {
			return true
		}
		r.bytes(r.count(1))
		switch Kind(r.byte()) {
		case KindFunction:
			r.u32()
		case KindTable:
			m.table(r)
		case KindMemory:
			m.limits(r)
		case KindGlobal:
			r.globalType()
		default: // it is refused in any case
			return false
		}
	}
	return false
}

// Flatten links such a file and an adapter into one core module, which imports only what the adapter imports. The adapter is
// a shared library that serves WASI 0.2 from within the guest; flatten_adapter.go has what it imports and exports.
//
// The input may be hostile. The effort follows its size. The result is checked, metered and validated like any module, so
// a mistake here can break that guest, but neither its sandbox nor its limits.
func Flatten(wasm, adapter []byte) ([]byte, error) {
	secs, modules, err := coreModules(wasm)
	if err != nil {
		return nil, err
	}
	pages, err := guestPages(modules)
	if err != nil {
		return nil, err
	}
	f := &flattener{linker: newLinker(), imported: map[string]bool{}}
	if pages, err = f.addAdapter(adapter, pages); err != nil {
		return nil, err
	}
	var g guest
	if isComponent(wasm) {
		g, err = f.addComponent(secs)
	} else {
		g, err = f.addBare(wasm)
	}
	if err != nil {
		return nil, err
	}
	exports, err := f.join(g)
	if err != nil {
		return nil, err
	}
	out, err := f.encode(pages, exports)
	if err != nil {
		return nil, err
	}
	facts := strings.Join(append([]string{g.entryName}, slices.Sorted(maps.Keys(f.imported))...), "\n")
	out = wasmsection.Append(out, FlattenedSection, []byte(facts))
	for _, s := range secs {
		if r := s.reader(); s.id == secCustom && outlivesLinking(r.name()) && r.err == nil {
			out = append(out, s.raw...)
		}
	}
	return out, nil
}

// outlivesLinking reports whether a custom section still holds for the merged module.
func outlivesLinking(name string) bool {
	return name != nameSection && !strings.HasPrefix(name, ".debug_") && !strings.HasPrefix(name, "component-")
}

// flattener links a guest with the adapter.
type flattener struct {
	*linker
	adapter
	items    int             // of a component, so far
	imported map[string]bool // for FlattenedSection
	native   bool            // one of the core modules exports handleExport
}

// guest is what the adapter and the host call in a guest.
type guest struct {
	entryName  string // runInterface, serveInterface or handleExport; "" if nothing takes the messages
	entry      *entity
	postReturn *entity            // follows each call of the entry, or nil
	exports    map[string]*entity // the other exports of a core module
}

// coreModules returns the sections of a file, and its core modules.
func coreModules(wasm []byte) (secs []section, modules [][]byte, err error) {
	if secs, err = splitAny(wasm); err != nil || !isComponent(wasm) {
		return secs, [][]byte{wasm}, err
	}
	for _, s := range secs {
		switch s.id {
		case compCoreModule:
			modules = append(modules, s.body)
		case compComponent:
			nested, err := splitComponent(s.body, s.off)
			if err != nil {
				return nil, nil, err
			}
			if slices.ContainsFunc(nested, func(s section) bool { return s.id == compCoreModule || s.id == compComponent }) {
				return nil, nil, errComposed
			}
		}
	}
	if len(modules) > maxCoreModules {
		return nil, nil, beyondError(fmt.Sprintf("a component may have %d core modules", maxCoreModules))
	}
	return secs, modules, nil
}

// guestPages returns the initial size of the memory that one of the modules defines.
func guestPages(modules [][]byte) (uint32, error) {
	all := &module{}
	for _, wasm := range modules {
		secs, err := split(wasm)
		if err != nil {
			return 0, err
		}
		for _, s := range secs {
			r := s.reader()
			if s.id == secMemory {
				all.readMemories(r)
			} else if s.id == secCustom && isGo(r.name(), r.rest()) {
				return 0, errGo
			}
			if err := cmp.Or(r.err, all.unsupported); err != nil {
				return 0, err
			}
		}
	}
	switch len(all.memories) {
	case 0:
		return 0, nil
	case 1:
		return all.memories[0].min, nil
	}
	return 0, errComposed
}

// instantiateGuest adds a core module of the guest, and returns its exports.
func (f *flattener) instantiateGuest(wasm []byte, resolve resolver) (map[string]*entity, error) {
	in, err := f.instantiate(wasm, func(im Import) (*entity, error) {
		if im.Module == preview1 && im.Name == "proc_exit" { // the adapter of a toolchain would cut the code down to one bit
			return cmp.Or(f.served[preview1+"#proc_exit"], f.fromHost(im)), nil
		}
		return resolve(im)
	})
	if err != nil {
		return nil, err
	}
	exports, err := in.exported()
	if err == nil {
		f.keepExitCodes(in, exports)
		f.native = f.native || exports[handleExport] != nil
	}
	return exports, err
}

func (f *flattener) addComponent(secs []section) (guest, error) {
	exports, err := f.readComponent(secs, nil)
	if err != nil {
		return guest{}, err
	}
	names := slices.Sorted(maps.Keys(exports))
	// The runtime of JavaScript exports both, also if its script only answers requests.
	for _, entry := range [][2]string{{serveInterface, "handle"}, {runInterface, "run"}} {
		for _, name := range names {
			if it := exports[name].members[entry[1]]; unversioned(name) == entry[0] && it != nil && it.core != nil {
				return guest{entryName: entry[0], entry: it.core, postReturn: it.postReturn}, nil
			}
		}
	}
	if f.native && len(names) == 0 {
		return guest{}, errWrapped
	}
	return guest{}, noEntry(append(names, "")[0])
}

// addBare adds a core module for WASI 0.2 that no toolchain has wrapped into a component. It may import from the host too.
func (f *flattener) addBare(wasm []byte) (guest, error) {
	realloc := f.trap("an allocator that is missing: export "+reallocExport, reallocType)
	exports, err := f.instantiateGuest(wasm, func(im Import) (*entity, error) {
		isInterface := strings.Contains(im.Module, ":") && !strings.HasPrefix(im.Module, "extism:")
		switch {
		case im.Kind != KindFunction:
			return nil, refusef("the import %.200s.%.200s is a %s, but only functions can be imported: define it in the module",
				im.Module, im.Name, im.Kind)
		case !isInterface:
			f.imported[im.Module+"."+im.Name] = true
			return cmp.Or(f.served[im.Module+"#"+im.Name], f.fromHost(im)), nil
		case strings.HasPrefix(im.Name, "[resource-drop]"):
			return f.served[adapterDrop], checkVersion(im.Module)
		}
		if err := checkVersion(im.Module); err != nil {
			return nil, err
		}
		return f.lower(im.Module, im.Name, realloc)
	})
	if err != nil {
		return guest{}, err
	}
	if own := exports[reallocExport]; own != nil {
		if err := f.forward(realloc, own, reallocExport); err != nil {
			return guest{}, err
		}
	}
	return f.bareGuest(exports)
}

// bareGuest finds the entry among the exports of a core module.
func (f *flattener) bareGuest(exports map[string]*entity) (guest, error) {
	g := guest{exports: map[string]*entity{}}
	lifted := map[string]string{} // by the name without a version
	for _, name := range slices.Sorted(maps.Keys(exports)) {
		iface, function, isLifted := strings.Cut(name, "#")
		if err := checkVersion(iface); err != nil {
			return guest{}, err
		}
		if isLifted {
			lifted[unversioned(iface)+"#"+function] = name
		} else if name != reallocExport && name != mainExport && name != startExport {
			g.exports[name] = exports[name]
		}
	}
	run, serve, start := lifted[runInterface+"#run"], lifted[serveInterface+"#handle"], exports[startExport]
	switch {
	case exports[handleExport] != nil:
		if exports[initializeExport] == nil && (run != "" || start != nil) {
			return guest{}, errProgram
		}
		g.entryName, g.entry = handleExport, exports[handleExport]
	case serve != "":
		g.entryName, g.entry, g.postReturn = serveInterface, exports[serve], exports["cabi_post_"+serve]
	case run != "":
		g.entryName, g.entry, g.postReturn = runInterface, exports[run], exports["cabi_post_"+run]
	case start != nil:
		g.entryName = runInterface
		g.entry = f.function(startExport, toI32, func(d []byte) []byte { return append(f.call(d, start), opI32Const, 0) })
		return g, f.checkType(start, f.intern(funcType{}), startExport)
	}
	return g, nil
}
