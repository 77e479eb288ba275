// Package dead handles many dead letters at once. It keeps an index of their causes, replays or drops them in batches,
// and follows what becomes of the replayed messages.
package dead

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"math"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// Site is what this package needs from its caller, which is a running host, or a command while no host runs.
type Site struct {
	Name    string // the host's name
	Running bool   // true if a host runs, and so can learn how replayed messages end
	Config  func() *config.Config
	Logger  *slog.Logger
	Ledger  *ledger.Ledger
	Peers   ask.Peers
	Finder  ownership.Finder
	Turns   Turns // bounds the readers, because operators can start any number of them
	// These functions return a queue's dead letters, its counts, and the journals of its messages.
	Open     func(ctx context.Context, queue string) (drivers.DeadLetters, error)
	Count    func(ctx context.Context, queue string) (drivers.Counts, error)
	Journals func(queue string) (*journal.Store, error)
}

// Our drivers bound a page by bytes, but those of others may not. So the first request for dead letters asks for one. Later requests
// ask for deadChunk letters, or for as many as have about largeDead bytes. As long as a request returns less than smallDead bytes,
// the next one asks for twice as many, up to maxDead.
const (
	deadChunk = 8
	maxDead   = 256
	smallDead = 64 << 10 // less than the least drivers.QueueOptions.FetchBytes of a host
	largeDead = 8 << 20
)

// wholeSample is the limit that asks for all dead letters at once. A driver without Caps.BrowseDead receives all letters again to
// find the end of the list. That is spared if a page is too small to have been cut short.
const wholeSample = math.MaxInt

// Read calls f for each dead letter after an entry, oldest first, as long as f returns true.
func Read(ctx context.Context, d drivers.DeadLetters, after string, f func(drivers.DeadLetter) bool) error {
	return Turns{}.read(ctx, d, after, f)
}

// read is Read with a turn for each page.
func (t Turns) read(ctx context.Context, d drivers.DeadLetters, after string, f func(drivers.DeadLetter) bool) error {
	n := 1
	if q, ok := d.(drivers.Queue); ok && !q.Info().Caps.BrowseDead {
		n = wholeSample
	}
	readPage := func() (more bool, err error) {
		done, err := t.Take(ctx)
		if err != nil {
			return false, err
		}
		defer done()
		letters, err := d.ListDead(ctx, after, n)
		if err != nil || len(letters) == 0 {
			return false, err
		}
		size := 0
		for _, l := range letters {
			if !f(l) {
				return false, nil
			}
			size += l.Size()
		}
		after = letters[len(letters)-1].Entry
		switch {
		case n == wholeSample:
			return size >= smallDead, nil
		case size < smallDead:
			n = min(max(deadChunk, 2*len(letters)), maxDead)
		default:
			n = min(max(1, len(letters)*largeDead/size), deadChunk)
		}
		return true, nil
	}
	for {
		if more, err := readPage(); !more {
			return err
		}
	}
}

// getEntry returns the dead letter with this entry, or none. Unlike GetDead, it does not take the entry for an id.
func getEntry(ctx context.Context, d drivers.DeadLetters, entry string) ([]drivers.DeadLetter, error) {
	letters, err := d.GetDead(ctx, entry)
	if err != nil && !errors.Is(err, drivers.ErrNotFound) {
		return nil, err
	}
	return slices.DeleteFunc(letters, func(l drivers.DeadLetter) bool { return l.Entry != entry }), nil
}

// Filter selects dead letters by their job and their customer. A field that is "" selects all.
type Filter struct {
	Job      string // a handler, or a job as messages name it
	Customer string
}

// selects returns a function that reports whether a dead letter of a queue passes a filter.
func (at Site) selects(queue string, f Filter) func(drivers.DeadLetter) bool {
	c := at.Config()
	q := c.Queues[queue]
	return func(l drivers.DeadLetter) bool {
		hasJob := f.Job == "" || f.Job == l.Job || f.Job == q.Route(l.Job)
		return hasJob && (f.Customer == "" || f.Customer == at.Finder.Letter(c, &q, l))
	}
}

// Each is Read for the dead letters of a queue that pass a filter.
func (at Site) Each(ctx context.Context, queue string, f Filter, after string, visit func(drivers.DeadLetter) bool) error {
	d, err := at.Open(ctx, queue)
	if err != nil {
		return err
	}
	selected := at.selects(queue, f)
	return at.Turns.read(ctx, d, after, func(l drivers.DeadLetter) bool { return !selected(l) || visit(l) })
}

// Causes groups the dead letters of a queue by their cause, or those of all queues for "".
func (at Site) Causes(ctx context.Context, queue string, f Filter) ([]causes.Cause, error) {
	queues := []string{queue}
	if queue == "" {
		queues = slices.Sorted(maps.Keys(at.Config().Queues))
	}
	var all []causes.Cause
	for _, name := range queues {
		g := at.newGroups(name)
		if err := at.Each(ctx, name, f, "", func(l drivers.DeadLetter) bool { g.Add(l); return true }); err != nil {
			return nil, err
		}
		all = append(all, g.List()...)
	}
	return all, at.addOrigins(ctx, all)
}

func (at Site) newGroups(queue string) *causes.Groups {
	c := at.Config()
	q := c.Queues[queue]
	return &causes.Groups{Customer: func(l drivers.DeadLetter) string { return at.Finder.Letter(c, &q, l) }}
}

// SpareLetters is how many letters more than dead.max a broker takes. They absorb a burst until the hosts have made room.
const SpareLetters = 8192

// BrokerBound returns the most dead letters that the broker of a queue is to keep, or 0 for any number.
func BrokerBound(c *config.Config, q config.Queue) int {
	// A broker without buckets cannot list its dead letters, so hosts cannot make room there. The memory broker has its own bound.
	if kind := c.Brokers[q.Broker].Kind; len(c.Plans) == 0 || q.DeadMax == 0 || !kind.Values || kind.Volatile {
		return q.DeadMax
	}
	return q.DeadMax + SpareLetters
}
