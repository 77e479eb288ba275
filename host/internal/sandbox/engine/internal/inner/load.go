package inner

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/compile"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

// Module is a compiled inner module.
type Module struct {
	Code *compile.Code
	Cost uint64 // of a sibling on the host's heap, in bytes
}

// Loader compiles inner modules like any other: first in another process, with counters, and through the cache.
type Loader struct {
	Codes     *compile.Store
	Compilers *compile.Processes
}

// Load takes a guest's inner modules out of its custom sections, and compiles them. The caller must release them.
func (l Loader) Load(ctx context.Context, sections map[string][]byte, s compile.Settings) ([]Module, error) {
	carried := take(sections)
	if len(carried) > rewrite.MaxInner {
		return nil, check.Refuse("it carries more than %d inner modules", rewrite.MaxInner)
	}
	s.Level = min(s.Level, rewrite.AnyCode)
	var modules []Module
	for n, share := range shares(s.CompileTime, carried) {
		s.CompileTime = share
		m, err := l.Compile(ctx, carried[n], s)
		if err != nil {
			l.Release(modules)
			if r, ok := errors.AsType[*check.Refusal](err); ok {
				err = &check.Refusal{Reason: fmt.Sprintf("inner module %d: %s", n, r.Reason), Temporary: r.Temporary, Cause: r.Cause}
			}
			return nil, err
		}
		modules = append(modules, m)
	}
	return modules, nil
}

func take(sections map[string][]byte) (carried [][]byte) {
	for {
		name := rewrite.InnerSection + strconv.Itoa(len(carried))
		wasm, ok := sections[name]
		if !ok {
			return carried
		}
		delete(sections, name)
		carried = append(carried, wasm)
	}
}

// shares divides the time for compiling: a quarter equally, and the rest by size.
func shares(total time.Duration, carried [][]byte) (each []time.Duration) {
	size := 1
	for _, wasm := range carried {
		size += len(wasm)
	}
	for _, wasm := range carried {
		part := 0.25/float64(len(carried)) + 0.75*float64(len(wasm))/float64(size)
		share := time.Duration(part * float64(total)).Truncate(time.Millisecond)
		each = append(each, max(share, time.Millisecond)) // a trial that exceeds a limit of 0 would count as passed
	}
	return each
}

// Compile compiles one module. The other process must call it too, or the trial would prove nothing.
func (l Loader) Compile(ctx context.Context, wasm []byte, s compile.Settings) (Module, error) {
	core, _, err := rewrite.Strip(wasm)
	if err != nil {
		return Module{}, check.Invalid(err)
	}
	m := &check.Module{Core: core}
	source := compile.Source{Module: m, Digest: sha256.Sum256(core), Accept: func() error { return accept(m) }}
	code, err := compile.Load(ctx, l.Codes, l.Compilers, source, s)
	if err != nil {
		return Module{}, err
	}
	if code.Machine.ClosesOnDone || !slices.Contains(code.Globals, rewrite.CallsName) {
		l.Codes.Release(code)
		return Module{}, check.Refuse("its time or its depth of calls cannot be limited")
	}
	return Module{code, m.InnerCost}, nil
}

// accept checks the form of an inner module, unless an earlier load has.
func accept(m *check.Module) (err error) {
	if m.InnerCost > 0 {
		return nil
	}
	if m.InnerCost, err = rewrite.CheckInner(m.Core); err != nil {
		return check.Invalid(err)
	}
	return m.Read()
}

// Release gives up compiled modules.
func (l Loader) Release(modules []Module) {
	for _, m := range modules {
		l.Codes.Release(m.Code)
	}
}
