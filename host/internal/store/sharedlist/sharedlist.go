// Package sharedlist keeps a list at a broker of which each host has a copy, such as the pauses or the cancelled trees.
//
// A list is one JSON object, which changes by compare and swap. A host reads all its lists before it runs messages (set.go). It keeps
// each copy on its disk too, for a start while the broker is away, or after a restore (disk.go).
//
// A list names its last revisions. If the broker has gone back, and its list lacks the revision of a host's copy, that host writes back
// what the list has lost (revisions.go). A lacking revision alone proves nothing, because older hosts drop the revisions.
package sharedlist

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/restores"
)

const (
	// A host that has not been told of a change finds it within ReadEvery.
	ReadEvery = 5 * time.Second
	// StoreTime is how long a reading or a change may take.
	StoreTime = 5 * time.Second
	// MaxBytes bounds a list that has a key of its own. Brokers limit the size of values.
	MaxBytes = 504 << 10
)

// Kind describes a list whose JSON object is a T.
type Kind[T any] struct {
	Name string // such as "cancelled trees"
	Key  string
	// Merge adds the entries of own that list lacks. own had its last change at the time until. So an entry of list from before that time
	// which own lacks has ended, and Merge removes it. For an import, until is zero. See Entries.
	Merge func(list *T, own T, until time.Time)
}

// Options configures a List.
type Options[T any] struct {
	Kind[T]
	Broker string
	// Place has the list. By default, it is the Key in the bucket of the hosts.
	Place Place
	// Changed gets the first copy and each later one, in order. It must not change them. fromDisk is true for the copy of an earlier
	// process, which a host uses until the broker answers.
	Changed func(list T, fromDisk bool)
}

// List is one process's copy of a list. Its methods may be called concurrently.
type List[T any] struct {
	// Gauge, unless it is nil, counts the changes that find no room.
	Gauge *fill.Gauge

	o Options[T]
	base
	now atomic.Pointer[value[T]]

	busy    chans.Lock // is held during a reading; guards the rest
	version []byte     // of now; nil if the list must be read
	// gap is the last one that was known before a reading began. So a later one may have taken something from now.
	gap   restores.Gap
	stamp restores.Stamp // of the file
	// kept is the copy of an earlier process, until the broker has answered.
	kept        *value[T]
	hasReadDisk bool
}

// Open adds a list to a set. It does no I/O yet.
func Open[T any](s *Set, o Options[T]) *List[T] {
	l := &List[T]{o: o, busy: chans.NewLock()}
	if o.Place == nil {
		l.o.Place = s.keyed(o.Broker, o.Key)
	}
	s.add(l, &l.base, o.Name, o.Broker, o.Key)
	l.polls = l.polls && o.Place == nil
	return l
}

// Now returns the copy, which the caller must not change.
func (l *List[T]) Now() (list T) {
	if v := l.now.Load(); v != nil {
		return v.list
	}
	return list
}

// Size implements drivers.Sizer for a list that MaxBytes bounds.
func (l *List[T]) Size(context.Context) (drivers.BucketSize, error) {
	size := drivers.BucketSize{MaxBytes: MaxBytes}
	if v := l.now.Load(); v != nil {
		size.Bytes = int64(len(v.text))
	}
	return size, nil
}

// Refresh brings the copy up to date.
func (l *List[T]) Refresh(ctx context.Context) error { return l.refresh(ctx, false) }

// refresh trusts the version of the list, unless it is told otherwise.
func (l *List[T]) refresh(ctx context.Context, anew bool) error {
	bounded, cancel := context.WithTimeout(ctx, StoreTime)
	defer cancel()
	err := l.busy.Take(bounded)
	if err == nil {
		defer l.busy.Release()
		if anew {
			l.version = nil
		}
		if err = l.read(bounded); err != nil && l.now.Load() == nil && l.readDisk() != nil {
			l.now.Store(l.kept)
			l.o.Changed(l.kept.list, true)
		}
	}
	if ctx.Err() == nil {
		l.note(err)
	}
	return err
}

