package durable

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

const (
	// keyShown is how long a message with another key shows. A message that still waits comes back much sooner.
	keyShown = time.Minute
	// lossShown is how long a lost journal stays a problem.
	lossShown = time.Hour
	// noteSpare is how long the note of a delay outlives the delay.
	noteSpare = 24 * time.Hour
)

// Watch notices journals that are lost, or have another key. Its methods may be called concurrently, and do nothing if it is nil.
//
// A message that has been delayed has a journal, unless its handler has asked for the delay before it changed anything outside. So
// such a delay leaves a note beside the journals, and a message without both has lost its journal. The note only decides about a report.
type Watch struct {
	// Bucket returns the bucket of a queue's journals.
	Bucket func(queue string) drivers.Bucket

	mu       sync.Mutex
	otherKey time.Time       // when a message last had another key
	losses   map[string]loss // by job
}

type loss struct {
	count       int
	first, last time.Time
}

func (w *Watch) metOtherKey() {
	if w != nil {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.otherKey = time.Now()
	}
}

// WaitsForKey reports whether messages wait, because their journals have a key that this host lacks.
func (w *Watch) WaitsForKey() bool {
	if w == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Since(w.otherKey) < keyShown
}

func delayKey(a *stage.Attempt) []byte {
	return fmt.Appendf(nil, "delayed.%.16x", sha256.Sum256(fmt.Appendf(nil, "%q %q %d", a.Queue.Name, a.ID, a.EnqueuedAt.UnixMilli())))
}

// noteDelay is called for a message that will run again. open is nil if this attempt has not opened a journal.
func (w *Watch) noteDelay(a *stage.Attempt, open *journal.Journal) {
	d := a.Decision()
	// A message with a past has a journal, and so has one that sleeps. A retry after a delay must keep the note.
	if w == nil || open == nil || d.Tally.Delays == 0 || a.Result.Asleep || len(open.Past()) > 1 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), storeTimeout)
	defer cancel()
	if err := w.Bucket(a.Queue.Name).Put(ctx, delayKey(a), []byte("1"), d.Delay+noteSpare); err != nil {
		a.Queue.Log.Debug("could not note the delay of a durable message", logkey.Job, a.Job, logkey.ID, a.ID, logkey.Error, err)
	}
}

// checkLoss reports a message that starts from the beginning, although it should have a journal. A handler's state says where to go on.
func (w *Watch) checkLoss(ctx context.Context, a *stage.Attempt, open *journal.Journal) {
	if w == nil || a.Carry.Delays == 0 || len(a.Carry.State) > 0 || len(open.Past()) > 1 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	if _, err := w.Bucket(a.Queue.Name).Get(ctx, delayKey(a)); !errors.Is(err, drivers.ErrNotFound) {
		return
	}
	a.Queue.Log.Warn("a durable message has waited, but has no journal; it starts from the beginning", logkey.Job, a.Job, logkey.ID, a.ID)
	w.mu.Lock()
	defer w.mu.Unlock()
	l := w.losses[a.Job]
	if time.Since(l.last) > lossShown {
		l = loss{first: time.Now().UTC()}
	}
	if w.losses == nil {
		w.losses = map[string]loss{}
	}
	w.losses[a.Job] = loss{l.count + 1, l.first, time.Now().UTC()}
}

// Problems lists the jobs whose messages have lost their journals within lossShown.
func (w *Watch) Problems() (all []problems.Problem) {
	if w == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for job, l := range w.losses {
		if time.Since(l.last) > lossShown {
			delete(w.losses, job)
			continue
		}
		p := problems.New(problems.LostJournal, "", job, "messages that had waited found no journal, so they started from the beginning, "+
			"and may have repeated requests; the store has lost data, or durable.keep is too short", l.first)
		p.Count, p.Last, p.Past = l.count, l.last, true
		all = append(all, p)
	}
	return all
}
