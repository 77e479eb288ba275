// Package check decides whether a module can be loaded, in which dialect, and which function takes the messages. It
// compiles nothing. Each error is a *Refusal that tells the author what to change.
package check

import (
	"github.com/guesthand/guesthand/host/internal/base/bytesize"
	"github.com/guesthand/guesthand/host/internal/base/startfail"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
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
	Reading
	Dialect string // "" if the module has none; Check may change it
	// Check sets these.
	Entry     string // the export that takes the messages
	Warning   string // why the module may not do what its author intends
	OldScript bool   // see oldscript.go

	recalled bool
}

// Reading is what parsing a core module has found. It depends on the core alone, so it is kept with the compiled code.
type Reading struct {
	Outline rewrite.Outline
	// CallsHost says for each export whether it can call the host. It is nil unless Check had to choose an entry.
	CallsHost []bool
	// InnerCost is the result of rewrite.CheckInner. It is 0 unless the core has passed that check.
	InnerCost uint64
}

// Recall takes the result of an earlier Read of the same core, so that the core is not parsed again.
func (m *Module) Recall(r Reading) {
	m.Reading = r
	m.recalled = true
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
	if !m.recalled {
		m.Outline, err = rewrite.ReadOutline(m.Core)
	}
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
