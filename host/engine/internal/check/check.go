// Package check decides whether a module can be loaded, in which dialect, and which function takes the messages. It
// compiles nothing. Each error is a *Refusal that tells the author what to change.
package check

import (
	"github.com/guesthand/guesthand/host/engine/rewrite"
	"github.com/guesthand/guesthand/host/internal/base/bytesize"
	"github.com/guesthand/guesthand/host/internal/startfail"
)

// The dialects.
const (
	Native  = "native"
	Command = "command"
	Extism  = "extism"
)

// Module is a module that was read, but not compiled yet.
type Module struct {
	Core     []byte // without custom sections
	Sections map[string][]byte
	Outline  rewrite.Outline
	Dialect  string // "" if the module has none; Check may change it
	// Check sets these.
	Entry     string // the export that takes the messages
	Warning   string // why the module may not do what its author intends
	OldScript bool   // see oldscript.go
}

// Settings is what a module is checked against.
type Settings struct {
	Function string // the configured entry of an Extism plug-in, or ""
	Memory   uint64 // the handler's limit, bytes
	Imports  Imports
}

// Split is the first step of reading a module: it sets Core and Sections. Its effort follows the size of the file.
func Split(wasm []byte) (*Module, error) {
	m := &Module{}
	if err := Header(wasm); err != nil {
		return m, err
	}
	core, sections, err := rewrite.Strip(wasm)
	if err != nil {
		return m, Refuse("the file is incomplete or damaged: %v", err)
	}
	m.Core = core
	m.Sections = sections
	return m, nil
}

// Read follows Split, and reads the core. After an error, the Module has what was found so far.
func (m *Module) Read() (err error) {
	m.Outline, err = rewrite.ReadOutline(m.Core)
	m.Dialect = dialectOf(&m.Outline)
	if foreign := checkHost(m.Outline.Imports); foreign != nil {
		return foreign
	}
	if err != nil {
		return Invalid(err)
	}
	return nil
}

// Check decides whether the module can be loaded for a handler, and in which dialect.
func (m *Module) Check(s Settings) (err error) {
	for _, step := range []func(*Module, Settings) error{checkDialect, checkImports, checkMemory, checkEntry} {
		if err = step(m, s); err != nil {
			break
		}
	}
	m.OldScript = m.isOldScript()
	if m.OldScript {
		m.Warning = oldScriptWarning
	}
	return err
}

func checkMemory(m *Module, s Settings) error {
	ex := m.Outline.Export(memoryExport)
	switch {
	case m.Dialect == Extism && m.Outline.Memory == nil: // it works on the host's blocks
	case m.Outline.Memory == nil:
		return Refuse("the module has no memory: export one under the name memory")
	case m.Dialect != Extism && (ex == nil || ex.Kind != rewrite.KindMemory):
		return Refuse("the module's memory is not exported: export it under the name memory")
	case m.Outline.Memory.Min > s.Memory:
		return RefuseOverLimit(startfail.InitialMemory,
			"the module needs %s of memory to start, and the limit is %s: raise memory under [handlers.JOB]",
			bytesize.Text(m.Outline.Memory.Min), bytesize.Text(s.Memory))
	}
	return nil
}
