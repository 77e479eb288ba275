package sharedlist

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/synced"
	"github.com/guesthand/guesthand/host/internal/store/restores"
)

// clockMargin is how much the clocks of hosts may differ.
const clockMargin = time.Minute

// keep writes the copy to the disk if it has changed, or if it has got over a gap. The caller holds busy.
func (l *List[T]) keep(changed bool) {
	if l.file == "" {
		return
	}
	stamp := l.restoreCounter.Stamp()
	stamp.Noticed = l.gap.Noticed
	if !changed && stamp.Born.Equal(l.stamp.Born) && stamp.Noticed.Equal(l.stamp.Noticed) {
		return
	}
	l.stamp = stamp
	if err := l.writeDisk(l.now.Load().text); err != nil {
		l.log.Warn("could not keep a copy of the "+l.o.Name+" for a start without the broker, or after a restore", logkey.Error, err)
	}
}

func (l *List[T]) writeDisk(text []byte) (err error) {
	if len(text) > 0 {
		if text, err = stamped(text, l.stamp); err != nil {
			return err
		}
	}
	if old, _ := os.ReadFile(l.file); string(old) == string(text) { // most lists are never used, and need no file
		return nil
	}
	if err := synced.MkdirAll(filepath.Dir(l.file)); err != nil {
		return err
	}
	return synced.WriteFile(l.file, text, 0o600)
}

func stamped(text []byte, stamp restores.Stamp) (_ []byte, err error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(text, &fields); err != nil || fields == nil {
		return text, err
	}
	if fields["stamp"], err = json.Marshal(stamp); err != nil {
		return nil, err
	}
	return json.Marshal(fields)
}

// readDisk returns the copy of an earlier process, or nil. It reads the file only once. The caller holds busy.
func (l *List[T]) readDisk() *value[T] {
	if l.file == "" || l.hasReadDisk {
		return l.kept
	}
	l.hasReadDisk = true
	text, err := os.ReadFile(l.file)
	if err == nil {
		l.kept, err = l.o.decode(text)
	}
	if err == nil {
		l.kept.fromDisk = true
	} else if !errors.Is(err, fs.ErrNotExist) {
		l.log.Warn("cannot read the last copy of the "+l.o.Name, "file", l.file, logkey.Error, err)
	}
	return l.kept
}

// lostFromDisk returns the copy of an earlier process if a restore has taken some of it from the list that was found, or else nil.
func (l *List[T]) lostFromDisk(found *value[T]) *value[T] {
	kept := l.readDisk()
	if kept == nil || !l.restoreCounter.LostSince(kept.stamp) || found.follows(kept.revisions) {
		return nil
	}
	// The copy may be of any age. Where older hosts have dropped the revisions, only its time shows that the backup had all of it.
	related := len(found.revisions) > 0 && len(kept.revisions) > 0 && found.revisions[0] <= kept.revisions.last().UnixMilli()
	if !related && len(found.text) > 0 && kept.stamp.At.Add(clockMargin).Before(l.lastGap().From) {
		return nil
	}
	return kept
}
