package compile

import (
	"context"
	"crypto/sha256"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/check"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/codecache"
)

// Source is a module whose code is wanted.
type Source struct {
	*check.Module
	Digest [sha256.Size]byte // of the core
	// Accept makes the checks that need no compilation. Load calls it once it is safe to read the module in this process.
	Accept func() error
}

// Load returns the compiled code of a module, which the caller must release. It takes the cheapest way that is open:
//
//  1. The code is in use in this process.
//  2. The cache has the metered module and its machine code.
//  3. Another process that shares the cache is compiling the module. Load waits, and goes on with 2.
//  4. A compiler process tries the module under limits, and fills the cache. Without compiler processes, this one does.
func Load(ctx context.Context, codes *Store, compilers *Processes, m Source, s Settings) (*Code, error) {
	key := codeKey{core: m.Digest, depth: s.CallDepth, level: s.Level}
	if c := codes.inUse(key); c != nil {
		m.Recall(c.Reading)
		if err := m.Accept(); err != nil {
			codes.Release(c)
			return nil, err
		}
		return c, nil
	}
	kept := codes.kept(key)
	if kept == nil || !compilers.passed(kept.Trial) {
		done, err := compilers.claim(ctx, codecache.TrialKey(m.Core, s.CallDepth, s.Level), s)
		if err != nil {
			return nil, err
		}
		defer done()
		if key.level, err = compilers.tryLevels(ctx, m.Core, codes.meteredKey(key), s); err != nil {
			return nil, err
		}
		kept = codes.kept(key)
	}
	if kept != nil {
		m.Recall(kept.Reading)
	}
	if err := m.Accept(); err != nil {
		return nil, err
	}
	return codes.acquire(ctx, key, m.Module, kept)
}
