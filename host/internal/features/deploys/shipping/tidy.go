package shipping

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

const (
	// sharedChores is the time between two rounds of chores with [store] handlers, where other hosts show what this one has counted.
	sharedChores = 2 * time.Second
	// ownChores is that time without the key. It is also how many seconds of counts a crash can lose.
	ownChores = 15 * time.Second
	// collectEvery is how often a host looks for pieces that other hosts have left in the store when they died.
	collectEvery = 10 * time.Minute
	// lastCountsBudget is how long a host that stops tries to store its counts.
	lastCountsBudget = 2 * time.Second
	// countsPerSecond is for how many jobs a host stores counts each second, on average. With more jobs in use, the counts are older.
	countsPerSecond = 16
	// restPerContent is the pause between two searches for unneeded pieces, for each module and sidecar whose list they read.
	restPerContent = 5 * time.Millisecond
)

// chores is the work that no command waits for.
type chores struct {
	log       *slog.Logger
	store     *store
	history   *history
	contents  *contents
	counts    *counting
	jobs      *following
	publisher *publisher
	names     *names
}

// pacer keeps a chore that grows with the number of versions to a small share of the time.
type pacer struct{ next time.Time }

func (p *pacer) resting() bool { return time.Now().Before(p.next) }

// rest begins the pause after a chore that has gone through so many contents.
func (p *pacer) rest(contents int) { p.next = time.Now().Add(time.Duration(contents) * restPerContent) }

// run does the chores until ctx ends.
func (c *chores) run(ctx context.Context) {
	every := ownChores
	if c.store != nil {
		every = sharedChores
	}
	var collected time.Time
	failed := false
	for clock.Sleep(ctx, every) {
		if time.Since(collected) >= collectEvery {
			collected = time.Now()
			c.publisher.searchLater()
			c.publisher.collectLater()
		}
		err := errors.Join(c.publisher.repair(ctx), c.publisher.tidy(ctx), c.names.announce(ctx),
			c.counts.storeSomeUsage(ctx, int(every.Seconds())*countsPerSecond), c.contents.sweep(ctx, c.neededOnDisk))
		if err != nil && !failed && ctx.Err() == nil {
			c.log.Warn("could not tidy up the versions of handlers, trying again", logkey.Error, err)
		}
		failed = err != nil
	}
}

// storeLastCounts stores what a host has counted since its last round.
func (c *chores) storeLastCounts(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lastCountsBudget)
	defer cancel()
	var errs []error
	for _, name := range c.jobs.watchedNames() {
		if j, _ := c.jobs.look(name); j.record.Running() != nil {
			_, err := c.counts.storeMessages(ctx, j)
			errs = append(errs, err)
		}
	}
	if err := errors.Join(append(errs, c.counts.storeSomeUsage(ctx, math.MaxInt))...); err != nil {
		c.log.Warn("could not store the last counts of runs for the versions of handlers", logkey.Error, err)
	}
}

func idsOf(records []record.Record) (ids []string) {
	for _, r := range records {
		ids = append(ids, record.IDs(r.Versions...)...)
	}
	return ids
}

// neededOnDisk returns the ids of all contents that this host must keep.
func (c *chores) neededOnDisk() []string {
	ids := append(c.jobs.servedIDs(), idsOf(c.history.all())...)
	if c.store != nil {
		ids = append(ids, idsOf(c.store.catalog.All())...)
	}
	return ids
}
