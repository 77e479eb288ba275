package peers

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

// Follower applies to this host the shared State of all hosts at a broker, such as cancellations and the ends of
// pauses.
type Follower struct {
	broker string
	marks  Marks
	wake   chan struct{} // signals that the state has changed

	mu      sync.Mutex
	seen    map[string]bool // the ids of the resumptions in the last state; nil before the first state
	resumed []resumed       // the new resumptions that are not applied yet
}

// Host is what a Follower needs of its host.
type Host struct {
	Worker *worker.Worker
	Peers  ask.Peers
	Boards map[string]*sharedlist.List[State] // by broker
	Runs   func(context.Context, ledger.Filter) ([]ledger.Row, error)
	// Resume ends the pauses that apply only to this host, if they began before the given time.
	Resume func(p worker.Pause, before time.Time) error
}

// NewFollower returns the follower of the hosts at a broker.
func NewFollower(broker string) *Follower {
	return &Follower{broker: broker, marks: Marks{done: map[mark]bool{}}, wake: make(chan struct{}, 1)}
}

// Marks returns the messages that were cancelled at the broker.
func (f *Follower) Marks() *Marks { return &f.marks }

// Changed takes a new shared state. It does not block: the slow work is left to Run.
func (f *Follower) Changed(s State) {
	f.marks.set(s.Cancelled)
	f.mu.Lock()
	defer f.mu.Unlock()
	seen := map[string]bool{}
	for _, r := range s.Resumed {
		seen[r.ID] = true
		if f.seen != nil && !f.seen[r.ID] {
			f.resumed = append(f.resumed, r)
		}
	}
	f.seen = seen
	chans.Ring(f.wake)
}

// Run applies the changes of the shared state until ctx ends.
func (f *Follower) Run(ctx context.Context, h Host) {
	failed := false
	for ctx.Err() == nil {
		select {
		case <-f.wake:
		case <-time.After(marksTick): // Wake up regularly, to remove the marks of the messages that have ended on this host.
		case <-ctx.Done():
		}
		// Apply once more after ctx has ended, so that the marks of the last messages are removed too.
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
			errs = append(errs, h.Resume(worker.Pause{Queue: r.Queue, Job: r.Job, ByCustomer: r.ByCustomer}, r.At))
		}
	}
	return errors.Join(append(errs, f.removeDone(ctx, h.Boards[f.broker]))...)
}
