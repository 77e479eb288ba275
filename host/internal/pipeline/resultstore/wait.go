package resultstore

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
)

const (
	// lookEvery is how often a waiter looks for itself, in case the host that wrote the end died before it listed that.
	lookEvery = 5 * time.Second
	// pollEvery is the same for a command, which has nothing that wakes it.
	pollEvery = 250 * time.Millisecond
)

// waiters are the requests that wait on this host.
type waiters struct {
	watched atomic.Bool   // a running host wakes them
	arrived chan struct{} // has a token after a waiter has come

	mu       sync.Mutex
	waiting  map[key][]chan struct{}
	settling map[key]int // ends that this host has kept, and whose settlement the broker has not answered
}

func (w *waiters) init() {
	w.arrived, w.waiting, w.settling = make(chan struct{}, 1), map[key][]chan struct{}{}, map[key]int{}
}

// Watch returns a function that pauses until the end of a message may have changed, or until ctx ends. Call Watch before
// the first End, so that no change is missed, and stop after the last.
func (s *Store) Watch(r Ref) (pause func(ctx context.Context), stop func()) {
	w, k, woken := &s.waiters, r.key(), make(chan struct{}, 1)
	w.mu.Lock()
	w.waiting[k] = append(w.waiting[k], woken)
	w.mu.Unlock()
	chans.Ring(w.arrived)
	pause = func(ctx context.Context) {
		longest := pollEvery
		if w.watched.Load() {
			longest = lookEvery
		}
		select {
		case <-woken:
		case <-time.After(longest):
		case <-ctx.Done():
		}
	}
	return pause, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.waiting[k] = slices.DeleteFunc(w.waiting[k], func(c chan struct{}) bool { return c == woken }); len(w.waiting[k]) == 0 {
			delete(w.waiting, k)
		}
	}
}

func (w *waiters) hold(k key) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.settling[k]++
}

func (w *waiters) held(k key) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.settling[k] > 0
}

func (w *waiters) release(k key) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.settling[k]--; w.settling[k] <= 0 {
		delete(w.settling, k)
	}
	w.wakeLocked(k)
}

func (w *waiters) wakeLocked(k key) {
	for _, woken := range w.waiting[k] {
		chans.Ring(woken)
	}
}

func (w *waiters) wake(entries []listed) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, e := range entries {
		w.wakeLocked(e.key)
	}
}

func (w *waiters) wakeAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for k := range w.waiting {
		w.wakeLocked(k)
	}
}

func (w *waiters) any() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.waiting) > 0
}

// watch wakes the waiters whose messages end on other hosts, until ctx ends. It costs the same for any number of waiters.
func (s *Store) watch(ctx context.Context) {
	for {
		select {
		case <-s.waiters.arrived:
		case <-ctx.Done():
			return
		}
		for s.waiters.any() && clock.Sleep(ctx, pageEvery) {
			if err := s.follow(ctx); err != nil && ctx.Err() == nil {
				s.o.Logger.Debug("could not look for new results in the store", logkey.Error, err)
				clock.Sleep(ctx, time.Second)
			}
		}
	}
}

// follow reads new pages of the log while there are waiters. It returns early if pages were dropped before it read them, or if
// the broker was restored.
func (s *Store) follow(ctx context.Context) error {
	next, err := s.shared.hint(ctx, headKey)
	if err != nil {
		return err
	}
	s.waiters.wakeAll() // their ends may be on earlier pages
	for checked := time.Now(); s.waiters.any(); {
		entries, err := s.shared.page(ctx, next)
		if err != nil {
			return err
		}
		if entries != nil {
			s.waiters.wake(entries)
			next, checked = next+1, time.Now()
			continue
		}
		if time.Since(checked) > time.Second {
			head, err := s.shared.hint(ctx, headKey)
			if err != nil || head > next+1 {
				return err
			}
			if rewound, err := s.shared.rewound(ctx, head, next); rewound || err != nil {
				return err
			}
			checked = time.Now()
		}
		if !clock.Sleep(ctx, pageEvery) {
			return nil
		}
	}
	return nil
}
