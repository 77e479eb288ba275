package compile

import (
	"context"
	"errors"
	"fmt"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/experimental"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
)

// Host has the modules that guests can import.
type Host struct {
	Modules []string
	Build   func(r wazero.Runtime, module string) wazero.HostModuleBuilder
	// Listener, if set, hears of each call of their functions.
	Listener experimental.FunctionListenerFactory
}

// Machine is a wazero runtime with the host modules that guests import.
type Machine struct {
	Runtime wazero.Runtime
	// ClosesOnDone is true if wazero itself ends a run when its context is done.
	ClosesOnDone bool
	Imports      check.Imports
}

func newMachine(host Host, config wazero.RuntimeConfig, cache wazero.CompilationCache, closesOnDone bool) (*Machine, error) {
	ctx := experimental.WithFunctionListenerFactory(context.Background(), host.Listener)
	config = config.
		WithCompilationCache(cache).
		WithCloseOnContextDone(closesOnDone).
		WithDebugInfoEnabled(false)
	m := &Machine{
		Runtime:      wazero.NewRuntimeWithConfig(ctx, config),
		ClosesOnDone: closesOnDone,
		Imports:      check.Imports{},
	}
	for _, name := range host.Modules {
		compiled, err := host.Build(m.Runtime, name).Compile(ctx)
		if err != nil {
			return nil, errors.Join(fmt.Errorf("host module %s: %w", name, err), m.close())
		}
		m.Imports[name] = compiled.ExportedFunctions()
		if _, err := m.Runtime.InstantiateModule(ctx, compiled, wazero.NewModuleConfig().WithName(name)); err != nil {
			return nil, errors.Join(fmt.Errorf("host module %s: %w", name, err), m.close())
		}
	}
	return m, nil
}

func (m *Machine) close() error {
	if m == nil {
		return nil
	}
	return m.Runtime.Close(context.Background())
}
