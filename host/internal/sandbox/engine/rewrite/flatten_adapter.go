package rewrite

import (
	"errors"
	"fmt"
	"maps"
)

// The adapter exports each function of WASI as INTERFACE#FUNCTION, without a version. It also exports these.
const (
	adapterDrop     = "drop"      // drops any resource
	adapterExitCode = "exit_code" // see flatten_exit.go
)

// entryKinds has, for each kind of entry, the name under which the adapter imports it from adapterGuest, the adapter's function
// that calls it, and the export of the merged module.
var entryKinds = map[string]struct{ imported, caller, export string }{
	runInterface:   {"run", "command", startExport},
	serveInterface: {"serve", "serve", handleExport},
	handleExport:   {"handle", "handle", handleExport},
}

// adapterGuest is the module from which the adapter imports the guest's entry and adapterRealloc.
const (
	adapterGuest   = "guest"
	adapterRealloc = "realloc"
)

// Exports of core modules.
const (
	handleExport     = "handle"
	initializeExport = "_initialize"
	mainExport       = "__main_void"
	reallocExport    = "cabi_realloc"
	startExport      = "_start"
)

// adapterStack is the size of the adapter's stack, in bytes.
const adapterStack = 32 << 10

var (
	toI32       = funcType{results: []byte{typeI32}}
	fromI32     = funcType{params: []byte{typeI32}}
	i32ToI32    = funcType{fromI32.params, toI32.results}
	reallocType = funcType{[]byte{typeI32, typeI32, typeI32, typeI32}, toI32.results}
)

// adapter is the adapter's instance.
type adapter struct {
	served  map[string]*entity // its exports
	toGuest map[string]*entity // its imports from adapterGuest
	exits   map[*entity]bool   // the functions that stand for wasi:cli/exit#exit
	// Each lowered function has its own allocator, in which it returns lists. It sets the global allocator to that
	// one's place in allocators.
	allocator  *entity
	allocators []*entity
	places     map[*entity]int
}

// addAdapter puts the adapter's stack and data behind the guest's initial memory. It returns the pages of both.
func (f *flattener) addAdapter(wasm []byte, guestPages uint32) (pages uint32, err error) {
	_, sections, err := Strip(wasm)
	needs := &reader{b: sections["dylink.0"]}
	needs.byte() // the subsection with the sizes comes first
	needs.u32()
	size, _, entries := needs.u32(), needs.u32(), needs.u32()
	if err := errors.Join(err, needs.err); err != nil {
		return 0, fmt.Errorf("the adapter: %w", err)
	}
	guestPages = max(guestPages, 1) // so that no address of the adapter is null
	if pages = guestPages + (adapterStack+size+PageSize-1)/PageSize; pages > maxPages {
		return 0, beyondError("its initial memory leaves no room for the adapter of WASI 0.2")
	}
	base := guestPages*PageSize + adapterStack
	env := map[string]*entity{
		"memory":                    f.memory,
		"__indirect_function_table": f.addTable(table{typeFuncref, limits{entries + 1, entries + 1, true}}),
		"__memory_base":             f.addI32(base, false),
		"__stack_pointer":           f.addI32(base, true),
		"__table_base":              f.addI32(1, false),
	}
	f.adapter = adapter{toGuest: map[string]*entity{}, exits: map[*entity]bool{}, allocator: f.addI32(0, true), places: map[*entity]int{}}
	in, err := f.instantiate(wasm, func(im Import) (*entity, error) {
		switch {
		case im.Module == adapterGuest:
			f.toGuest[im.Name] = f.trap(im.Name, funcType{})
			f.toGuest[im.Name].typ = untyped
			return f.toGuest[im.Name], nil
		case im.Kind == KindFunction:
			return f.fromHost(im), nil
		case env[im.Name] == nil:
			return nil, fmt.Errorf("it imports %s.%s", im.Module, im.Name)
		}
		return env[im.Name], nil
	})
	if err == nil {
		f.served, err = in.exported()
	}
	if err != nil {
		return 0, fmt.Errorf("the adapter: %w", err)
	}
	for name, e := range f.served {
		if e.kind != KindFunction {
			delete(f.served, name)
		} else if e.name == "" {
			e.name = "adapter of WASI 0.2"
		}
	}
	if relocate := f.served["__wasm_apply_data_relocs"]; relocate != nil {
		f.starts = append(f.starts, relocate)
	}
	// The adapter's start needs no message. In the start section it is part of the image, also of a command's.
	f.start, f.starts = f.sequence("start of the adapter", f.starts), nil
	return pages, nil
}

// function makes a function without locals.
func (l *linker) function(name string, t funcType, instrs func(d []byte) []byte) *entity {
	return &entity{kind: KindFunction, name: name, typ: l.intern(t), body: bodyOf(instrs)}
}

// sequence makes a function that calls others, which have no parameters and results.
func (l *linker) sequence(name string, called []*entity) *entity {
	return l.function(name, funcType{}, func(d []byte) []byte {
		for _, f := range called {
			d = l.call(d, f)
		}
		return d
	})
}

