package embeddeddriver

import (
	"errors"
	"os"
	"path/filepath"
	"time"
)

// shadowStream is the shadow of one stream.
type shadowStream struct {
	live, dir string // the folders of the stream and of its shadow
	damage    *damage
	rebuilt   bool // at its start, the server derives the stream from the blocks alone

	// Guarded by the lock of the shadow.
	next       *round // has not begun yet
	busy       bool   // a goroutine runs rounds
	rest, skip int    // turns of the periodic sync: between two rounds, and until the next one
	promoted   time.Time

	// Only the goroutine that runs the rounds uses these.
	links      map[int]*link   // by the index of the block
	dirsBehind bool            // the names of blocks or links have changed, and are not synced yet
	described  uint32          // the checksum of the description on the disk; 0 for none
	created    time.Time       // of the stream, as the description has it
	first      uint64          // the same
	deletions  []deletion      // the oldest first
	temporary  map[string]bool // by the name of a consumer: it expires when it is idle
}

// round is one sync of a stream, which serves all that have asked for it before it began.
type round struct {
	whole     bool // it also covers the description, and the blocks that the server has compacted
	deletions []deletion
	beginning beginning // zero unless the round is a periodic one
	done      chan struct{}
	err       error
}

// sync brings the stream and its shadow to the disk, and reports whether anything had changed. It reads the positions before it syncs
// the blocks, so that no position on the disk is ahead of its stream.
func (s *shadowStream) sync(r *round, positions bool) (changed bool, err error) {
	var d *description
	if r.whole || s.described == 0 {
		d, err = s.describe(false)
	}
	if err == nil {
		changed, err = s.syncBlocks(r.whole)
	}
	if errors.Is(err, errNoStream) {
		return true, s.remove()
	}
	if err == nil {
		err = s.addDeletions(r.deletions)
	}
	if err != nil || d == nil {
		return changed, err
	}
	// A stream that was made again has other messages under the same sequences.
	if created := d.stream().Created; !created.Equal(s.created) {
		if err := s.clearDeletions(); err != nil {
			return changed, err
		}
		s.created, s.first = created, 0
	}
	known := r.beginning.created.Equal(s.created)
	if known {
		s.first = r.beginning.seq
	}
	d.First = s.first
	if !positions {
		d.forgetPositions()
	}
	saved, err := s.save(d)
	if err == nil && known {
		err = s.trimDeletions(r.beginning.at)
	}
	return changed || saved, err
}

// errNoStream means that the stream was deleted, or is not complete yet.
var errNoStream = errors.New("the stream does not exist")

// remove deletes the shadow of a deleted stream. It renames the folder first, because a part of it would bring a part of the stream back.
func (s *shadowStream) remove() error {
	if s.described == 0 && len(s.links) == 0 {
		return nil
	}
	if err := syncPath(filepath.Dir(s.live)); err != nil {
		return err
	}
	root, name := filepath.Split(s.dir)
	aside := filepath.Join(root, "."+name)
	if err := errors.Join(os.RemoveAll(aside), os.Rename(s.dir, aside)); err != nil {
		return err
	}
	s.described = 0
	s.deletions = nil
	clear(s.links)
	return errors.Join(syncPath(root), os.RemoveAll(aside))
}

// seal replaces the links by a list of the blocks in the description.
func (s *shadowStream) seal(linked bool) error {
	d, err := s.describe(true)
	if err == nil && linked {
		_, err = s.syncBlocks(true)
	}
	if errors.Is(err, errNoStream) {
		return s.remove()
	}
	if err != nil {
		return err
	}
	d.Stopped, d.First = true, s.first
	if d.Blocks, err = s.blockSizes(); err != nil {
		return err
	}
	if _, err := s.save(d); err != nil {
		return err
	}
	for _, l := range s.links {
		if err := os.Remove(s.linkPath(l)); err != nil {
			return err
		}
	}
	return s.clearDeletions() // the server's index has them
}
