package shipping

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/memo"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/pieces"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/store/filebucket"
)

// contents has the modules and sidecars of versions, as pieces on this host's disk and in the store.
type contents struct {
	own     *filebucket.Bucket
	source  pieces.Source            // has no Shared without [store] handlers
	digests memo.Map[string, string] // of modules, by the id of their content

	// inUse is held for reading from the first write of a piece until a record has its version, and for writing by the sweep.
	inUse    sync.RWMutex
	found    memo.Map[string, bool] // the pieces that fetch has found on the disk since the last sweep
	lastKept atomic.Pointer[keptPieces]
	missed   atomic.Bool // a read has failed for a missing piece
	sweepDue atomic.Bool
	sweeps   pacer // only sweep uses it
}

// contentsOnDisk returns the contents in a host's data directory.
func contentsOnDisk(c *config.Config) *contents {
	own := bucketIn(c, piecesDir)
	return &contents{own: own, source: pieces.Source{Own: own, Known: &pieces.Known{InOwn: own.Has}}}
}

// get returns the content with an id, or nil for "".
func (c *contents) get(ctx context.Context, id string) ([]byte, error) {
	if id == "" {
		return nil, nil
	}
	c.inUse.RLock()
	defer c.inUse.RUnlock()
	content, err := c.source.Get(ctx, id)
	if errors.Is(err, pieces.ErrMissing) {
		c.missed.Store(true)
	}
	return content, err
}

// fetch copies the pieces of a content to the disk, without reading the ones that are there. A new host calls it for thousands of
// modules, which have most of their pieces in common.
func (c *contents) fetch(ctx context.Context, id string) error {
	c.inUse.RLock()
	defer c.inUse.RUnlock()
	return c.source.Fetch(ctx, id, func(key string) bool {
		there, _ := c.found.Get(key)
		if !there && c.own.Has(key) {
			there = true
			c.found.Set(key, true)
		}
		return there
	})
}

var errOtherDigest = errors.New("the module has another digest than its record")

// isLost reports whether a read has failed in a way that only a new deploy mends.
func isLost(err error) bool {
	return errors.Is(err, pieces.ErrMissing) || errors.Is(err, errOtherDigest)
}

// module returns the module of a version, which has the version's digest. Pins and the cache of compiled code rely on that digest,
// so a host does not take the record's word for it. It computes the digest once.
func (c *contents) module(ctx context.Context, v record.Version) ([]byte, error) {
	module, err := c.get(ctx, v.Module)
	if err != nil {
		return nil, err
	}
	digest, known := c.digests.Get(v.Module)
	if !known {
		digest = fmt.Sprintf("%x", sha256.Sum256(module))
		c.digests.Set(v.Module, digest)
	}
	if digest != v.Digest {
		return nil, fail(errOtherDigest, "its module's sha256 is %s, but its record says %.64s; deploy the module again", digest, v.Digest)
	}
	return module, nil
}

// read returns the module and the sidecar of a version.
func (c *contents) read(ctx context.Context, v record.Version) (module, sidecar []byte, err error) {
	if module, err = c.module(ctx, v); err == nil {
		sidecar, err = c.get(ctx, v.Sidecar)
	}
	if errors.Is(err, pieces.ErrMissing) {
		return nil, nil, fmt.Errorf("read version %d: %w; deploy its module again", v.Number, err)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("read version %d: %w", v.Number, err)
	}
	return module, sidecar, nil
}

func sidecarID(sidecar []byte) string {
	if len(sidecar) == 0 {
		return ""
	}
	return pieces.Cut(sidecar).ID
}

// keptPieces are the pieces of the module that was kept last. When thousands of files arrive, the next one has most of them too. A
// deploy still reads all its pieces, because it must repair damaged ones.
type keptPieces struct {
	keys []string
	at   time.Time
}

// keptIntact is how long these pieces count as intact, unless the sweep runs.
const keptIntact = time.Second

// keep writes a version to the disk, and describes it even if that fails. The caller holds inUse.
func (c *contents) keep(ctx context.Context, digest string, module, sidecar []byte, from origin) (record.Version, error) {
	content := pieces.Cut(module)
	v := record.Version{Digest: digest, Size: len(module), Module: content.ID, Sidecar: sidecarID(sidecar), Added: time.Now().UTC(),
		Token: from.token, Label: from.label}
	c.digests.Set(content.ID, digest)
	var intact []string
	if last := c.lastKept.Load(); last != nil && from.token == "" && time.Since(last.at) < keptIntact {
		intact = last.keys
	}
	err := content.PutBeside(ctx, c.own, intact)
	if err == nil {
		c.lastKept.Store(&keptPieces{content.Keys(), time.Now()})
	}
	if err == nil && v.Sidecar != "" {
		err = pieces.Cut(sidecar).Put(ctx, c.own)
	}
	return v, err
}

func (c *contents) sweepLater() { c.sweepDue.Store(true) }

// sweep deletes the pieces on this host's disk that no version has. needed returns the ids of the contents that must stay.
func (c *contents) sweep(ctx context.Context, needed func() []string) error {
	if c.sweeps.resting() || !c.sweepDue.Swap(false) {
		return nil
	}
	// Loads wait while the lock is held, so the lists of the versions that exist already are read before.
	own := pieces.Source{Own: c.own}
	keys, err := c.own.Keys()
	if err != nil {
		return err
	}
	early := slices.DeleteFunc(needed(), func(id string) bool {
		_, onDisk := slices.BinarySearch(keys, id)
		return !onDisk
	})
	c.sweeps.rest(len(early))
	used, err := own.Keys(ctx, early)
	if err != nil {
		return err
	}
	if !c.inUse.TryLock() { // a writer that waited would hold up all loads
		c.sweepLater()
		return nil
	}
	defer c.inUse.Unlock()
	c.lastKept.Store(nil)
	c.found = memo.Map[string, bool]{}
	late, err := own.Keys(ctx, slices.DeleteFunc(needed(), func(id string) bool { return used[id] }))
	if err != nil {
		return err
	}
	for _, key := range keys {
		if used[key] || late[key] {
			continue
		}
		if deleteErr := c.own.Delete(ctx, []byte(key)); !errors.Is(deleteErr, drivers.ErrNotFound) { // a write has renamed its file
			err = errors.Join(err, deleteErr)
		}
	}
	return err
}
