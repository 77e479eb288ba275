package customers

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/problems"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

const (
	// settleTime is how long a host waits for the erased messages that it holds. Slower messages leave nothing either.
	settleTime = 10 * time.Second
	pollEvery  = 50 * time.Millisecond
)

// local is how far a host has come with the erasures in the list.
type local struct {
	wake chan struct{}
	// clean is closed when the host's disk has had the erasures of the first list that it could read.
	clean chan struct{}
	// overtaken is true if a mark has come during an attempt. The ledger lacks that attempt, but it may have left a result or values.
	overtaken atomic.Bool
	// Only followErasures uses these. onDisk is the time of the last erasure that this process has carried out on its disk.
	opened bool
	onDisk int64

	mu      sync.Mutex
	pending []*feature.Erasure
	// seen and done are the times of the last erasure that the host has read, and of the last one that it has carried out.
	seen, done int64
	hasRead    bool // a list
	failure    error
	since      time.Time // of failure
}

// progress is a host's answer to the question how far it has come.
type progress struct {
	Host  string `json:"host"`
	Done  int64  `json:"done"`
	Error string `json:"error,omitempty"`
}

func (l *local) progress(host string) progress {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failure != nil {
		return progress{host, l.done, l.failure.Error()}
	}
	return progress{Host: host, Done: l.done}
}

// learn takes the erasures of a list. begin makes an Erasure of each new one.
func (l *local) learn(erased []mark, begin func(mark) *feature.Erasure) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range erased {
		if m.At > l.seen {
			e := begin(m)
			e.Missed = l.hasRead && e.Learnt.Sub(e.At) >= sweepDelay
			l.pending = append(l.pending, e)
			l.seen = m.At
			l.failure = nil // the leader of this erasure waits for the next try
		}
	}
	l.hasRead = true
	chans.Ring(l.wake)
}

func (l *local) problems(map[string]error) []problems.Problem {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failure == nil {
		return nil
	}
	return []problems.Problem{problems.New(problems.Erasure, "", "", fmt.Sprintf("this host cannot erase a customer: %v", l.failure), l.since)}
}

// followErasures carries out the erasures that this host has read, and repeats them after a failure.
func (c *Customers) followErasures(ctx context.Context) {
	l := &c.local
	for again := (<-chan time.Time)(nil); ; {
		select {
		case <-l.wake:
		case <-again:
		case <-ctx.Done():
			return
		}
		l.mu.Lock()
		pending := slices.Clone(l.pending)
		l.mu.Unlock()
		err := c.eraseHere(ctx, pending)
		if ctx.Err() != nil {
			return
		}
		l.mu.Lock()
		if again = nil; err != nil {
			if l.since.IsZero() {
				c.site.Log.Error("could not erase a customer on this host, trying again", logkey.Error, err)
			}
			l.since = cmp.Or(l.since, time.Now())
			again = time.After(sharedlist.ReadEvery)
		} else if len(pending) > 0 {
			l.done, l.pending, l.since = pending[len(pending)-1].At.UnixMilli(), l.pending[len(pending):], time.Time{}
		}
		l.failure = err
		l.mu.Unlock()
	}
}

// eraseHere erases this host's disk, and then what the host may have written elsewhere before it has read the marks.
func (c *Customers) eraseHere(ctx context.Context, pending []*feature.Erasure) error {
	if err := c.eraseDiskOnce(ctx, pending); err != nil {
		return err
	}
	if !c.local.opened {
		c.local.opened = true
		close(c.local.clean)
	}
	for _, store := range c.site.Declared {
		if store.Erasure.Copies != nil && len(pending) > 0 {
			if err := store.Erasure.Copies(ctx, c.site, pending); err != nil {
				return err
			}
		}
	}
	for _, e := range pending {
		if e.Late {
			if err := c.eraseShared(ctx, e); err != nil {
				return err
			}
		}
		c.forget(e.Customer)
	}
	return nil
}

// eraseDiskOnce leaves out the erasures that the disk has had, because the customer's name may be in use again.
func (c *Customers) eraseDiskOnce(ctx context.Context, pending []*feature.Erasure) error {
	if len(pending) == 0 {
		return nil
	}
	book := c.site.Lookup().Ledger
	noted, err := book.ErasedUntil(ctx)
	pending = slices.DeleteFunc(slices.Clone(pending), func(e *feature.Erasure) bool { return e.At.UnixMilli() <= max(noted, c.local.onDisk) })
	if err != nil || len(pending) == 0 {
		return err
	}
	if book == nil && !c.local.opened { // without a ledger, each start repeats all erasures
		for _, e := range pending {
			e.Learnt = e.At
		}
	}
	c.awaitHeld(ctx)
	if c.local.overtaken.Swap(false) {
		for _, e := range pending {
			e.Late, e.Workers[c.site.Name] = true, true
		}
	}
	if err := c.eraseDisk(ctx, pending); err != nil {
		return err
	}
	last := pending[len(pending)-1].At.UnixMilli()
	if err := book.NoteErasedUntil(ctx, last); err != nil {
		return err
	}
	c.local.onDisk = last
	return nil
}

// awaitHeld waits for the settlements of erased messages, because a decision from before the mark can still leave something.
func (c *Customers) awaitHeld(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, settleTime)
	defer cancel()
	w := c.site.Host.Worker()
	for holds := true; holds && clock.Sleep(ctx, pollEvery); {
		holds = false
		for name, q := range w.StageQueues() {
			w.EachHeld(name, func(d *drivers.Delivery) { holds = holds || c.Erased(q, d) })
		}
	}
}

// forget drops what this host has read of a customer's dead letters and waiting messages.
func (c *Customers) forget(customer string) {
	c.site.Host.Worker().ForgetCustomer(customer)
	c.site.Host.Worker().ForgetCustomer(ownership.Former(customer))
	c.site.Host.Leftovers.ForgetCauses(customer)
}