func bodyOf(instrs func(d []byte) []byte) func([]byte) []byte {
	return func(d []byte) []byte { return append(instrs(append(d, 0)), opEnd) }
}

// trap makes a function that traps. The error text of the run then has its name.
func (l *linker) trap(name string, t funcType) *entity {
	return l.function(name, t, func(d []byte) []byte { return append(d, opUnreachable) })
}

// passOn appends a call with the parameters of a function of the same type.
func (l *linker) passOn(d []byte, to *entity) []byte {
	for i := range l.funcType(to.typ).params {
		d = appendU32(append(d, opLocalGet), uint32(i))
	}
	return l.call(d, to)
}

func (l *linker) checkType(e *entity, want uint32, what string) error {
	switch {
	case e.kind != KindFunction:
		return refusef("%s is a %s: it must be a function %s", what, e.kind, l.signature(want))
	case e.typ != want:
		return refusef("%s has the type %.200s: it must be %s", what, l.signature(e.typ), l.signature(want))
	}
	return nil
}

// forward makes one function call another one, in place of what it did before.
func (l *linker) forward(from, to *entity, what string) error {
	from.name, from.body = "", bodyOf(func(d []byte) []byte { return l.passOn(d, to) })
	return l.checkType(to, from.typ, what)
}

// lower returns the core function through which the guest calls a function of an interface. realloc may be nil.
func (f *flattener) lower(iface, function string, realloc *entity) (*entity, error) {
	if len(iface) > maxExternName || len(function) > maxExternName {
		return nil, beyondError(fmt.Sprintf("the name of a component's import or export may have %d bytes", maxExternName))
	}
	name := unversioned(iface) + "#" + function
	served := f.served[name]
	if served == nil || !isWASI(iface) {
		return nil, unknownImport(iface, function)
	}
	f.imported[unversioned(iface)+"."+function] = true
	place, known := f.places[realloc]
	if realloc != nil && !known {
		if err := f.checkType(realloc, f.intern(reallocType), "the allocator"); err != nil {
			return nil, err
		}
		place = len(f.allocators)
		f.places[realloc] = place
		f.allocators = append(f.allocators, realloc)
	}
	e := &entity{kind: KindFunction, name: name, typ: served.typ, body: bodyOf(func(d []byte) []byte {
		if realloc != nil {
			d = appendU32(append(appendS32(append(d, opI32Const), int32(place)), opGlobalSet), f.allocator.index)
		}
		return f.passOn(d, served)
	})}
	if name == "wasi:cli/exit#exit" {
		f.exits[e] = true
	}
	return e, nil
}

// allocate appends the instructions that call the current allocator.
func (f *flattener) allocate(d []byte) []byte {
	for place, realloc := range f.allocators {
		d = appendS32(append(appendU32(append(d, opGlobalGet), f.allocator.index), opI32Const), int32(place))
		d = append(f.passOn(append(d, opI32Eq, opIf, typeEmpty), realloc), opReturn, opEnd)
	}
	return append(d, opUnreachable)
}

// join lets the adapter call the guest, and returns the exports of the merged module.
func (f *flattener) join(g guest) (map[string]*entity, error) {
	f.toGuest[adapterRealloc].body = bodyOf(f.allocate)
	starts := f.starts
	if initialize := g.exports[initializeExport]; initialize != nil {
		if err := f.checkType(initialize, f.intern(funcType{}), initializeExport); err != nil {
			return nil, err
		}
		starts = append(starts, initialize)
	}
	exports := map[string]*entity{}
	maps.Copy(exports, g.exports)
	exports["memory"] = f.memory
	start := initializeExport
	if entry, ok := entryKinds[g.entryName]; ok {
		if err := f.enter(f.toGuest[entry.imported], g); err != nil {
			return nil, err
		}
		exports[entry.export] = f.served[entry.caller]
		if entry.export == startExport {
			delete(exports, initializeExport)
			start, starts = startExport, append(starts, f.served[entry.caller])
		}
	}
	exports[start] = f.sequence(start, starts)
	return exports, nil
}

// enter makes the adapter's import call the guest's entry.
func (f *flattener) enter(from *entity, g guest) error {
	if err := f.forward(from, g.entry, g.entryName); err != nil || g.postReturn == nil {
		return err
	}
	t := f.funcType(from.typ)
	if len(t.results) == 0 {
		from.body = bodyOf(func(d []byte) []byte { return f.call(f.passOn(d, g.entry), g.postReturn) })
	} else {
		from.body = f.tap(g.entry, g.postReturn)
	}
	return f.checkType(g.postReturn, f.intern(funcType{params: t.results}), "the function that follows "+g.entryName)
}

// tap returns the body of a function () -> i32 that calls another one, and shows the result to a third before it returns it.
func (l *linker) tap(called, shown *entity) func([]byte) []byte {
	return func(d []byte) []byte {
		d = l.call(append(d, 1, 1, typeI32), called)
		return append(l.call(append(d, opLocalTee, 0), shown), opLocalGet, 0, opEnd)
	}
}
