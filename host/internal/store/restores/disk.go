package restores

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/synced"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

// fileSize is fixed, so that a beat can overwrite the file in place. That needs no sync, and a power cut leaves an earlier beat.
const fileSize = 4096

// Open is New for a host that keeps the counter in a file too, and so notices a restore from while it was stopped.
func Open(bucket cas.ReadBucket, file string, log *slog.Logger) *Counter {
	c := New(bucket, log)
	c.file = file
	text, err := os.ReadFile(file)
	if err == nil {
		c.kept, err = decode(bytes.TrimRight(text, " "))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		c.kept = seen{}
		log.Warn("cannot read the last copy of the restore counter, so a restore since the last stop goes unnoticed", "file", file, logkey.Error, err)
	}
	return c
}

// keep writes the last counter to the file. The caller holds busy.
func (c *Counter) keep(sync bool) {
	text := c.last.Load().text
	if c.file == "" || text == nil {
		return
	}
	text = fmt.Appendf(nil, "%-*s", fileSize, text)
	var err error
	if !sync {
		err = overwrite(c.file, text)
	}
	if sync || errors.Is(err, fs.ErrNotExist) {
		if err = synced.MkdirAll(filepath.Dir(c.file)); err == nil {
			err = synced.WriteFile(c.file, text, 0o600)
		}
	}
	if err != nil && !c.keepFailed {
		c.log.Warn("could not keep a copy of the restore counter, so a restore after a stop may go unnoticed", logkey.Error, err)
	}
	c.keepFailed = err != nil
}

func overwrite(file string, text []byte) error {
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Truncate(int64(len(text))), f.Close())
}

// Missed reports whether the last gap is one that this host's disk did not know when the host started.
func (c *Counter) Missed() bool { return c.LostSince(c.kept.stamp()) }

// RanUntil returns the time of the last beat that an earlier process of this host has seen, or zero.
func (c *Counter) RanUntil() time.Time { return c.kept.At }

// idleAfter is a little more than the time between two beats.
const idleAfter = 7 * time.Second

// ColdStart returns when the first host has started after all were stopped. Another host's disk may then show a restore that this
// host's cannot. It returns the zero time if this host has run until that stop.
func (c *Counter) ColdStart() time.Time {
	last := c.last.Load()
	now := start{last.Beats, last.At.UnixMilli(), time.Now().UnixMilli()}
	for _, s := range slices.Backward(append(slices.Clip(last.Starts), now)) {
		if s.At-s.From <= idleAfter.Milliseconds() {
			continue
		}
		if last.text == nil || (last.Born.Equal(c.kept.Born) && c.kept.Beats >= s.Beats) {
			break
		}
		return time.UnixMilli(s.At)
	}
	return time.Time{}
}

// Stamp says from which store, and from when, a copy on the disk is. Each copy has its own, because a host can be killed when it has
// noticed a restore, and has not written that copy back yet.
type Stamp struct {
	Born    time.Time `json:"born"`
	At      time.Time `json:"at"`
	Noticed time.Time `json:"noticed,omitzero"` // of the last gap that cannot have taken anything from the copy
}

func (s seen) stamp() Stamp { return Stamp{s.Born, s.At, s.gap().Noticed} }

// Stamp describes the store as this host has last seen it.
func (c *Counter) Stamp() Stamp { return c.last.Load().stamp() }

// SameStore reports whether a stamp is from the store that this host has last seen.
func (c *Counter) SameStore(s Stamp) bool { return !s.Born.IsZero() && s.Born.Equal(c.Stamp().Born) }

// LostSince reports whether the store of a stamp has gone back since.
func (c *Counter) LostSince(s Stamp) bool {
	noticed := c.Gap().Noticed
	return c.SameStore(s) && !noticed.IsZero() && !noticed.Equal(s.Noticed)
}
