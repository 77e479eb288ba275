package rewrite

import "crypto"

// AsOnArm64 makes Meter write what it writes on arm64.
func (m *Module) AsOnArm64() { m.onArm64 = true }

// RepairSelects says whether Meter writes selects as it does on amd64.
func (m *Module) RepairSelects(repairs bool) { m.repairsSelects = repairs }

// GoFunction is what the optimizer finds out about a function of a Go module.
type GoFunction struct {
	Index       uint32
	Understood  bool
	Steps       int
	Fingerprint string
	Hash        crypto.Hash // 0 unless it is one of blockFunctions
	Table       uint64
}

// GoFunctions describes the functions that a module defines.
func GoFunctions(core []byte) ([]GoFunction, error) {
	m, err := parse(core)
	if err != nil {
		return nil, err
	}
	o := &optimizer{m: m}
	if err := o.findEndings(); err != nil {
		return nil, err
	}
	all := make([]GoFunction, len(m.funcs))
	for i := range all {
		if err := o.decode(m, &m.funcs[i]); err != nil {
			return nil, err
		}
		sum, table := o.fingerprint(i)
		g := o.parseGo(i)
		all[i] = GoFunction{uint32(len(m.funcImports) + i), g != nil && g.findLoops(), len(o.code), sum, 0, uint64(table)}
		if g != nil && g.hash != nil {
			all[i].Hash = crypto.Hash(g.hash[0].n)
		}
	}
	return all, nil
}
