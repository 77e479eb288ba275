package sharedlist

import (
	"context"
	"errors"
	"log/slog"
	"net/url"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/restores"
)

// Folder is the folder in the data directory that has the copies.
const Folder = "lists"

// Set has all lists of a process. They must be opened before its other methods are called.
type Set struct {
	// Bucket returns the bucket of the hosts at a broker.
	Bucket func(broker string, existing bool) cas.ReadBucket
	// RestoreCounter returns nil if no other process changes the lists at a broker while this one runs. RestoreCounter itself is nil for a command.
	RestoreCounter func(broker string) *restores.Counter
	Data           string // the data directory
	Log            *slog.Logger

	lists []member
}

type member struct {
	*base
	refresher
}

type refresher interface{ Refresh(context.Context) error }

// base is the part of a List that does not depend on its type.
type base struct {
	name, broker   string
	log            *slog.Logger
	restoreCounter *restores.Counter // may be nil
	file           string            // "" if the list needs no copy on the disk
	polls          bool
	wake           chan struct{}
	failure        atomic.Pointer[Failure] // of the last reading
}

func (s *Set) keyed(broker, key string) Keyed {
	return Keyed{Key: key, Bucket: s.Bucket(broker, false), Existing: s.Bucket(broker, true)}
}

// File returns where a host keeps its copy of something at a broker.
func (s *Set) File(broker, key string) string {
	return filepath.Join(s.Data, Folder, url.PathEscape(broker)+"."+key+".json")
}

func (s *Set) add(l refresher, b *base, name, broker, key string) {
	b.name, b.broker, b.log, b.wake = name, broker, s.Log.With(logkey.Broker, broker), make(chan struct{}, 1)
	if s.RestoreCounter != nil {
		b.restoreCounter = s.RestoreCounter(broker)
	}
	if b.restoreCounter != nil {
		b.polls, b.file = true, s.File(broker, key)
	}
	s.lists = append(s.lists, member{b, l})
}

// Wake makes Set.Run read the list. A Place that is not the default one is read only then.
func (b *base) Wake() { chans.Ring(b.wake) }

// checkRestoreCounter lets a list work beside a restore counter that this host cannot read.
func (b *base) checkRestoreCounter(ctx context.Context) error {
	if b.restoreCounter == nil {
		return nil
	}
	if err := b.restoreCounter.Check(ctx); !errors.Is(err, restores.ErrUnreadable) {
		return err
	}
	return nil
}

func (b *base) lastGap() restores.Gap {
	if b.restoreCounter == nil {
		return restores.Gap{}
	}
	return b.restoreCounter.Gap()
}

// Failure says that a host uses its last copy of some lists.
type Failure struct {
	Lists []string
	Err   error
	Since time.Time
}

// note takes the end of a reading.
func (b *base) note(err error) {
	if err == nil || errors.Is(err, drivers.ErrUnsupported) { // a broker that keeps no values has no lists
		b.failure.Store(nil)
		return
	}
	now := Failure{[]string{b.name}, err, time.Now()}
	if before := b.failure.Load(); before != nil {
		now.Since = before.Since
	}
	b.failure.Store(&now)
}

// Failures returns what cannot be read, by broker.
func (s *Set) Failures() map[string]Failure {
	all := map[string]Failure{}
	for _, l := range s.lists {
		if f := l.failure.Load(); f != nil {
			all[l.broker] = Failure{slices.Concat(all[l.broker].Lists, f.Lists), f.Err, f.Since}
		}
	}
	return all
}

// Refresh reads all lists at the same time.
func (s *Set) Refresh(ctx context.Context) error {
	errs := make([]error, len(s.lists))
	var reading sync.WaitGroup
	for i, l := range s.lists {
		reading.Go(func() { errs[i] = l.Refresh(ctx) })
	}
	reading.Wait()
	return errors.Join(slices.DeleteFunc(errs, func(err error) bool { return errors.Is(err, drivers.ErrUnsupported) })...)
}

// Run keeps the copies up to date after the first Refresh, until ctx ends.
func (s *Set) Run(ctx context.Context) {
	var following sync.WaitGroup
	for _, l := range s.lists {
		following.Go(func() { l.follow(ctx) })
	}
	following.Wait()
}

func (l member) follow(ctx context.Context) {
	for failed := false; ; {
		f := l.failure.Load()
		if f != nil && !failed {
			l.log.Warn("cannot read the "+l.name+", so the host uses its last copy; trying again", logkey.Error, f.Err)
		}
		var due <-chan time.Time
		if failed = f != nil; failed || l.polls {
			due = time.After(ReadEvery)
		}
		select {
		case <-due:
		case <-l.wake:
		case <-ctx.Done():
			return
		}
		_ = l.Refresh(ctx) // it notes its failure
	}
}
