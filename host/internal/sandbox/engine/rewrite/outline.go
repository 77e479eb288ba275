package rewrite

import "strings"

// Outline is what a module declares outside its functions' code. It shares no memory with the module's bytes.
type Outline struct {
	Imports []Import
	Exports []Export
	// Memory is the memory that the module defines, or nil if it defines none.
	Memory *Memory
	// ImportedFunctions and Functions are the numbers of functions that the module imports and defines.
	// Function indices count the imported ones first.
	ImportedFunctions, Functions int
}

// Import is one import. Type is the function's type as Signature writes it, or "" for other kinds.
type Import struct {
	Module, Name string
	Kind         Kind
	Type         string
}

// Export is one export. Index counts the module's functions, tables, memories or globals, imported ones first.
// Type is the function's type as Signature writes it, or "" for other kinds.
type Export struct {
	Name  string
	Kind  Kind
	Index uint32
	Type  string
}

// Memory is a memory's size in bytes. Max is 0 if the module states no maximum.
type Memory struct{ Min, Max uint64 }

// Kind is the kind of an import or export, numbered as in the binary format.
type Kind byte

// The kinds.
const (
	KindFunction Kind = iota
	KindTable
	KindMemory
	KindGlobal
	kindTag
)

func (k Kind) String() string {
	return [...]string{"function", "table", "memory", "global", "tag"}[k]
}

// ReadOutline reads a module without custom sections. It checks everything except for the functions'
// instructions. An error wraps ErrUnknown or ErrMalformed, and the Outline then holds what was read before the
// error.
func ReadOutline(core []byte) (Outline, error) {
	m, err := parse(core)
	if m == nil {
		return Outline{}, err
	}
	return m.outline(), err
}

func (m *module) outline() Outline {
	o := Outline{ImportedFunctions: len(m.funcImports), Functions: len(m.funcs)}
	signatures := make([]string, len(m.types)) // many functions may share a long one
	signature := func(function uint32) string {
		typ := m.typeOf(function)
		if signatures[typ] == "" {
			signatures[typ] = Signature(m.types[typ].params, m.types[typ].results)
		}
		return signatures[typ]
	}
	function := uint32(0)
	for _, imp := range m.imports {
		if imp.Kind == KindFunction {
			imp.Type = signature(function)
			function++
		}
		o.Imports = append(o.Imports, imp)
	}
	for _, e := range m.exports {
		name := &reader{b: e.name}
		exported := Export{Name: name.name(), Kind: e.kind, Index: e.index}
		if e.kind == KindFunction {
			exported.Type = signature(e.index)
		}
		o.Exports = append(o.Exports, exported)
	}
	for _, mem := range m.memories {
		if !mem.imported {
			o.Memory = &Memory{Min: uint64(mem.min) * PageSize, Max: uint64(mem.max) * PageSize}
			break
		}
	}
	return o
}

// Export returns the export with the given name, or nil if there is none.
func (o *Outline) Export(name string) *Export {
	for i := range o.Exports {
		if o.Exports[i].Name == name {
			return &o.Exports[i]
		}
	}
	return nil
}

// Signature writes a function type as the documentation does: (i32, i64) -> i32. Each byte is a value type of
// the binary format.
func Signature(params, results []byte) string {
	if len(results) == 1 {
		return typeList(params) + " -> " + typeNames[results[0]]
	}
	return typeList(params) + " -> " + typeList(results)
}

var typeNames = map[byte]string{
	typeI32: "i32", typeI64: "i64", typeF32: "f32", typeF64: "f64",
	typeV128: "v128", typeFuncref: "funcref", typeExternref: "externref",
}

func typeList(types []byte) string {
	names := make([]string, len(types))
	for i, t := range types {
		names[i] = typeNames[t]
	}
	return "(" + strings.Join(names, ", ") + ")"
}

// functionNames is the id of the subsection of nameSection that names the functions.
const (
	nameSection   = "name"
	functionNames = 1
)

// FunctionName looks up a function in the custom section "name". It returns "" if the function has no name, or
// the section is damaged.
func FunctionName(section []byte, function uint32) string {
	return findName(functionNamesOf(section), function)
}

// functionNamesOf returns a reader for the subsection functionNames. It is empty if there is none.
func functionNamesOf(section []byte) *reader {
	r := &reader{b: section}
	for r.more() {
		id := r.byte()
		part := r.bytes(r.count(1))
		if id == functionNames {
			return &reader{b: part}
		}
	}
	return &reader{}
}

// findName finds a function's name in the subsection functionNames.
func findName(r *reader, function uint32) string {
	for n := r.count(2); n > 0 && r.err == nil; n-- {
		index := r.u32()
		name := r.bytes(r.count(1))
		if r.err == nil && index == function {
			return strings.ToValidUTF8(string(name[:min(len(name), maxFunctionName)]), "\ufffd")
		}
	}
	return ""
}

// maxFunctionName limits the length of a function's name, in bytes. The rest is cut off.
const maxFunctionName = 64 << 10
