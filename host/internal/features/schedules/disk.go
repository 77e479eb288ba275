package schedules

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/base/synced"
	"github.com/guesthand/guesthand/host/internal/store/restores"
)

// This file keeps a host's copy on its disk, so that the host can repair a store that was restored while it was stopped.

// A file of up to smallFile bytes is written at each change. A larger one rests for a second for each of these that it has.
const smallFile = 256 << 10

// disk is the file of a store. store.busy guards it.
type disk struct {
	file    string // "" if the store is never restored behind the host's back
	counter *restores.Counter
	// recalled is true when the store has all that the file of the last process had. read is true when the host has all of the store.
	recalled, read bool
	stamp          restores.Stamp
	restsUntil     time.Time
	failed         bool
}

// kept is the content of the file.
type kept struct {
	Stamp   restores.Stamp             `json:"stamp"`
	Changes []change                   `json:"changes"`
	Removed map[string]int64           `json:"removed"`
	Entries map[string]json.RawMessage `json:"entries"`
}

// keep writes the file if the copy has changed. It does not sync, because applications change schedules often. The caller holds busy.
func (s *store) keep(now bool) error {
	d := &s.disk
	if d.file == "" || !d.read || (!now && time.Now().Before(d.restsUntil)) {
		return nil
	}
	if !s.changed.Swap(false) && d.stamp.Born.Equal(d.counter.Stamp().Born) {
		return nil
	}
	d.stamp = d.counter.Stamp()
	size, err := s.writeDisk()
	d.restsUntil = time.Now().Add(time.Duration(size/smallFile) * time.Second)
	if err != nil {
		s.changed.Store(true)
		return fmt.Errorf("the copy of the schedules on the disk: %w", err)
	}
	return nil
}

// keepOrWarn is keep for a caller whose work is done without the file.
func (s *store) keepOrWarn(now bool) {
	err := s.keep(now)
	if err != nil && !s.disk.failed {
		s.log.Warn("could not keep the schedules for a start after a restore", logkey.Error, err)
	}
	s.disk.failed = err != nil || (s.disk.failed && s.changed.Load())
}

func (s *store) writeDisk() (size int, err error) {
	// The file must not claim a change that the copy does not show yet.
	shown := slices.DeleteFunc(decodeList(s.text), func(c change) bool { return !s.awaited[c].IsZero() })
	k := kept{s.disk.stamp, joinChanges(shown, s.own), s.removed, map[string]json.RawMessage{}}
	for _, e := range s.copies() {
		if k.Entries[e.parsed.Name], err = e.encode(); err != nil {
			return 0, err
		}
	}
	if len(k.Changes)+len(k.Entries) == 0 { // most hosts have no stored schedules, and need no file
		if err := os.Remove(s.disk.file); !errors.Is(err, fs.ErrNotExist) {
			return 0, err
		}
		return 0, nil
	}
	text, err := json.Marshal(k)
	if err == nil {
		err = synced.MkdirAll(filepath.Dir(s.disk.file))
	}
	if err == nil {
		err = os.WriteFile(s.disk.file+".new", text, 0o600)
	}
	if err == nil {
		err = os.Rename(s.disk.file+".new", s.disk.file)
	}
	return len(text), err
}

func (s *store) readDisk() (k kept, err error) {
	text, err := os.ReadFile(s.disk.file)
	if err == nil {
		err = stored.Check("the file", text, format)
	}
	if err == nil {
		err = json.Unmarshal(text, &k)
	}
	return k, err
}

// recall writes back what the store has lost of the last process's copy. The caller holds busy.
func (s *store) recall(ctx context.Context) error {
	k, err := s.readDisk()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.log.Warn("cannot read the last copy of the schedules", "file", s.disk.file, logkey.Error, err)
	}
	if err != nil || len(k.Changes) == 0 {
		return nil
	}
	checking, cancel := context.WithTimeout(ctx, storeBudget)
	defer cancel()
	if err := s.disk.counter.Check(checking); err != nil && !errors.Is(err, restores.ErrUnreadable) {
		return err
	}
	if !s.disk.counter.SameStore(k.Stamp) {
		return nil
	}
	for name, at := range k.Removed {
		s.noteRemoval(name, at)
	}
	text, err := s.readList(ctx, s.existing)
	list := decodeList(text)
	if err != nil || !slices.ContainsFunc(k.Changes, func(c change) bool { return isLost(list, c) }) {
		return err
	}
	s.noteRemovals(list)
	var own []entry
	for name, text := range k.Entries {
		e, err := decodeEntry(name, text)
		if err != nil {
			s.log.Warn("cannot write back a schedule", logkey.Error, err)
			continue
		}
		e.State.Last = latest(e.State.Last, s.disk.counter.RanUntil()) // the file has no later sends
		own = append(own, *e)
	}
	// With these changes in the list again, a host whose disk is older finds nothing lost, and so brings back no removed schedule.
	return s.repair(ctx, own, k.Changes)
}
