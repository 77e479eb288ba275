package embeddeddriver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/connect"
	"github.com/guesthand/guesthand/drivers/natsdriver"
)

// The server either syncs each write by itself, which is slow, or leaves the order of its writes to the kernel. It then also replaces
// and deletes files before their successors are on the disk, so a power cut can take messages of any age. The driver therefore syncs the
// server's files itself, and keeps a shadow of each stream with what it has synced:
//
//   - a hard link to each block of messages, which holds the block until its successor is on the disk (links.go);
//   - a description with the settings of the stream, and the settings and positions of its consumers (description.go);
//   - the latest deletions (deletions.go).
//
// Before the server starts, the driver repairs each stream from its shadow (repair.go).

// shadowDir ends with the version of its format.
const shadowDir = "shadow.1"

const (
	// syncsAtOnce is how many streams are synced together. The file system commits them in one go.
	syncsAtOnce = 8
	// maxRest is how many turns of the periodic sync an idle stream skips.
	maxRest = 8
	// positionLag is how long the server may need to write a position. It does so ten times a second.
	positionLag = 2 * time.Second
)

// shadow syncs the streams of a store. Its methods may be called concurrently.
type shadow struct {
	dir    string // of the store
	linked bool   // the file system has hard links; without them, the server syncs each write
	damage *damage
	log    *slog.Logger

	every time.Duration // between two periodic syncs, also of the server

	// Written before the server starts.
	orphans    []string // the streams whose settings are lost
	unfinished []natsdriver.Deletion

	mu      sync.Mutex
	streams map[string]*shadowStream
	broken  error // the disk has lost a write
	closed  bool

	server  *running // nil until it has read the store
	end     context.CancelFunc
	working sync.WaitGroup
}

func (sh *shadow) newStream(name string) *shadowStream {
	return &shadowStream{live: filepath.Join(sh.dir, streamsDir, name), dir: filepath.Join(sh.dir, shadowDir, name),
		damage: sh.damage, links: map[int]*link{}}
}

var _ natsdriver.Disk = (*shadow)(nil)

// SyncMessages implements natsdriver.Disk.
func (sh *shadow) SyncMessages(ctx context.Context, stream string) error {
	return sh.sync(ctx, stream, func(*shadowStream, *round) {})
}

// SyncSettings implements natsdriver.Disk.
func (sh *shadow) SyncSettings(ctx context.Context, stream string) error {
	return sh.sync(ctx, stream, func(_ *shadowStream, r *round) { r.whole = true })
}

// SyncPromotion implements natsdriver.Disk. The server writes a position to its file only later, so until then the description has none.
func (sh *shadow) SyncPromotion(ctx context.Context, stream string) error {
	return sh.sync(ctx, stream, func(s *shadowStream, r *round) { s.promoted, r.whole = time.Now(), true })
}

// sync waits for the next round of a stream. ask says what the round must cover, and is called with the lock held.
func (sh *shadow) sync(ctx context.Context, stream string, ask func(*shadowStream, *round)) error {
	r, err := sh.join(stream, ask)
	if err != nil {
		return err
	}
	select {
	case <-r.done:
		err = r.err
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("write stream %s to the disk: %w", stream, err)
	}
	return nil
}

// join returns the next round of a stream.
func (sh *shadow) join(stream string, ask func(*shadowStream, *round)) (*round, error) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	switch {
	case sh.closed:
		return nil, drivers.ErrClosed
	case sh.broken != nil:
		return nil, sh.broken
	}
	s := sh.streams[stream]
	if s == nil {
		s = sh.newStream(stream)
		sh.streams[stream] = s
	}
	if s.next == nil {
		s.next = &round{done: make(chan struct{})}
	}
	ask(s, s.next)
	if !s.busy {
		s.busy = true
		sh.working.Go(func() { sh.runRounds(stream, s) })
	}
	return s.next, nil
}

