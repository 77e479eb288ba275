package engine

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/budget"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/compile"
	"github.com/guesthand/guesthand/host/internal/sandbox/instance/kind"
)

// A base that no handler uses is kept with its compiled code, because its handlers may be loaded again. At most maxUnusedBases
// are kept, each for unusedBaseTime or until the host needs the memory.
const (
	maxUnusedBases = 8
	unusedBaseTime = 10 * time.Minute
)

// baseKey is all that a base depends on, apart from sections.
type baseKey struct {
	code   *compile.Code // stands for the whole core module with its data, the limit of calls, and the optimizer's level
	kind   *kind.Kind
	memory uint64 // the handler's limit
}

// bases keeps the bases of an engine, and counts the modules that use them.
type bases struct {
	codes  *compile.Store
	budget *budget.Budget

	mu        sync.Mutex
	byKey     map[baseKey][]*base
	users     map[*base]int
	unused    []unusedBase   // the oldest first
	releasing sync.WaitGroup // the goroutines that give up compiled code
}

type unusedBase struct {
	*base
	expiry *time.Timer
}

// useBase gives a module its base, if it can have one. The end has a cause if the module's start must end here.
//
// Handlers that arrive together may each make the base. If one waited for another, a hostile start could delay it.
func (m *Module) useBase(ctx context.Context) abi.End {
	if !m.program.sharesStart || m.kind.Background || m.base.Load() != nil {
		return abi.End{}
	}
	key := baseKey{code: m.program.code, kind: m.kind, memory: m.cfg.Memory}
	b := m.engine.bases.find(key, m.program.sections)
	if b == nil {
		made, end := makeBase(ctx, m, key)
		if end.Cause == abi.Cancelled || end.Cause == abi.Timeout {
			return end
		}
		if made == nil { // if the cause is a fault, the handler's own start reports it
			m.engine.logger.Debug("the interpreter's start cannot be shared", logkey.Job, m.cfg.Job, logkey.Reason, end.Text)
			return abi.End{}
		}
		b = m.engine.bases.add(made, m.program.sections, m.cfg.Job)
	}
	m.base.Store(b)
	return abi.End{}
}

// find returns the base for a module with these sections, or nil. The caller must call leave for the base.
func (bs *bases) find(key baseKey, own sections) *base {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	return bs.findLocked(key, own)
}

func (bs *bases) findLocked(key baseKey, own sections) *base {
	for _, b := range bs.byKey[key] {
		if b.fits(own) {
			bs.takeUnused(b)
			bs.users[b]++
			return b
		}
	}
	return nil
}

// add is find for a module that has just made a base. If another module was faster, add frees the new base.
func (bs *bases) add(made *base, own sections, job string) *base {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	if b := bs.findLocked(made.key, own); b != nil {
		made.snapshot.image.Free()
		return b
	}
	bs.codes.Retain(made.key.code)
	bs.budget.AddImage(made.snapshot.image.Cost(), job)
	bs.byKey[made.key] = append(bs.byKey[made.key], made)
	bs.users[made] = 1
	return made
}

// leave ends a module's use of a base. The module's instances and images must be gone.
func (bs *bases) leave(b *base) {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	bs.users[b]--
	if bs.users[b] > 0 {
		return
	}
	delete(bs.users, b)
	bs.unused = append(bs.unused, unusedBase{b, time.AfterFunc(unusedBaseTime, func() {
		bs.mu.Lock()
		defer bs.mu.Unlock()
		bs.drop(b)
	})})
	if len(bs.unused) > maxUnusedBases {
		bs.drop(bs.unused[0].base)
	}
}

// dropUnused frees the bases that no module uses.
func (bs *bases) dropUnused() {
	bs.mu.Lock()
	defer bs.mu.Unlock()
	for len(bs.unused) > 0 {
		bs.drop(bs.unused[0].base)
	}
}

// close follows the release of all modules.
func (bs *bases) close() {
	bs.dropUnused()
	bs.releasing.Wait()
}

// drop frees a base, unless it is in use again or already freed. The caller holds mu.
func (bs *bases) drop(b *base) {
	if !bs.takeUnused(b) {
		return
	}
	bs.byKey[b.key] = slices.DeleteFunc(bs.byKey[b.key], func(other *base) bool { return other == b })
	if len(bs.byKey[b.key]) == 0 {
		delete(bs.byKey, b.key)
	}
	bs.budget.RemoveImage(b.snapshot.image.Cost())
	b.snapshot.image.Free()
	bs.releasing.Go(func() { bs.codes.Release(b.key.code) }) // it waits while another module is compiled
}

// takeUnused removes a base from the unused ones, and reports whether it was among them. The caller holds mu.
func (bs *bases) takeUnused(b *base) bool {
	n := slices.IndexFunc(bs.unused, func(u unusedBase) bool { return u.base == b })
	if n < 0 {
		return false
	}
	bs.unused[n].expiry.Stop()
	bs.unused = slices.Delete(bs.unused, n, n+1)
	return true
}
