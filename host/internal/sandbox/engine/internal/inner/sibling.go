package inner

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// sibling is an instance of an inner module. It is also the allocator of its own memory.
type sibling struct {
	module  api.Module
	globals []api.MutableGlobal
	calls   api.MutableGlobal // the depth counter, which must never come from the guest
	memory  []byte            // a part of the guest's; only valid after frame.load
	moving  bool
}

// newSibling runs none of the module's code, because an inner module has no start function.
func newSibling(ctx context.Context, m Module) (*sibling, error) {
	s := &sibling{}
	// The random source is not used. It only stops wazero from seeding one.
	config := wazero.NewModuleConfig().WithName("").WithStartFunctions().WithRandSource(rand.Reader)
	var err error
	s.module, err = m.Code.Machine.Runtime.InstantiateModule(experimental.WithMemoryAllocator(ctx, s), m.Code.Compiled, config)
	if err != nil {
		return nil, fmt.Errorf("an inner module cannot start: %w", err)
	}
	for _, name := range m.Code.Globals {
		g := s.module.ExportedGlobal(name).(api.MutableGlobal) // the host has added these exports itself
		if name == rewrite.CallsName {
			s.calls = g
		} else {
			s.globals = append(s.globals, g)
		}
	}
	return s, nil
}

// use makes the bytes the sibling's memory. When a memory grows, wazero accepts whatever its allocator returns, and
// passes that on to the compiled code.
func (s *sibling) use(memory []byte) error {
	if len(memory) == len(s.memory) && (len(memory) == 0 || &memory[0] == &s.memory[0]) {
		return nil
	}
	s.memory = memory
	s.moving = true
	_, ok := s.module.Memory().Grow(1)
	s.moving = false
	if !ok || int(s.module.Memory().Size()) != len(memory) {
		return errors.New("the memory of an inner module cannot be moved")
	}
	return nil
}

// Allocate implements experimental.MemoryAllocator.
func (s *sibling) Allocate(_, _ uint64) experimental.LinearMemory { return s }

// Reallocate implements experimental.LinearMemory. It refuses the sibling's own memory.grow.
func (s *sibling) Reallocate(uint64) []byte {
	if s.moving {
		return s.memory
	}
	return nil
}

// Free implements experimental.LinearMemory. The bytes belong to the guest.
func (s *sibling) Free() {}
