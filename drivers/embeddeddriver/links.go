package embeddeddriver

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// The server appends messages and deletions to the last block of a stream, msgs/INDEX.blk, and only ever adds higher indexes. It deletes
// a block that has no message left, and replaces one with few messages by a compacted file.
const (
	blocksDir = "msgs"
	blockExt  = ".blk"
	// newLinkExt marks a link whose block is not on the disk yet.
	newLinkExt = ".new"
)

// link is the hard link to a block. Its name is INDEX.CONFIRMED.
type link struct {
	index int
	file  fs.FileInfo
	// confirmed is how many bytes are on the disk and end with a whole record. The server cuts a block off at the first damaged
	// record, so a block that is shorter than this has lost messages.
	confirmed int64
	synced    int64 // the size at the last sync; -1 before the first
}

func (s *shadowStream) blockPath(index int) string {
	return filepath.Join(s.live, blocksDir, strconv.Itoa(index)+blockExt)
}

func (s *shadowStream) linkPath(l *link) string {
	return filepath.Join(s.dir, fmt.Sprintf("%d.%d", l.index, l.confirmed))
}

func (s *shadowStream) newLinkPath(index int) string {
	return filepath.Join(s.dir, strconv.Itoa(index)+newLinkExt)
}

// parseLink returns the link that a file's name describes, or nil.
func parseLink(name string) *link {
	index, size, _ := strings.Cut(name, ".")
	i, badIndex := strconv.Atoi(index)
	confirmed, badSize := strconv.ParseInt(size, 10, 64)
	if badIndex != nil || badSize != nil {
		return nil
	}
	return &link{index: i, confirmed: confirmed}
}

// blockIndexes returns the indexes of the stream's blocks in ascending order.
func (s *shadowStream) blockIndexes() (indexes []int, err error) {
	names, err := readNames(filepath.Join(s.live, blocksDir))
	for _, name := range names {
		if text, isBlock := strings.CutSuffix(name, blockExt); isBlock {
			if index, err := strconv.Atoi(text); err == nil {
				indexes = append(indexes, index)
			}
		}
	}
	slices.Sort(indexes)
	return indexes, err
}

// blockSizes returns the size of each block by its index. The server must not be running.
func (s *shadowStream) blockSizes() (map[int]int64, error) {
	indexes, err := s.blockIndexes()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	sizes := map[int]int64{}
	for _, index := range indexes {
		info, err := os.Stat(s.blockPath(index))
		if err != nil {
			return nil, err
		}
		sizes[index] = info.Size()
	}
	return sizes, nil
}

// purgeWait is how long the folder of the blocks may be missing. The server replaces it to purge a stream.
const purgeWait = 5 * time.Second

// awaitIndexes is blockIndexes while the server runs.
func (s *shadowStream) awaitIndexes() ([]int, error) {
	for began := time.Now(); ; time.Sleep(time.Millisecond) {
		indexes, err := s.blockIndexes()
		if !errors.Is(err, fs.ErrNotExist) || time.Since(began) > purgeWait {
			return indexes, err
		}
		if _, err := os.Stat(filepath.Join(s.live, server.JetStreamMetaFile)); errors.Is(err, fs.ErrNotExist) {
			return nil, errNoStream
		}
	}
}

// syncBlocks brings all that the server has written to the disk, and only then lets go of the blocks that it has deleted or replaced.
func (s *shadowStream) syncBlocks(whole bool) (changed bool, err error) {
	found, err := s.findBlocks(whole)
	if err != nil {
		return false, err
	}
	for _, index := range slices.Sorted(maps.Keys(found)) {
		l := found[index]
		isNew := l != s.links[index]
		path := s.linkPath(l)
		if isNew {
			path = s.newLinkPath(index)
			s.dirsBehind = true
		} else if l.synced == l.file.Size() {
			continue
		}
		changed = true
		complete, err := syncBlock(path, l)
		if err == nil && isNew {
			err = s.install(l)
		}
		if err == nil && complete {
			err = s.confirm(l, l.synced)
		}
		if err != nil {
			return true, err
		}
	}
	// In ascending order, because a later block has the deletions of an earlier one.
	for _, index := range slices.Sorted(maps.Keys(s.links)) {
		if found[index] == nil {
			s.dirsBehind = true
			if err := s.drop(s.links[index]); err != nil {
				return true, err
			}
		}
	}
	if !s.dirsBehind {
		return changed, nil
	}
	if err := syncPath(filepath.Join(s.live, blocksDir)); err != nil && !errors.Is(err, fs.ErrNotExist) { // a purge has just replaced it
		return true, err
	}
	if err := syncPath(s.dir); err != nil {
		return true, err
	}
	s.dirsBehind = false
	return true, nil
}

