package schedules

import (
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

const (
	// goneBudget is how long a host looks for an end that no host has noted. Other schedules wait meanwhile.
	goneBudget = 2 * time.Second
	// restShare is how much longer than a search the pause after it lasts. A broker may have to read a long queue.
	restShare = 20
	maxLooks  = 1024
)

// search finds the end of a message whose host was killed at that moment, or that left its queue while no host ran. It asks the
// broker and the hosts, and no ledger: a ledger can lack the run, or have one that a restore has undone. Only the goroutine of one
// scheduler uses it.
type search struct {
	site  *feature.Site
	looks map[[2]string]*look // by queue and id
}

func (s *Schedules) newSearch() *search { return &search{site: s.site, looks: map[[2]string]*look{}} }

// look has the result of the last search for a message.
type look struct {
	absent time.Time // since when no search has found the message; zero if the last one has
	next   time.Time // the earliest time for another search
}

// isGone implements schedule.Options.Gone.
func (s *search) isGone(ctx context.Context, queue, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, goneBudget)
	defer cancel()
	gone, err := s.ask(ctx, queue, id)
	if err != nil {
		s.site.Log.Debug("could not look for the end of a scheduled message", logkey.Queue, queue, logkey.ID, id, logkey.Error, err)
	}
	return gone
}

func (s *search) ask(ctx context.Context, queue, id string) (gone bool, err error) {
	q, err := s.site.Queue(ctx, queue)
	if err != nil || !q.Info().Caps.FindDelayed { // the counts of other brokers are estimates, or lack what other hosts hold
		return false, err
	}
	counts, err := q.Counts(ctx)
	if err != nil || counts.Depth == 0 {
		return err == nil, err
	}
	// In a fair queue, a message that a host has put back can stay ready for long, and such a broker's search misses it.
	if !q.Info().Caps.FindReady && s.site.Config().Queues[queue].Fair != "" {
		return false, nil
	}
	finder, ok := q.(drivers.Finder)
	l, began := s.lookAt(queue, id), time.Now()
	if !ok || id == "" || began.Before(l.next) {
		return false, nil
	}
	absent, err := s.isAbsent(ctx, finder, queue, id)
	l.next = time.Now().Add(restShare * time.Since(began))
	if !absent {
		l.absent = time.Time{}
		return false, err
	}
	if l.absent.IsZero() {
		l.absent = began
	}
	// A dead host may have the message. With FindReady, the broker's search misses it until its lease is over.
	mayHide := q.Info().Caps.FindReady && counts.InFlight > 0
	return !mayHide || began.Sub(l.absent) > q.Info().Lease, nil
}

func (s *search) lookAt(queue, id string) *look {
	key := [2]string{queue, id}
	if s.looks[key] == nil {
		if len(s.looks) >= maxLooks {
			clear(s.looks)
		}
		s.looks[key] = &look{}
	}
	return s.looks[key]
}

// isAbsent reports whether neither the broker nor a living host has a message. It asks the broker twice, because a host may put
// the message back meanwhile.
func (s *search) isAbsent(ctx context.Context, f drivers.Finder, queue, id string) (bool, error) {
	if _, err := f.FindWaiting(ctx, id); !errors.Is(err, drivers.ErrNotFound) {
		return false, err
	}
	if s.site.Host.Worker().Holds(queue, id) != nil {
		return false, nil
	}
	if held, sure, err := s.site.Lookup().HeldElsewhere(ctx, queue, id); err != nil || !sure || len(held) > 0 {
		return false, err
	}
	if _, err := f.FindWaiting(ctx, id); !errors.Is(err, drivers.ErrNotFound) {
		return false, err
	}
	return true, nil
}