func (l *List[T]) read(ctx context.Context) error {
	own := l.now.Load()
	if own != nil && own.fromDisk {
		own = nil // it may be of any age, and from another store
	}
	if own == nil {
		if err := l.checkRestoreCounter(ctx); err != nil {
			return err
		}
	}
	gap := l.lastGap()
	text, version, err := l.o.Place.Read(ctx, l.version)
	if errors.Is(err, ErrSame) {
		l.gap = gap
		l.keep(false)
		return nil
	}
	if err != nil {
		return err
	}
	found, err := l.o.decode(text)
	if err == nil && own == nil {
		if lost := l.lostFromDisk(found); lost != nil {
			version = nil
			found, err = l.writeBack(ctx, lost)
		}
	} else if err == nil && len(own.text) > 0 && !found.follows(own.revisions) {
		if err = l.checkRestoreCounter(ctx); err == nil && !l.lastGap().Equal(l.gap) {
			gap, version = l.lastGap(), nil
			found, err = l.writeBack(ctx, own)
		}
	}
	if err != nil {
		return err
	}
	l.version, l.gap, l.kept = version, gap, nil
	changed := own == nil || string(own.text) != string(found.text)
	if changed {
		l.take(ctx, found, own == nil)
	}
	l.keep(changed)
	return nil
}

// writeBack merges a copy into the list at the broker, and returns the result.
func (l *List[T]) writeBack(ctx context.Context, own *value[T]) (merged *value[T], err error) {
	l.log.Warn("the broker has lost changes of the " + l.o.Name + ", so this host writes them back")
	err = l.o.Place.Change(ctx, func(text []byte) (_ []byte, err error) {
		if merged, err = l.o.decode(text); err != nil || merged.follows(own.revisions) { // another host was faster
			return text, err
		}
		until := own.revisions.last()
		if clock.InFuture(until, time.Now()) { // after a fast clock, the entries that were made since the restore would seem older
			until = l.lastGap().From
		}
		if clock.InFuture(until, time.Now()) {
			until = time.Time{}
		}
		l.o.Merge(&merged.list, own.list, until)
		merged.revisions = merged.revisions.with(own.revisions)
		err = merged.encode()
		return merged.text, err
	})
	return merged, err
}

func (l *List[T]) take(ctx context.Context, v *value[T], first bool) {
	l.now.Store(v)
	l.o.Changed(v.list, false)
	if l.restoreCounter != nil && !first {
		// Without this beat, a restore to a backup from just before the change would go unnoticed.
		if err := l.restoreCounter.Raise(ctx); err != nil {
			l.log.Debug("could not raise the restore counter after a change of the "+l.o.Name, logkey.Error, err)
		}
	}
}

// Change edits the list at the broker, and applies it here. edit may be called several times. If it finds no room, it returns an error
// with drivers.ErrQuota.
func (l *List[T]) Change(ctx context.Context, edit func(*T) error) error {
	if err := l.Refresh(ctx); err != nil { // after a restore, the edit must find what was lost
		return err
	}
	err := l.o.change(ctx, l.o.Place, edit)
	if errors.Is(err, drivers.ErrQuota) {
		l.Gauge.Refused(1)
	}
	if err != nil {
		return err
	}
	return l.refresh(ctx, true)
}

func (k Kind[T]) change(ctx context.Context, p Place, edit func(*T) error) error {
	ctx, cancel := context.WithTimeout(ctx, StoreTime)
	defer cancel()
	return p.Change(ctx, func(text []byte) ([]byte, error) {
		v, err := k.decode(text)
		if err != nil {
			return nil, err
		}
		before, err := json.Marshal(v.list)
		if err := errors.Join(err, edit(&v.list)); err != nil {
			return nil, err
		}
		if after, err := json.Marshal(v.list); err != nil || string(after) == string(before) {
			return text, err
		}
		err = v.encode()
		return v.text, err
	})
}

// Add gives the list at a place the entries of another one, as an import needs it.
func (k Kind[T]) Add(ctx context.Context, to Place, more T) error {
	return k.change(ctx, to, func(list *T) error { k.Merge(list, more, time.Time{}); return nil })
}

// Import is Add for the list at another place.
func (k Kind[T]) Import(ctx context.Context, from, to Place) error {
	text, _, err := from.Read(ctx, nil)
	if err != nil || len(text) == 0 {
		return err
	}
	moved, err := k.decode(text)
	if err == nil {
		err = k.Add(ctx, to, moved.list)
	}
	if err != nil {
		return fmt.Errorf("the %s: %w", k.Name, err)
	}
	return nil
}
