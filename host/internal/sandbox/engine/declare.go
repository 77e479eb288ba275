package engine

import (
	"maps"
	"strings"
	"sync"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/declared"
)

// The bounds of what a module may declare: the number of names, and the bytes of a name or value.
const (
	maxDeclarations = 16
	maxDeclared     = 256
)

// declarations are the settings of an application that its start has told the host with the call "run_declare".
type declarations struct {
	mu      sync.Mutex
	values  map[string]string
	ofBuild sync.Once // reads declared.Section
}

func (d *declarations) add(name, value []byte) int32 {
	d.mu.Lock()
	defer d.mu.Unlock()
	_, known := d.values[string(name[:min(len(name), maxDeclared)])]
	if len(name) > maxDeclared || len(value) > maxDeclared || (!known && len(d.values) == maxDeclarations) {
		return abi.ErrMalformed
	}
	if d.values == nil {
		d.values = map[string]string{}
	}
	d.values[string(name)] = string(value)
	return noticeID
}

func (d *declarations) set(values map[string]string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.values = values
}

// Declared returns a setting that the module's application has declared, or "".
func (m *Module) Declared(name string) string {
	m.declared.mu.Lock()
	defer m.declared.mu.Unlock()
	return m.declared.values[name]
}

// Declarations returns all settings that the module's application has declared, by name.
func (m *Module) Declarations() map[string]string {
	m.declared.mu.Lock()
	defer m.declared.mu.Unlock()
	return maps.Clone(m.declared.values)
}

// describeProgram handles "run_describe", with which a program names its queues and jobs. It returns the result of call_start.
func describeProgram(c *Call, text []byte) int32 {
	c.run.watchdog.charge(declared.MaxSize)
	m := c.run.m
	scrub := func(payload string) string { return string(m.scrub.Whole([]byte(payload))) }
	if err := m.report.program.Add(text, scrub); err != nil {
		c.run.refusals.explain(malformed, err.Error())
		return abi.ErrMalformed
	}
	return noticeID
}

// noteRehearsal lets check and status advise a new build of a module whose start has begun to rehearse calls. The rest of that
// start gets no right to change the granted folders, because the module's own guard misses some ways to do so.
func noteRehearsal(c *Call) {
	const advice = "the start of this module calls its packages with made-up values; build it again"
	if c.run.m.folders != nil {
		currentFiles(c) // mounts them
		c.run.files.disk.Protect(advice)
	}
	if err := c.run.m.report.program.NoteRehearsal(); err != nil {
		c.run.m.report.warnOnce(advice, logkey.Error, err)
	}
}

// Program returns what the module's build has declared, and what its instances have declared so far.
func (m *Module) Program() declared.Program {
	m.declared.ofBuild.Do(func() {
		section, _ := m.program.sections.text([]byte(declared.Section))
		for line := range strings.Lines(section) {
			if err := m.report.program.Add([]byte(line), m.scrub.String); err != nil {
				m.report.warn("could not read all of the section "+declared.Section, logkey.Error, err)
				return
			}
		}
	})
	return m.report.program.List()
}