// findBlocks returns a link for each block; a new one is not installed yet. The server goes on meanwhile. So findBlocks looks at later
// blocks first, which have the deletions that an earlier block needs until it is compacted. And it lists the blocks until it has seen
// the newest, which could have the successor of a value that was just deleted.
func (s *shadowStream) findBlocks(whole bool) (map[int]*link, error) {
	found := map[int]*link{}
	for last := 0; ; {
		indexes, err := s.awaitIndexes()
		if err != nil {
			return nil, err
		}
		if len(indexes) == 0 || indexes[len(indexes)-1] <= last {
			return found, nil
		}
		// While there are the same blocks, only the last one can have news.
		same := !whole && len(indexes) == len(s.links) && !slices.ContainsFunc(indexes, func(i int) bool { return s.links[i] == nil })
		for i, index := range slices.Backward(indexes) {
			if index <= last {
				break
			}
			l := s.links[index]
			if !same || i == len(indexes)-1 {
				if l, err = s.findBlock(index); err != nil {
					return nil, err
				}
			}
			if l != nil {
				found[index] = l
			}
		}
		last = indexes[len(indexes)-1]
	}
}

// findBlock returns the link to a block, with its present size, or nil if the block is gone.
func (s *shadowStream) findBlock(index int) (*link, error) {
	if l := s.links[index]; l != nil {
		if info, err := os.Stat(s.blockPath(index)); err == nil && os.SameFile(info, l.file) {
			l.file = info
			return l, s.checkSize(l, info.Size())
		}
	}
	if len(s.links) == 0 {
		if err := os.MkdirAll(s.dir, 0o700); err != nil {
			return nil, err
		}
	}
	path := s.newLinkPath(index)
	err := hardLink(s.blockPath(index), path)
	if errors.Is(err, fs.ErrExist) { // of a round that has failed
		err = errors.Join(os.Remove(path), hardLink(s.blockPath(index), path))
	}
	if errors.Is(err, fs.ErrNotExist) {
		// It must be the block that is missing, and not the shadow.
		_, err := os.Stat(s.dir)
		return nil, err
	}
	if err != nil {
		return nil, err
	}
	info, err := os.Stat(path)
	return &link{index: index, file: info, synced: -1}, err
}

// syncBlock syncs a block. It reports whether l.synced is the end of a record, which is not certain while the server writes.
func syncBlock(path string, l *link) (complete bool, err error) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	before, err := f.Stat()
	if err != nil {
		return false, err
	}
	if err := flush(f); err != nil {
		return false, err
	}
	after, err := f.Stat()
	if err != nil {
		return false, err
	}
	l.file = after
	l.synced = before.Size()
	return after.Size() == before.Size(), nil
}

// install gives a new link its name. It takes the place of the link to the block that the server has compacted, if there is one.
func (s *shadowStream) install(l *link) error {
	if old := s.links[l.index]; old != nil {
		if err := errors.Join(s.checkLink(old), s.confirm(old, 0)); err != nil {
			return err
		}
	}
	if err := os.Rename(s.newLinkPath(l.index), s.linkPath(l)); err != nil {
		return err
	}
	s.links[l.index] = l
	return nil
}

func (s *shadowStream) confirm(l *link, size int64) error {
	if l.confirmed == size {
		return nil
	}
	if err := os.Rename(s.linkPath(l), s.linkPath(&link{index: l.index, confirmed: size})); err != nil {
		return err
	}
	l.confirmed = size
	return nil
}

func (s *shadowStream) drop(l *link) error {
	if err := s.checkLink(l); err != nil {
		return err
	}
	if err := os.Remove(s.linkPath(l)); err != nil {
		return err
	}
	delete(s.links, l.index)
	return nil
}

// checkLink looks for damage in a block that only its link still holds.
func (s *shadowStream) checkLink(l *link) error {
	info, err := os.Stat(s.linkPath(l))
	if err != nil {
		return err
	}
	return s.checkSize(l, info.Size())
}

func (s *shadowStream) checkSize(l *link, size int64) error {
	if size >= l.confirmed {
		return nil
	}
	s.damage.blockLost(s.blockPath(l.index), l.confirmed-size)
	return s.confirm(l, size)
}
