// Package profile finds out where a guest's time goes. It listens to the host's functions, among them the yields that
// the rewriter adds. So the guest runs the same code as on a host, and other engines pay nothing.
//
// The same readers of stacks find the place of a timeout, and the first use that fresh instances repeat.
//
// A yield comes after a fixed amount of work. So the stack at a yield stands for all computing since the last sample.
package profile

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tetratelabs/wazero/api"
	"github.com/tetratelabs/wazero/experimental"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// Frame is a call in progress.
type Frame struct {
	Function    string
	File        string // "" if it is not known
	First, Line int    // where the function begins, and where it is; 0 if that is not known
	Package     string // "" for the author's own code, and for built-in functions
	Own         bool   // the handler's author has written it
}

// Sample is a time that was spent in the same calls.
type Sample struct {
	Stack        []Frame // innermost first
	CPU, Waiting time.Duration
}

// hostPackage is the Package of the host's functions.
const hostPackage = "(host)"

// A sample stands for at least restFactor times what the last one has cost, within these bounds.
const (
	minInterval = 50 * time.Microsecond
	maxInterval = 2 * time.Millisecond
	restFactor  = 5
)

// Sampler takes the samples of one run at a time. It counts the processor time of the whole process.
type Sampler struct {
	Clock func() time.Duration // the processor time

	// asking is true while the sampler itself calls the guest, and holds mu. A mark in the context would not reach inner
	// modules.
	asking atomic.Bool

	mu       sync.Mutex
	guest    *Guest // nil outside of Record
	add      func(Sample)
	cpu      time.Duration // at the last lap
	wall     time.Time
	interval time.Duration
	// What no sample has yet, of the guest's own code and of the host's functions.
	computed, served Sample
}

// Record calls work, and add for each sample of the guest meanwhile.
func (s *Sampler) Record(g *Guest, add func(Sample), work func()) {
	s.mu.Lock()
	s.guest, s.add = g, add
	s.interval = minInterval
	s.lap()
	s.mu.Unlock()

	work()

	s.mu.Lock()
	defer s.mu.Unlock()
	cpu, _ := s.lap()
	add(Sample{Stack: []Frame{{Function: "(end of the run)", Package: hostPackage}}, CPU: cpu})
	s.guest, s.add = nil, nil
}

// lap returns the times since its last call.
func (s *Sampler) lap() (cpu, wall time.Duration) {
	used, now := s.Clock(), time.Now()
	cpu, wall = used-s.cpu, now.Sub(s.wall)
	s.cpu, s.wall = used, now
	return cpu, wall
}

// NewFunctionListener implements experimental.FunctionListenerFactory.
func (s *Sampler) NewFunctionListener(api.FunctionDefinition) experimental.FunctionListener { return s }

// Before implements experimental.FunctionListener.
func (s *Sampler) Before(_ context.Context, mod api.Module, _ api.FunctionDefinition, _ []uint64,
	calls experimental.StackIterator) {
	if s.asking.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.guest != nil {
		s.guest.stopsAt(mod, calls)
		cpu, _ := s.lap()
		s.computed.CPU += cpu
	}
}

// After implements experimental.FunctionListener.
func (s *Sampler) After(ctx context.Context, _ api.Module, f api.FunctionDefinition, _ []uint64) {
	if s.asking.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.guest == nil:
	case f.ModuleName() == rewrite.YieldModule && f.Name() == rewrite.YieldName:
		s.take(ctx, &s.computed)
	default:
		cpu, wall := s.lap()
		s.served.CPU += cpu
		s.served.Waiting += max(0, wall-cpu)
		s.take(ctx, &s.served, Frame{Function: f.Name(), Package: hostPackage})
	}
}

// Abort implements experimental.FunctionListener.
func (s *Sampler) Abort(context.Context, api.Module, api.FunctionDefinition, error) {}

// take makes a sample of the time, if that is long enough.
func (s *Sampler) take(ctx context.Context, spent *Sample, inner ...Frame) {
	if spent.CPU+spent.Waiting < s.interval {
		return
	}
	s.asking.Store(true)
	defer s.asking.Store(false)
	spent.Stack = slices.Concat(inner, s.guest.stack(ctx))
	s.add(*spent)
	*spent = Sample{}
	cost, _ := s.lap()
	s.interval = min(max(minInterval, restFactor*cost), maxInterval)
}
