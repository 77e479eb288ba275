// Package compile turns modules into machine code. A Store compiles in this process and shares the code. Processes
// try each new module in another process first, under limits.
package compile

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/codecache"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// ErrClosed is returned for a module that comes after the engine was closed.
var ErrClosed = errors.New("engine is closed")

// yieldEvery is above rewrite.DefaultEvery, because the host's checks make a yield several times as costly. A guest then usually
// yields every tenth of a millisecond, and after some tens of milliseconds if each instruction waits for memory.
const yieldEvery = 25000

// Store compiles modules, and keeps their code while it is used. Its methods may be called concurrently.
type Store struct {
	// Read is rewrite.Read. Every is rewrite.Options.Every. Revision is part of the keys of metered
	// modules. Tests change all three.
	Read     func(core []byte) (*rewrite.Module, error)
	Every    int32
	Revision string
	// Unread is for modules that the rewriter cannot read. They keep the instructions that wazero miscompiles, so it chooses
	// the interpreter. Tests with large guests change it.
	Unread wazero.RuntimeConfig
	// Metered runs modules with injected counters.
	Metered *Machine
	Cache   *codecache.Cache

	host   Host
	logger *slog.Logger

	// compiling is held while wazero compiles or drops code, because wazero cannot do both at once: it counts
	// the users of shared code.
	compiling sync.Mutex

	mu       sync.Mutex
	closed   bool
	released bool     // the runtimes are closed too
	checked  *Machine // runs modules that the rewriter did not understand; nil until it is needed
	codes    map[codeKey]*Code
}

// NewStore makes a store, which owns the cache from then on.
func NewStore(host Host, cache *codecache.Cache, logger *slog.Logger) (*Store, error) {
	machine, err := newMachine(host, wazero.NewRuntimeConfig(), cache.Wazero(), false)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start wazero: %w", err), cache.Close())
	}
	return &Store{
		Read: rewrite.Read, Every: yieldEvery, Revision: revision(), Metered: machine, Cache: cache,
		Unread: wazero.NewRuntimeConfigInterpreter(), host: host, logger: logger, codes: map[codeKey]*Code{},
	}, nil
}

// Stop makes Load return ErrClosed. Code that was acquired before stays usable.
func (s *Store) Stop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
}

// Close follows Stop, when no code runs any more. It closes the runtimes and the cache, and may be called twice.
func (s *Store) Close() error {
	s.compiling.Lock() // a Load that began earlier may still be compiling
	defer s.compiling.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.released {
		return nil
	}
	s.released = true
	return errors.Join(s.Metered.close(), s.checked.close(), s.Cache.Close())
}

// acquire returns the compiled code of a module that has been read. It compiles the module unless another call already
// has, or is doing so.
func (s *Store) acquire(ctx context.Context, key codeKey, m *check.Module, kept *metered) (*Code, error) {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil, ErrClosed
	}
	c := s.codes[key]
	if c != nil {
		c.refs++
		s.mu.Unlock()
	} else {
		c = &Code{key: key, refs: 1, ready: make(chan struct{})}
		s.codes[key] = c
		s.mu.Unlock()
		s.build(c, m, kept)
		close(c.ready)
		ctx = context.WithoutCancel(ctx) // the code is ready
	}
	select {
	case <-c.ready:
	case <-ctx.Done():
		go func() { <-c.ready; s.Release(c) }()
		return nil, ctx.Err()
	}
	if c.err != nil {
		s.Release(c)
		return nil, c.err
	}
	return c, nil
}

// inUse is acquire for code that is in use already. It returns nil for other code.
func (s *Store) inUse(key codeKey) *Code {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.codes[key]
	if s.closed || c == nil || !c.isUsable() {
		return nil
	}
	c.refs++
	return c
}

// Retain adds a use of code that the caller has acquired.
func (s *Store) Retain(c *Code) {
	s.mu.Lock()
	defer s.mu.Unlock()
	c.refs++
}

// Release gives up one use of compiled code. The last one drops the code.
func (s *Store) Release(c *Code) {
	s.mu.Lock()
	c.refs--
	last := c.refs == 0
	if last {
		delete(s.codes, c.key)
	}
	s.mu.Unlock()
	if last && c.Compiled != nil {
		s.compiling.Lock()
		defer s.compiling.Unlock()
		if err := c.Compiled.Close(context.Background()); err != nil {
			s.logger.Warn("could not release compiled code", logkey.Error, err)
		}
	}
}

func (s *Store) isClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed
}

// fallback returns the runtime for modules that are not metered. It is made when it is first needed.
func (s *Store) fallback() (*Machine, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.checked == nil {
		m, err := newMachine(s.host, s.Unread, s.Cache.Wazero(), true)
		if err != nil {
			return nil, fmt.Errorf("start wazero: %w", err)
		}
		s.checked = m
	}
	return s.checked, nil
}
