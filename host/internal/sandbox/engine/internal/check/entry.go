package check

import (
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

const (
	// StartExport is the main function of a program.
	StartExport = "_start"
	// InitializeExport starts an instance of a library.
	InitializeExport = "_initialize"
	memoryExport     = "memory"
	// unwrappedMemory is the memory's name in a module that follows the component model's build target.
	unwrappedMemory = "cm32p2_memory"
)

// Types of functions that the engine calls, as rewrite.Signature writes them.
const (
	returnsNothing = "() -> ()"
	returnsI32     = "() -> i32"
	returnsI64     = "() -> i64"
)

// dialectOf finds the dialect from imports and exports. It returns "" if the module has none.
func dialectOf(o *rewrite.Outline) string {
	switch {
	case slices.ContainsFunc(o.Imports, func(im rewrite.Import) bool { return im.Module == ExtismModule }):
		return Extism
	case o.Export(abi.HandleExport) != nil:
		return Native
	case o.Export(StartExport) != nil:
		return Command
	}
	return ""
}

// checkDialect refuses a module without a dialect. A module that calls no Extism function is still a plug-in if
// the configuration names its function.
func checkDialect(m *Module, s Settings) error {
	switch {
	case s.Function != "" && m.Dialect == Native:
		return Refuse("function = %q is only for Extism plug-ins, and this is a native module: remove the line", s.Function)
	case s.Function != "" && (m.Dialect != Command || s.Function != StartExport):
		m.Dialect = Extism
	case m.Dialect == "" && m.Outline.Export(unwrappedMemory) != nil:
		return Refuse("the module is only the core of a component: wrap it with wasm-tools component new")
	case m.Dialect == "":
		text := "the module exports neither handle nor _start: " +
			"a native module must export handle: () -> i64, and a command _start: () -> ()"
		if other := otherFunction(&m.Outline); other != "" {
			text += fmt.Sprintf("; if %s takes the messages, write function = %q under [handlers.JOB]", other, other)
		}
		return Refuse("%s", text)
	case m.Dialect == Command:
		if other := otherFunction(&m.Outline); other != "" && s.Function == "" {
			m.Warning = fmt.Sprintf("messages run the main function only: if the exported function %s takes them, "+
				"write function = %q under [handlers.JOB]", other, other)
		}
	}
	return nil
}

// checkEntry finds the function that takes the messages. It checks the types of that function and of
// _initialize.
func checkEntry(m *Module, s Settings) error {
	entry, err := findEntry(m, s)
	if err != nil {
		return err
	}
	if err := checkStart(m, entry); err != nil {
		return err
	}
	m.Entry = entry
	if m.Dialect == Command || m.Outline.Export(InitializeExport) == nil {
		return nil
	}
	return checkExport(&m.Outline, InitializeExport, returnsNothing)
}

func findEntry(m *Module, s Settings) (string, error) {
	switch m.Dialect {
	case Native:
		return abi.HandleExport, checkExport(&m.Outline, abi.HandleExport, returnsI64)
	case Extism:
		return chooseEntry(m, s.Function)
	}
	return StartExport, checkExport(&m.Outline, StartExport, returnsNothing)
}

// goSection is a custom section that Go's own compiler writes.
const goSection = "go:buildid"

// checkStart refuses a program whose exported functions can only be called after main has begun. WASI demands
// that of every program, and Go insists on it. Plug-ins that TinyGo built as programs work without main, as they
// do in Extism.
func checkStart(m *Module, entry string) error {
	if !IsProgram(&m.Outline) || entry == StartExport {
		return nil
	}
	if _, isGo := m.Sections[goSection]; isGo || m.Dialect == Native {
		return Refuse("the module is built as a program, and %s cannot be called in one: build a library, "+
			"in Go and TinyGo with -buildmode=c-shared, in C with -mexec-model=reactor, in Rust as a cdylib", entry)
	}
	return nil
}

// IsProgram reports whether the module is built as a program: with _start, and without _initialize.
func IsProgram(o *rewrite.Outline) bool {
	return o.Export(StartExport) != nil && o.Export(InitializeExport) == nil
}

// checkExport refuses an export that is not a function of exactly that type.
func checkExport(o *rewrite.Outline, name, want string) error {
	switch ex := o.Export(name); {
	case ex.Kind != rewrite.KindFunction:
		return Refuse("the export %s is a %s: it must be a function %s", name, ex.Kind, want)
	case ex.Type != want:
		return Refuse("the exported function %s has the type %s: it must be %s", name, ex.Type, want)
	}
	return nil
}

func exportsFunction(o *rewrite.Outline, name, typ string) bool {
	ex := o.Export(name)
	return ex != nil && ex.Type == typ
}

// UnfinishedExport is the function with which a guest's SDK reports that a message left something running. See
// abi/ABI.md.
const UnfinishedExport = "guesthand_unfinished"

// ReportsUnfinished reports whether the module exports UnfinishedExport.
func (m *Module) ReportsUnfinished() bool {
	return exportsFunction(&m.Outline, UnfinishedExport, returnsI32)
}

// OwnStartExport is the second part of a start whose first part handlers can share. See abi/ABI.md.
const OwnStartExport = "guesthand_start"

// SharesStart reports whether the module's start has these two parts.
func (m *Module) SharesStart() bool {
	return m.Dialect == Native && exportsFunction(&m.Outline, InitializeExport, returnsNothing) &&
		exportsFunction(&m.Outline, OwnStartExport, returnsNothing)
}

// Exports besides _initialize that start the runtime of a plug-in's language.
const (
	constructorsExport = "__wasm_call_ctors"
	haskellExport      = "hs_init"
)

// Initializers returns the exports that are called, in order, when an instance starts.
func (m *Module) Initializers() []string {
	o := &m.Outline
	if m.Entry == StartExport { // it initializes everything itself
		return nil
	}
	var names []string
	if o.Export(InitializeExport) != nil {
		names = append(names, InitializeExport)
	}
	if m.Dialect != Extism {
		return names
	}
	if names == nil && exportsFunction(o, constructorsExport, returnsNothing) {
		names = append(names, constructorsExport)
	}
	if exportsFunction(o, haskellExport, "(i32, i32) -> ()") {
		names = append(names, haskellExport)
	}
	return names
}
