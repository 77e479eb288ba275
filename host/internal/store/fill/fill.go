// Package fill shows how full the stores with a bound are, and what they lose because of it.
//
// The owner of a store adds it to the host's Board, and counts on the Gauge that it gets. The board makes the metrics and the
// problems of `guesthand status` from that, so all stores show in the same way.
package fill

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// Lasts is how long a store stays a problem after its last loss.
const Lasts = 10 * time.Minute

// Store describes a store with a bound.
type Store struct {
	// Name is the kind of store, such as "results". Place is the broker or queue that has it, or "" for this host's disk.
	// Both become labels, so the configuration must bound their values.
	Name, Place string
	// Measure is called for each scrape, so it must be cheap, and must create nothing. The errors drivers.ErrNotFound and
	// drivers.ErrUnsupported mean an empty store and an unknown size.
	Measure func(context.Context) (drivers.BucketSize, error)
	// Remedy tells a person what to do about losses, such as "raise [results] max".
	Remedy string
	// Cache is true if the store can make again what it drops. The metrics count its losses, but status does not report them.
	Cache bool
	// Answered is true if only deploys and commands write to the store. Their callers get the refusal, and no work stops.
	Answered bool
}

// Board has the stores of one host. A command has none: the methods of a nil Board and of a nil Gauge do nothing.
type Board struct {
	// Declared has Remedy, Cache and Answered by the name of a store, so that Add needs none. PLACE in such a remedy stands for the place.
	Declared map[string]Store

	mu     sync.Mutex
	gauges map[[2]string]*Gauge
}

// Add returns the gauge of a store. A store that is added again replaces its description, and keeps its counts.
func (b *Board) Add(s Store) *Gauge {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if declared, ok := b.Declared[s.Name]; ok {
		s.Remedy, s.Cache, s.Answered = strings.ReplaceAll(declared.Remedy, "PLACE", s.Place), declared.Cache, declared.Answered
	}
	key := [2]string{s.Name, s.Place}
	if b.gauges == nil {
		b.gauges = map[[2]string]*Gauge{}
	}
	if b.gauges[key] == nil {
		b.gauges[key] = &Gauge{}
	}
	g := b.gauges[key]
	g.mu.Lock()
	defer g.mu.Unlock()
	g.now.Store = s
	return g
}

// Of returns the gauge of a store that was added, or nil.
func (b *Board) Of(name, place string) *Gauge {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.gauges[[2]string{name, place}]
}

// Gauge counts the losses of one store. Its methods may be called concurrently.
type Gauge struct {
	mu  sync.Mutex
	now reading
}

type reading struct {
	Store
	dropped, refused losses
}

// losses counts all losses, and those since the last quiet time of Lasts.
type losses struct {
	total, recent int
	first, last   time.Time
}

func (l *losses) add(n int) {
	if !l.goOn() {
		l.recent, l.first = 0, time.Now()
	}
	l.total += n
	l.recent += n
	l.last = time.Now()
}

func (l *losses) goOn() bool { return l.total > 0 && time.Since(l.last) < Lasts }

// Dropped counts entries that were deleted to make room, before their time was over. Do not count expired entries.
func (g *Gauge) Dropped(n int) {
	if g != nil && n > 0 {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.now.dropped.add(n)
	}
}

// DroppedOfShare counts entries that were deleted because their customer has used its own share. The store is not full for that, so
// the caller reports it as that customer's problem.
func (g *Gauge) DroppedOfShare(n int) {
	if g != nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.now.dropped.total += n
	}
}

// Refused counts writes that failed, because the store is full and can drop nothing.
func (g *Gauge) Refused(n int) {
	if g != nil && n > 0 {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.now.refused.add(n)
	}
}

func (r reading) losing() bool { return !r.Cache && (r.dropped.goOn() || r.refused.goOn()) }

func (b *Board) read() (all []reading) {
	if b == nil {
		return nil
	}
	b.mu.Lock()
	gauges := slices.Collect(maps.Values(b.gauges))
	b.mu.Unlock()
	for _, g := range gauges {
		g.mu.Lock()
		all = append(all, g.now)
		g.mu.Unlock()
	}
	return all
}

// Problems lists the stores that have lost something within Lasts.
func (b *Board) Problems() (all []problems.Problem) {
	for _, r := range b.read() {
		name := r.Name
		if r.Place != "" {
			name += " at " + r.Place
		}
		const refuses = "refuses new entries"
		for does, l := range map[string]losses{"drops entries before their time": r.dropped, refuses: r.refused} {
			if l.goOn() && !r.Cache {
				p := problems.New(problems.Full, "", "", fmt.Sprintf("the store of %s is full, and %s; %s", name, does, r.Remedy), l.first)
				p.Count, p.Last, p.Past = l.recent, l.last.UTC(), true
				if does != refuses || r.Answered {
					p.Severity = problems.Ticket
				}
				all = append(all, p)
			}
		}
	}
	return all
}
