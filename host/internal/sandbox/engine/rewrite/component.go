package rewrite

import (
	"bytes"
	"fmt"
	"strings"
)

// componentHeader is how a component begins.
const componentHeader = "\x00asm\x0d\x00\x01\x00"

// The ids of a component's sections.
const (
	compCoreModule byte = iota + 1
	compCoreInstance
	compCoreType
	compComponent
	compInstance
	compAlias
	compType
	compCanon
	compStart
	compImport
	compExport
	compValue
)

// sort says which of a component's index spaces an item is in. The core sorts follow sortCore, numbered as their Kind.
type sort int

const (
	sortFunc sort = iota + 1
	sortValue
	sortType
	sortComponent
	sortInstance

	sortCore         sort = 0x100
	sortCoreFunc          = sortCore + sort(KindFunction)
	sortCoreMemory        = sortCore + sort(KindMemory)
	sortCoreType          = sortCore + 0x10
	sortCoreModule        = sortCore + 0x11
	sortCoreInstance      = sortCore + 0x12
)

// The bounds of a component. Each module and each nested component is instantiated once at most, so with these the effort
// follows the size of the file.
const (
	maxCoreModules = 1000
	maxItems       = 1_000_000 // in all index spaces
	maxExternName  = 1000      // bytes
)

// item is anything in one of a component's index spaces.
type item struct {
	sort sort
	// An import has the name of its interface, and a function of that interface also its own name.
	iface, name string
	members     map[string]*item // of an instance that is not imported
	binary      section          // of a core module or a nested component
	used        bool             // the binary has been instantiated
	core        *entity          // of a core sort, and the core function behind a lifted one
	postReturn  *entity          // of a lifted function, or nil
}

// component reads a component, and gives its core modules to the flattener in the order of their instantiation. It reads no
// types. The core signatures are compared instead, and the adapter checks each handle when it is used.
type component struct {
	*flattener
	args    map[string]*item // what a nested component is instantiated with; nil for the outer one
	spaces  map[sort][]*item
	exports map[string]*item
}

// splitComponent cuts a component into its sections. base is its offset in the file.
func splitComponent(wasm []byte, base int) ([]section, error) {
	r := &reader{b: wasm, base: base}
	if string(r.bytes(len(componentHeader))) != componentHeader {
		r.malformed("not a component")
	}
	var secs []section
	for r.more() {
		start := r.pos
		id := r.byte()
		size := r.count(1)
		off := base + r.pos
		body := r.bytes(size)
		if len(secs) == maxItems {
			return nil, beyondError(fmt.Sprintf("a component may have %d sections", maxItems))
		}
		secs = append(secs, section{id: id, raw: wasm[start:r.pos], body: body, off: off})
	}
	if r.err != nil {
		return nil, refusef("the file is incomplete or damaged: %v", r.err)
	}
	return secs, nil
}

func isComponent(wasm []byte) bool { return bytes.HasPrefix(wasm, []byte(componentHeader)) }

// splitAny cuts a module or a component into its sections.
func splitAny(wasm []byte) ([]section, error) {
	if isComponent(wasm) {
		return splitComponent(wasm, 0)
	}
	return split(wasm)
}

// readComponent returns the exports of a component.
func (f *flattener) readComponent(secs []section, args map[string]*item) (map[string]*item, error) {
	c := &component{flattener: f, args: args, spaces: map[sort][]*item{}, exports: map[string]*item{}}
	readers := map[byte]func(*reader){
		compCoreInstance: c.coreInstance, compInstance: c.instance, compAlias: c.alias, compCanon: c.canon,
		compImport: c.imported, compExport: c.exported,
	}
	for _, s := range secs {
		r := s.reader()
		switch s.id {
		case secCustom, compCoreType, compType:
		case compCoreModule:
			c.add(r, &item{sort: sortCoreModule, binary: s})
		case compComponent:
			c.add(r, &item{sort: sortComponent, binary: s})
		case compStart, compValue:
			r.refuse(errValues)
		case compCoreInstance, compInstance, compAlias, compCanon, compImport, compExport:
			for n := r.count(2); n > 0 && r.err == nil; n-- {
				readers[s.id](r)
			}
			r.end()
		default:
			r.unknown("section id %d", s.id)
		}
		if r.err != nil {
			return nil, r.err
		}
	}
	return c.exports, nil
}

func (c *component) add(r *reader, it *item) {
	if c.items++; c.items > maxItems {
		r.beyond("a component may have %d items", maxItems)
	}
	c.spaces[it.sort] = append(c.spaces[it.sort], it)
}

// at reads an index. After an error it returns an empty item.
func (c *component) at(r *reader, s sort) *item {
	if s == sortType || s == sortCoreType {
		r.u32()
	} else if i := r.index(len(c.spaces[s]), "item"); r.err == nil {
		return c.spaces[s][i]
	}
	return &item{sort: s}
}

func (r *reader) sort() sort {
	if s := sort(r.byte()); s != 0 {
		return s
	}
	return r.coreSort()
}

func (r *reader) coreSort() sort { return sortCore + sort(r.byte()) }

// externName reads the name of an import or an export.
func (r *reader) externName() string {
	if form := r.byte(); form > 1 {
		r.refuse(errNameOptions)
	}
	name := r.name()
	if len(name) > maxExternName {
		r.beyond("the name of a component's import or export may have %d bytes", maxExternName)
	}
	return name
}

// externSort reads the type of an import or an export, and returns its sort.
func (r *reader) externSort() sort {
	s := r.sort()
	switch {
	case s == sortValue:
		r.refuse(errValues)
	case s != sortType || r.byte() == 0:
		r.u32()
	}
	return s
}

