// Package restores notices that a broker has lost its latest data, as in a restore.
//
// The hosts keep raising a restore counter at the broker. If a host finds it lower than it has seen it, or finds another
// counter, the broker has gone back. The host notes that beside the counter, so that the other hosts learn of it too.
//
// A host that starts compares the counter with the one on its disk (disk.go). Then another counter, or none, is just another store.
package restores

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

const (
	// Key is the counter's key in the bucket of the hosts.
	Key    = "pulse"
	format = 1
	// GapLasts is how long a gap stays a problem.
	GapLasts = time.Hour
	// maxStarts keeps the counter within fileSize.
	maxStarts = 32
)

// ErrUnreadable means that the counter is damaged, or that only a newer host can read it.
var ErrUnreadable = errors.New("the restore counter")

// Counter is one host's view of the counter at a broker. Its methods may be called concurrently.
type Counter struct {
	bucket cas.ReadBucket
	log    *slog.Logger
	file   string // "" if the host keeps no copy
	kept   seen   // what the file had at first
	last   atomic.Pointer[seen]

	busy       chans.Lock // is held from a request until its answer is in last; guards the rest
	hasBeaten  bool
	keepFailed bool
}

// seen is the value of Key.
type seen struct {
	Born  time.Time `json:"born"` // tells this counter from one that was made after the broker was emptied
	Beats uint64    `json:"beats"`
	At    time.Time `json:"at"` // of the last beat
	// Before is the time of the beat before that. Hosts of 0.6.0 leave it out.
	Before time.Time `json:"before,omitzero"`
	Gap    *Gap      `json:"gap,omitempty"`
	// Starts has the first beats of the latest processes. Older hosts drop it.
	Starts []start `json:"starts,omitempty"`

	text []byte // as it is stored; nil if it is not
}

// start says which counter a process has found. So a restore still shows when hosts that know nothing of it, such as those with empty
// disks, have raised the counter past its lost value.
type start struct {
	Beats uint64 `json:"beats"`
	From  int64  `json:"from"` // the time of that beat, in Unix milliseconds
	At    int64  `json:"at"`   // tells two starts at the same backup apart
}

// fork returns when a counter has left the way that led to last: at a start before last of which last knows nothing. Otherwise it
// returns the zero time.
func (s seen) fork(last seen) time.Time {
	for _, one := range s.Starts {
		if one.Beats < last.Beats && !slices.Contains(last.Starts, one) {
			return time.UnixMilli(one.From).UTC()
		}
	}
	return time.Time{}
}

func (s seen) gap() Gap {
	if s.Gap == nil {
		return Gap{}
	}
	return *s.Gap
}

// Gap is the time from which a broker has lost the data. From is zero if it has lost all data.
type Gap struct {
	From    time.Time `json:"from,omitzero"`
	Noticed time.Time `json:"noticed"`
}

func (g Gap) String() string {
	lost := "has lost all its data, or is older than its hosts"
	if !g.From.IsZero() {
		lost = "has gone back to its state of about " + g.From.Format(time.RFC3339)
	}
	return fmt.Sprintf("%s; send again what was sent to it from then until %s, and has not succeeded", lost, g.Noticed.Format(time.RFC3339))
}

// Recent reports whether the gap is still a problem.
func (g Gap) Recent() bool { return time.Since(g.Noticed).Abs() < GapLasts }

// Equal reports whether two gaps are the same.
func (g Gap) Equal(other Gap) bool { return g.Noticed.Equal(other.Noticed) }

// New does no I/O yet.
func New(bucket cas.ReadBucket, log *slog.Logger) *Counter {
	c := &Counter{bucket: bucket, log: log, busy: chans.NewLock()}
	c.last.Store(&seen{})
	return c
}

// Gap returns the last gap that this host knows of, or the zero Gap.
func (c *Counter) Gap() Gap { return c.last.Load().gap() }

// Begun reports whether this host has ever seen the counter.
func (c *Counter) Begun() bool { return c.last.Load().text != nil }

// Beat raises the counter, unless another host has done that since this one has last seen it.
func (c *Counter) Beat(ctx context.Context) error {
	if err := c.busy.Take(ctx); err != nil {
		return err
	}
	defer c.busy.Release()
	_, err := c.beat(ctx)
	return err
}

