package embeddeddriver

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/guesthand/guesthand/drivers/natsdriver"
)

// indexFiles are what the server derives from the blocks of a stream. Without the first, it reads and checks all blocks.
var indexFiles = []string{"index.db", "thw.db"}

// openShadow repairs all streams of a store, whose server must not be running.
func openShadow(o Options) (*shadow, error) {
	dir := o.Dir
	damage, err := openDamage(dir, o.Logger)
	if err != nil {
		return nil, err
	}
	sh := &shadow{dir: dir, damage: damage, log: o.Logger, every: o.Sync, streams: map[string]*shadowStream{}}
	root := filepath.Join(dir, shadowDir)
	_, err = os.Stat(root)
	first := errors.Is(err, fs.ErrNotExist)
	if err := errors.Join(makeSynced(root), makeSynced(filepath.Join(dir, streamsDir))); err != nil {
		return nil, err
	}
	if sh.linked, err = canLink(dir); err != nil {
		return nil, err
	}
	// The shadow of a deleted stream may be left, with messages.
	if err := removeOthers(root, func(name string) bool { return name[0] != '.' }); err != nil {
		return nil, err
	}
	names, err := sh.streamNames()
	if err != nil {
		return nil, err
	}
	err = eachStream(names, func(name string) error {
		s := sh.newStream(name)
		deletions, err := s.loadDeletions()
		if err == nil {
			err = s.repair(sh.linked, first)
		}
		sh.mu.Lock()
		defer sh.mu.Unlock()
		switch {
		case errors.Is(err, errNoSettings):
			sh.orphans = append(sh.orphans, name)
		case errors.Is(err, errNoStream):
		case err != nil:
			return fmt.Errorf("stream %s: %w", name, err)
		default:
			sh.streams[name] = s
			sh.unfinished = append(sh.unfinished, deletions...)
			if s.rebuilt && s.first > 1 {
				sh.unfinished = append(sh.unfinished, natsdriver.Deletion{Stream: name, Subject: ">", Seq: s.first - 1})
			}
			for _, d := range deletions {
				s.deletions = append(s.deletions, deletion{d, time.Now().Add(startWait + sh.every + compactionLag)})
			}
		}
		return nil
	})
	return sh, err
}

// canLink reports whether the shadow can have hard links. On Windows, the server could not delete a block while the driver syncs it.
func canLink(dir string) (bool, error) {
	if runtime.GOOS == "windows" {
		return false, nil
	}
	probe := filepath.Join(dir, shadowDir, ".probe")
	if err := os.RemoveAll(probe); err != nil {
		return false, err
	}
	if hardLink(filepath.Join(dir, pidFile), probe) != nil {
		return false, nil
	}
	return true, os.Remove(probe)
}

// errNoSettings means that a stream has messages, but that nothing says what kind of stream it is. It gets them back when it is made again.
var errNoSettings = errors.New("the settings are lost")

// repair brings back all that was synced, and links the blocks. first is true if the store had no shadow.
func (s *shadowStream) repair(linked, first bool) error {
	d, err := s.load()
	if err != nil {
		return err
	}
	stopped := d != nil && d.Stopped
	var confirmed map[int]int64
	if stopped {
		confirmed = d.Blocks
	} else if confirmed, err = s.restoreBlocks(); err != nil {
		return err
	}
	sizes, err := s.blockSizes()
	if err != nil {
		return err
	}
	if first {
		confirmed = sizes // the server has confirmed all that it wrote
		err = s.rescue(sizes)
	} else if !stopped { // the server compares only the end of the last block with the index, and zeros there can match
		err = s.removeIndex()
	}
	if err != nil {
		return err
	}
	for index, size := range confirmed {
		if sizes[index] < size {
			s.damage.blockLost(s.blockPath(index), size-sizes[index])
			confirmed[index] = sizes[index]
			if d != nil { // the folder may also come from a backup, whose messages must run again
				d.First = 0
				d.forgetPositions()
			}
		}
	}
	if d == nil {
		if d, err = s.describeUnknown(sizes); err != nil {
			return err
		}
	}
	indexed, err := s.checkIndex(sizes)
	if err != nil {
		return err
	}
	s.created, s.first, s.rebuilt = d.stream().Created, d.First, !indexed
	if !stopped {
		if err := d.renewConsumers(); err != nil {
			return err
		}
	}
	if err := s.restoreFiles(d); err != nil {
		return err
	}
	if !linked { // the description would not follow the stream
		s.described = 0
		return errors.Join(os.RemoveAll(s.dir), syncPath(filepath.Dir(s.dir)))
	}
	if err := s.linkBlocks(sizes, confirmed); err != nil {
		return err
	}
	d.Stopped, d.Blocks = false, nil
	_, err = s.save(d)
	return err
}