// members reads the exports of an instance that is made of other items, or the arguments of an instantiation.
func (c *component) members(r *reader, name func() string, sort func() sort) map[string]*item {
	all := map[string]*item{}
	for n := r.count(3); n > 0 && r.err == nil; n-- {
		key := name()
		all[key] = c.at(r, sort())
	}
	return all
}

// instantiable reads the index of a module or a component.
func (c *component) instantiable(r *reader, s sort) section {
	it := c.at(r, s)
	if it.used {
		r.refuse(errComposed)
	}
	it.used = true
	return it.binary
}

func (c *component) coreInstance(r *reader) {
	it := &item{sort: sortCoreInstance}
	defer c.add(r, it)
	if r.byte() != 0 {
		it.members = c.members(r, r.name, r.coreSort)
		return
	}
	module := c.instantiable(r, sortCoreModule)
	args := c.members(r, r.name, r.coreSort)
	if r.err != nil {
		return
	}
	exports, err := c.instantiateGuest(module.body, func(im Import) (*entity, error) {
		if from := args[im.Module]; from != nil && from.members[im.Name] != nil && from.members[im.Name].core != nil {
			return from.members[im.Name].core, nil
		}
		return nil, fmt.Errorf("nothing is given for the import %.200s.%.200s: %w", im.Module, im.Name, ErrMalformed)
	})
	r.refuse(err)
	it.members = make(map[string]*item, len(exports))
	for name, e := range exports {
		it.members[name] = &item{sort: sortCore + sort(e.kind), core: e}
	}
}

// instance reads an instance. Toolchains wrap each exported interface in a nested component that has no code.
func (c *component) instance(r *reader) {
	it := &item{sort: sortInstance}
	defer c.add(r, it)
	if r.byte() != 0 {
		it.members = c.members(r, r.externName, r.sort)
		return
	}
	nested := c.instantiable(r, sortComponent)
	args := c.members(r, r.name, r.sort)
	if r.err != nil {
		return
	}
	secs, err := splitComponent(nested.body, nested.off)
	if err == nil {
		it.members, err = c.readComponent(secs, args)
	}
	r.refuse(err)
}

func (c *component) alias(r *reader) {
	s := r.sort()
	var it *item
	switch target := r.byte(); target {
	case 0:
		from, name := c.at(r, sortInstance), r.name()
		if it = from.members[name]; from.iface != "" {
			it = &item{sort: s, iface: from.iface, name: name}
		}
	case 1:
		from := c.at(r, sortCoreInstance)
		it = from.members[r.name()]
	case 2: // from this component or the one around it
		if outward := r.u32(); outward > 0 && s != sortType && s != sortCoreType {
			r.refuse(errComposed)
		}
		it = c.at(r, s)
	}
	c.addAs(r, s, it)
}

// addAs adds an item that was found by its name, or nil if none was found.
func (c *component) addAs(r *reader, s sort, it *item) {
	switch {
	case s == sortType, s == sortCoreType:
	case it == nil || it.sort != s:
		r.malformed("an item of the sort %#x does not exist", int(s))
	case it.iface != "" && s != sortFunc && s != sortInstance:
		r.refuse(errComposed)
	default:
		c.add(r, it)
	}
}

func (c *component) imported(r *reader) {
	name, s := r.externName(), r.externSort()
	switch {
	case c.args != nil:
		c.addAs(r, s, c.args[name])
	case name == "":
		r.malformed("an import has no name")
	default:
		r.refuse(checkVersion(name))
		c.addAs(r, s, &item{sort: s, iface: name})
	}
}

func (c *component) exported(r *reader) {
	name, s := r.externName(), r.sort()
	it := c.at(r, s)
	if r.byte() != 0 {
		r.externSort()
	}
	r.refuse(checkVersion(name))
	c.addAs(r, s, it)
	c.exports[name] = it
}

// canon reads a function that leads from core code to an interface, or back.
func (c *component) canon(r *reader) {
	var e *entity
	switch op := r.byte(); {
	case op == 0: // lift
		r.byte()
		core := c.at(r, sortCoreFunc).core
		_, postReturn := c.options(r)
		r.u32()
		c.add(r, &item{sort: sortFunc, core: core, postReturn: postReturn})
		return
	case op == 1: // lower
		r.byte()
		called := c.at(r, sortFunc)
		realloc, _ := c.options(r)
		if called.iface == "" {
			r.refuse(errComposed)
		}
		if r.err == nil {
			e, r.err = c.lower(called.iface, called.name, realloc)
		}
	case op == 3:
		r.u32()
		e = c.served[adapterDrop]
	case op == 2, op == 4: // only the functions of other exports than the entry can need these
		r.u32()
		e = c.trap("a resource that the component itself defines", i32ToI32)
	case op >= 0x40, op >= 0x26 && op <= 0x2b:
		r.feature(threads)
	default:
		r.refuse(errAsync)
	}
	c.add(r, &item{sort: sortCoreFunc, core: e})
}

// options reads the options of a lifted or lowered function.
func (c *component) options(r *reader) (realloc, postReturn *entity) {
	for n := r.count(1); n > 0 && r.err == nil; n-- {
		switch option := r.byte(); option {
		case 0: // UTF-8
		case 1, 2:
			r.refuse(errUTF16)
		case 3:
			c.at(r, sortCoreMemory) // there is only one
		case 4:
			realloc = c.at(r, sortCoreFunc).core
		case 5:
			postReturn = c.at(r, sortCoreFunc).core
		case 6, 7:
			r.refuse(errAsync)
		default:
			r.feature(collectedTypes)
		}
	}
	return realloc, postReturn
}

// unversioned returns the name of an interface without its version. All of WASI 0.2 has the same signatures.
func unversioned(iface string) string {
	name, _, _ := strings.Cut(iface, "@")
	return name
}