// Raise is for a change that a restore must not take unnoticed. Afterwards, the counter is higher than in any backup from before the
// call, and outlasts a power cut on this host's disk.
func (c *Counter) Raise(ctx context.Context) error {
	if err := c.busy.Take(ctx); err != nil {
		return err
	}
	defer c.busy.Release()
	wrote, err := c.beat(ctx)
	if err == nil && !wrote { // the other host's beat may be from before the call, but the next one cannot be
		_, err = c.beat(ctx)
	}
	if err == nil {
		c.keep(true)
	}
	return err
}

func (c *Counter) beat(ctx context.Context) (wrote bool, err error) {
	last := c.last.Load()
	if err := c.write(ctx, last.text, *last); !errors.Is(err, cas.ErrConflict) {
		return err == nil, err
	}
	return false, c.check(ctx)
}

// Check finds out whether the broker has gone back until now. It writes only then, so it also works while the broker is full.
func (c *Counter) Check(ctx context.Context) error {
	if err := c.busy.Take(ctx); err != nil {
		return err
	}
	defer c.busy.Release()
	return c.check(ctx)
}

func (c *Counter) check(ctx context.Context) error {
	return cas.Retry(cas.Jitter(ctx), func() error {
		found, err := c.read(ctx)
		if err != nil {
			return err
		}
		last := c.last.Load()
		if last.text == nil && found.Born.Equal(c.kept.Born) {
			last = &c.kept
		}
		same := found.Born.Equal(last.Born)
		noted := found.Gap != nil && (last.Gap == nil || found.Gap.Noticed.After(last.Gap.Noticed)) // by another host
		goesOn := (same && found.Beats > last.Beats && found.fork(*last).IsZero()) || bytes.Equal(found.text, last.text)
		if last.text == nil || noted || goesOn {
			c.saw(found)
			return nil
		}
		// The write confirms the finding: it fails if a replica that lags has answered the read.
		next := *last
		next.Gap = &Gap{Noticed: time.Now().UTC()}
		if same {
			next.Gap.From = restoredAt(found, *last)
			next.Beats = max(next.Beats, found.Beats)
		}
		return c.write(ctx, found.text, next)
	})
}

// restoredAt returns the time to which a broker has gone back, if it has the counter found where this host has last seen last.
// A host that had not seen the lost beats may have raised the restored counter already, so found can be newer than the restore.
func restoredAt(found, last seen) time.Time {
	switch fork := found.fork(last); {
	case !fork.IsZero():
		return fork
	case !found.At.After(last.At):
		return found.At
	case !found.Before.IsZero() && found.Before.Before(last.At):
		return found.Before
	}
	return last.At
}

func (c *Counter) read(ctx context.Context) (seen, error) {
	text, err := cas.Read(ctx, c.bucket, []byte(Key))
	if text == nil {
		return seen{}, err
	}
	return decode(text)
}

func decode(text []byte) (found seen, err error) {
	found.text = text
	if err = stored.Check("its value", found.text, format); err == nil {
		err = json.Unmarshal(found.text, &found)
	}
	if err != nil {
		return found, fmt.Errorf("%w: %w", ErrUnreadable, err)
	}
	return found, nil
}

// write stores the beat after next in place of old.
func (c *Counter) write(ctx context.Context, old []byte, next seen) (err error) {
	if !c.hasBeaten && next.Beats > 0 {
		earlier := next.Starts[max(0, len(next.Starts)-maxStarts+1):]
		next.Starts = append(slices.Clip(earlier), start{next.Beats, next.At.UnixMilli(), time.Now().UnixMilli()})
	}
	next.Beats++
	next.Before = next.At
	next.At = time.Now().UTC()
	if next.Born.IsZero() {
		next.Born = next.At
	}
	if next.text, err = json.Marshal(next); err == nil {
		err = cas.Swap(ctx, c.bucket, []byte(Key), old, next.text, 0)
	}
	if err == nil {
		c.hasBeaten = true
		c.saw(next)
	}
	return err
}

func (c *Counter) saw(now seen) {
	before := c.last.Swap(&now)
	if !bytes.Equal(now.text, before.text) {
		c.keep(false)
	}
	if g := now.gap(); g.Recent() && !g.Equal(before.gap()) {
		c.log.Error("the broker has lost data", logkey.Reason, "it "+g.String())
	}
}
