package engine

import (
	"sync"

	"github.com/guesthand/guesthand/abi"
)

// The bounds of what a module may declare: the number of names, and the bytes of a name or value.
const (
	maxDeclarations = 16
	maxDeclared     = 256
)

// declarations are the settings of an application that its start has told the host with the call "run_declare".
type declarations struct {
	mu     sync.Mutex
	values map[string]string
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

// Declared returns a setting that the module's application has declared, or "".
func (m *Module) Declared(name string) string {
	m.declared.mu.Lock()
	defer m.declared.mu.Unlock()
	return m.declared.values[name]
}
