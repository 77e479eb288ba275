package peers

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/fleet"
	"github.com/guesthand/guesthand/host/internal/peers/ask"
	"github.com/guesthand/guesthand/host/internal/worker"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/logkey"
)

// Follower applies on this host what holds for all hosts at a broker.
type Follower struct {
	broker string
	fleet  *fleet.Fleet
	marks  Marks
	wake   chan struct{} // there is something new

	mu      sync.Mutex
	seen    map[string]bool // the ids of what was resumed; nil before the first state
	resumed []resumed       // new, not applied yet
}

// Host is what a Follower needs of its host.
type Host struct {
	Worker *worker.Worker
	Peers  ask.Peers
	Runs   func(context.Context, ledger.Filter) ([]ledger.Row, error)
	// Resume ends the pauses that only this host knows, if they began before a time.
	Resume func(queue, job string, before time.Time) error
}

// NewFollower returns the follower of the hosts at a broker.
func NewFollower(broker string, f *fleet.Fleet) *Follower {
	return &Follower{broker: broker, fleet: f, marks: Marks{done: map[mark]bool{}}, wake: make(chan struct{}, 1)}
}

// Marks returns the messages that were cancelled at the broker.
func (f *Follower) Marks() *Marks { return &f.marks }

// Changed notes a new state. Run does the part of it that takes time.
func (f *Follower) Changed(s State) {
	f.marks.set(s.Cancelled)
	f.mu.Lock()
	defer f.mu.Unlock()
	seen := map[string]bool{}
	for _, r := range s.Resumed {
		if seen[r.ID] = true; f.seen != nil && !f.seen[r.ID] {
			f.resumed = append(f.resumed, r)
		}
	}
	f.seen = seen
	select {
	case f.wake <- struct{}{}:
	default:
	}
}

// Run applies what holds for all hosts until ctx ends.
func (f *Follower) Run(ctx context.Context, h Host) {
	failed := false
	for ctx.Err() == nil {
		select {
		case <-f.wake:
		case <-time.After(marksTick): // remove the marks of messages that ended here
		case <-ctx.Done():
		}
		// After ctx, remove the marks of the last messages.
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*marksTick)
		err := f.apply(last, h)
		if err != nil && !failed {
			h.Worker.Logger.Warn("could not apply what holds for all hosts, trying again", logkey.Broker, f.broker, logkey.Error, err)
		}
		failed = err != nil
		cancel()
	}
}

// apply cancels messages and ends pauses, as other hosts asked since the last call.
func (f *Follower) apply(ctx context.Context, h Host) error {
	f.cancelMarked(ctx, h)
	f.mu.Lock()
	news := f.resumed
	f.resumed = nil
	f.mu.Unlock()
	var errs []error
	for _, r := range news {
		if h.Peers.Applies(f.broker, r.Queue) {
			errs = append(errs, h.Resume(r.Queue, r.Job, r.At))
		}
	}
	return errors.Join(append(errs, f.removeDone(ctx))...)
}