// restoreBlocks puts back the blocks that the server has deleted or replaced since the last sync. Their successors may not have reached
// the disk. It returns the confirmed bytes of each linked block.
func (s *shadowStream) restoreBlocks() (confirmed map[int]int64, err error) {
	names, err := readNames(s.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	confirmed = map[int]int64{}
	for _, name := range names {
		l := parseLink(name)
		if l == nil {
			continue
		}
		confirmed[l.index] = l.confirmed
		held, err := os.Stat(s.linkPath(l))
		if err != nil {
			return nil, err
		}
		block := s.blockPath(l.index)
		if live, err := os.Stat(block); err == nil && os.SameFile(live, held) {
			continue
		}
		if err := errors.Join(makeSynced(filepath.Dir(block)), os.RemoveAll(block)); err != nil {
			return nil, err
		}
		// A rename would leave the block without its link for a moment. It serves in a store that was copied to a disk without links.
		if hardLink(s.linkPath(l), block) != nil {
			if err := os.Rename(s.linkPath(l), block); err != nil {
				return nil, err
			}
		}
		s.dirsBehind = true
	}
	return confirmed, nil
}

// checkIndex removes the index if a block has changed after it, so that the server looks for damage. It reports whether the index
// is there.
func (s *shadowStream) checkIndex(sizes map[int]int64) (indexed bool, err error) {
	written, err := os.Stat(filepath.Join(s.live, blocksDir, indexFiles[0]))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	for index := range sizes {
		block, err := os.Stat(s.blockPath(index))
		if err != nil {
			return false, err
		}
		if block.ModTime().After(written.ModTime()) {
			return false, s.removeIndex()
		}
	}
	return true, nil
}

func (s *shadowStream) removeIndex() error {
	return removeOthers(filepath.Join(s.live, blocksDir), func(name string) bool { return !slices.Contains(indexFiles, name) })
}

// describeUnknown describes a stream that has no description. Its positions may be ahead of the messages, and the server would then
// delete those as finished.
func (s *shadowStream) describeUnknown(sizes map[int]int64) (*description, error) {
	d, err := s.describe(false)
	if err != nil && !errors.Is(err, errNoStream) {
		return nil, err
	}
	if d != nil && d.stream().Name == filepath.Base(s.live) {
		d.forgetPositions()
		return d, nil
	}
	if !slices.ContainsFunc(slices.Collect(maps.Values(sizes)), func(size int64) bool { return size > 0 }) {
		if err := errors.Join(os.RemoveAll(s.live), os.RemoveAll(s.dir)); err != nil {
			return nil, err
		}
		return nil, errNoStream
	}
	if err := removeOthers(s.live, func(name string) bool { return name == blocksDir }); err != nil {
		return nil, err
	}
	if err := errors.Join(syncPath(filepath.Join(s.live, blocksDir)), os.RemoveAll(s.dir)); err != nil {
		return nil, err
	}
	return nil, errNoSettings
}

// renewConsumers gives the consumers a new creation time. That tells their readers that the counts of deliveries have gone back, so
// that a first delivery may be a retry.
func (d *description) renewConsumers() error {
	for name, c := range d.Consumers {
		var fields map[string]json.RawMessage
		err := json.Unmarshal(c.Settings, &fields)
		if err == nil {
			fields["Created"], err = time.Now().UTC().MarshalJSON()
		}
		if err == nil {
			c.Settings, err = json.Marshal(fields)
		}
		if err != nil {
			return fmt.Errorf("consumer %s: %w", name, err)
		}
		d.Consumers[name] = c
	}
	return nil
}

// restoreFiles makes the small files of the stream what the description says. The server cannot tell a cut position from a whole one.
func (s *shadowStream) restoreFiles(d *description) error {
	stream, consumers := filepath.Base(s.live), filepath.Join(s.live, consumersDir)
	err := errors.Join(makeSynced(filepath.Join(s.live, blocksDir)), restoreSettings(s.live, stream, d.Settings),
		removeOthers(consumers, func(name string) bool { return d.Consumers[name].Settings != nil }))
	for name, c := range d.Consumers {
		dir := filepath.Join(consumers, name)
		err = errors.Join(err, restoreSettings(dir, stream+"/"+name, c.Settings), restoreFile(filepath.Join(dir, positionFile), c.Position))
	}
	return err
}

// restoreSettings writes the settings of a stream or consumer, and the checksum that the server expects for that name.
func restoreSettings(dir, name string, settings []byte) error {
	return errors.Join(os.MkdirAll(dir, 0o700), restoreFile(filepath.Join(dir, server.JetStreamMetaFile), settings),
		restoreFile(filepath.Join(dir, server.JetStreamMetaFileSum), hex.AppendEncode(nil, checksum(name, settings))))
}

// linkBlocks gives each block its link, and removes the links and temporary files of the last run.
func (s *shadowStream) linkBlocks(sizes, confirmed map[int]int64) error {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	wanted := map[string]bool{descriptionFile: true, deletionsFile: true}
	for index := range sizes {
		l := &link{index: index, confirmed: confirmed[index], synced: -1}
		var err error
		if l.file, err = os.Stat(s.blockPath(index)); err != nil {
			return err
		}
		path := s.linkPath(l)
		if held, err := os.Stat(path); err != nil || !os.SameFile(held, l.file) {
			if err := errors.Join(os.RemoveAll(path), hardLink(s.blockPath(index), path)); err != nil {
				return err
			}
		}
		s.links[index] = l
		wanted[filepath.Base(path)] = true
	}
	return removeOthers(s.dir, func(name string) bool { return wanted[name] })
}
