package trees

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// listKind is the list of cancelled trees. It has room for 9,000.
var listKind = sharedlist.Kind[list]{Name: "cancelled trees", Key: "cancelled-trees", Merge: func(l *list, own list, until time.Time) {
	l.Trees = sharedlist.Entries(l.Trees, own.Trees, until, cancellation.time)
}}

// cancellation is an entry of the list. A limited token cancels only the messages within its limit.
type cancellation struct {
	Tree string `json:"tree"`
	At   int64  `json:"at"` // in Unix milliseconds
	limit
	// Of is the customer of the message by which a token with plans has named the tree.
	Of string `json:"of,omitempty"`
}

type limit struct {
	Places   []string `json:"places,omitempty"`
	Plans    []string `json:"plans,omitempty"`
	Customer string   `json:"customer,omitempty"`
}

func limitOf(c api.Caller) limit { return limit{c.Places, c.Scope.Plans, c.Scope.Customer} }

func (l limit) equals(other limit) bool {
	return slices.Equal(l.Places, other.Places) && slices.Equal(l.Plans, other.Plans) && l.Customer == other.Customer
}

func (c cancellation) time() time.Time { return time.UnixMilli(c.At).UTC() }

type list struct {
	Trees []cancellation `json:"trees"`
}

// cancelled is a process's copy of the lists at its brokers.
type cancelled struct {
	site  *feature.Site
	lists []*sharedlist.List[list]
	// byMark is nil while no tree is cancelled, so that a message then costs one atomic load.
	byMark   atomic.Pointer[map[string][]cancellation]
	applying sync.Mutex
}

func newCancelled(s *feature.Site) *cancelled {
	c := &cancelled{site: s}
	for broker := range s.Peers.Fleets {
		if !s.Config().Brokers[broker].NeedsStore() {
			l := sharedlist.Open(s.Lists, sharedlist.Options[list]{Kind: listKind, Broker: broker, Changed: func(list, bool) { c.apply() }})
			l.Gauge = s.Stores.Add(fill.Store{Name: listKind.Name, Place: broker, Measure: l.Size})
			c.lists = append(c.lists, l)
		}
	}
	return c
}

// refresh reads the lists that have changed.
func (c *cancelled) refresh(ctx context.Context) (err error) {
	for _, l := range c.lists {
		err = errors.Join(err, l.Refresh(ctx))
	}
	return err
}

// apply stops the messages of cancelled trees that this host holds.
func (c *cancelled) apply() {
	c.applying.Lock()
	defer c.applying.Unlock()
	byMark := map[string][]cancellation{}
	for _, l := range c.lists {
		for _, one := range l.Now().Trees {
			byMark[one.Tree] = append(byMark[one.Tree], one)
		}
	}
	if len(byMark) == 0 {
		c.byMark.Store(nil)
		return
	}
	c.byMark.Store(&byMark)
	if c.site.Host == nil {
		return
	}
	for queue := range c.site.Config().Queues {
		c.site.Host.Worker().CancelIf(queue, func(d *drivers.Delivery) bool { return c.verdict(queue, d) == stop })
	}
}

func (c *cancelled) of(mark string) []cancellation {
	if byMark := c.byMark.Load(); byMark != nil {
		return (*byMark)[mark]
	}
	return nil
}

// when returns the time of a cancellation that covers all that a caller sees of a tree, or zero.
func (c *cancelled) when(ctx context.Context, mark string, caller api.Caller) (at time.Time, err error) {
	if c.site.Host == nil {
		err = c.refresh(ctx)
	}
	for _, one := range c.of(mark) {
		if len(one.Places) == 0 || one.equals(limitOf(caller)) {
			return one.time(), err
		}
	}
	return at, err
}

type verdict int

const (
	run verdict = iota
	stop
	// keepDead is for a dead letter that was replayed after the cancellation. Ending it as cancelled would delete the letter.
	keepDead
)

func (c *cancelled) verdict(queue string, d *drivers.Delivery) verdict {
	for _, one := range c.of(tree.Root(queue, d)) {
		mayBeLater := !d.EnqueuedAt.Before(one.time().Truncate(time.Second)) || clock.InFuture(one.time(), time.Now()) // AMQP has only seconds
		switch {
		case !c.covers(one.limit, queue, d):
		case len(d.Headers[abi.HeaderReplays]) > 0 && mayBeLater:
			return keepDead
		default:
			return stop
		}
	}
	return run
}

func (c *cancelled) covers(l limit, queue string, d *drivers.Delivery) bool {
	caller := api.Caller{Places: l.Places, Scope: ownership.Scope{Plans: l.Plans, Customer: l.Customer}}
	if len(l.Plans) > 0 {
		if c.site.Host == nil { // only a host knows the owners, and decides when the message arrives
			return false
		}
		caller.OwnerOf = feature.Of[shipping.Shipper](c.site.Parts).Owners.Of
	}
	q := c.site.Config().Queues[queue]
	return caller.Covers(queue, q.Route(d.Job))
}

// arrive ends a message of a cancelled tree.
func (c *cancelled) arrive(_ context.Context, a *stage.Attempt) *stage.Answer {
	if c.byMark.Load() == nil {
		return nil
	}
	a.TreeCancelled = func(mark string) bool { return c.of(mark) != nil }
	switch c.verdict(a.Queue.Name, a.Delivery) {
	case stop:
		return stage.EndUnlessDone(stage.Cancelled(""))
	case keepDead:
		return stage.EndUnlessDone(stage.DeadLetter("its tree was cancelled; to do the work all the same, send it as a new message"))
	case run:
	}
	return nil
}