// runRounds syncs a stream until no caller waits for it.
func (sh *shadow) runRounds(name string, s *shadowStream) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for s.next != nil {
		r := s.next
		s.next = nil
		positions := time.Since(s.promoted) > positionLag
		sh.mu.Unlock()
		changed, err := s.sync(r, positions)
		sh.mu.Lock()
		// The kernel reports a lost write only once, so a later sync would confirm what stands behind the gap.
		if errors.Is(err, syscall.EIO) && sh.broken == nil {
			sh.broken = fmt.Errorf("the disk of %s has failed; check it, and restart the machine: %w", sh.dir, err)
		}
		if changed || !positions || err != nil {
			s.rest, s.skip = 0, 0
		} else if r.whole {
			s.rest = min(s.rest+1, maxRest)
			s.skip = s.rest
		}
		r.err = errors.Join(err, sh.broken)
		close(r.done)
	}
	s.busy = false
	if s.described == 0 && len(s.links) == 0 {
		delete(sh.streams, name)
	}
}

// failure returns an error if the disk has lost a write. sh may be nil.
func (sh *shadow) failure() error {
	if sh == nil {
		return nil
	}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	return sh.broken
}

// start syncs what the server has recovered, and from then on what no caller waits for, such as acknowledgements. With lazy, sends are
// among that, so no stream rests. sh may be nil.
func (sh *shadow) start(ctx context.Context, server *running, lazy bool) error {
	if sh == nil {
		return nil
	}
	sh.server = server
	if !sh.linked {
		return nil
	}
	if err := sh.syncAll(ctx, true); err != nil {
		return err
	}
	ctx, sh.end = context.WithCancel(context.WithoutCancel(ctx))
	sh.working.Go(func() {
		for failing := false; connect.Sleep(ctx, sh.every); {
			err := sh.syncAll(ctx, lazy)
			if err != nil && !failing && ctx.Err() == nil {
				sh.log.Warn("could not write the broker's files to the disk, retrying", slog.Any("error", err))
			}
			failing = err != nil
		}
	})
	return nil
}

// syncAll runs a whole round for each stream. It skips the resting streams unless idleToo is true.
func (sh *shadow) syncAll(ctx context.Context, idleToo bool) error {
	var due []string
	sh.mu.Lock()
	for name, s := range sh.streams {
		if s.skip--; idleToo || s.skip < 0 {
			due = append(due, name)
		}
	}
	sh.mu.Unlock()
	if len(due) == 0 {
		return nil
	}
	all := beginnings(sh.server.Load())
	return eachStream(due, func(name string) error {
		return sh.sync(ctx, name, func(_ *shadowStream, r *round) { r.whole, r.beginning = true, all[name] })
	})
}

func eachStream(names []string, f func(name string) error) error {
	var calls errgroup.Group
	calls.SetLimit(syncsAtOnce)
	for _, name := range names {
		calls.Go(func() error { return f(name) })
	}
	return calls.Wait()
}

// close leaves only the descriptions in the shadow, so that a copy of the store has each block once. The server must have stopped. sh
// may be nil.
func (sh *shadow) close() error {
	if sh == nil {
		return nil
	}
	sh.mu.Lock()
	sh.closed = true
	sh.mu.Unlock()
	if sh.end != nil {
		sh.end()
	}
	sh.working.Wait()
	if sh.server == nil || sh.broken != nil {
		return nil
	}
	names, err := sh.streamNames()
	if err != nil {
		return err
	}
	return eachStream(names, func(name string) error {
		s := sh.streams[name]
		if s == nil {
			s = sh.newStream(name)
		}
		return s.seal(sh.linked)
	})
}

// streamNames returns the streams that have a folder or a shadow. A name with a dot is on its way out.
func (sh *shadow) streamNames() ([]string, error) {
	found := map[string]bool{}
	for _, dir := range []string{streamsDir, shadowDir} {
		entries, err := os.ReadDir(filepath.Join(sh.dir, dir))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, e := range entries {
			if e.IsDir() && e.Name()[0] != '.' {
				found[e.Name()] = true
			}
		}
	}
	return slices.Collect(maps.Keys(found)), nil
}
