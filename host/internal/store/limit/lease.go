package limit

import (
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// lease is this host's own entry in the bucket. While it is there, the slots that the host took under its id are the
// host's.
type lease struct {
	id      string // "": none
	renewed time.Time
	ends    time.Time // a little earlier than in the bucket
}

// over reports whether the lease has ended by one of the machine's clocks: the wall clock may be set back, and the other
// one stands still while the machine sleeps.
func (l lease) over(now time.Time) bool {
	return l.id == "" || !now.Before(l.ends) || !now.Round(0).Before(l.ends.Round(0))
}

func hostEntry(id string) []byte { return []byte("host/" + id) }

// renewal returns the lease as it is once a request that begins now has succeeded.
func (l *Limiter) renewal(id string, now time.Time) lease {
	return lease{id, now, now.Add(l.o.Lease - min(l.o.Lease/10, time.Second))}
}

// hold returns the id of this host's lease, and begins one if there is none.
func (l *Limiter) hold(ctx context.Context) (id string, err error) {
	select {
	case l.leasing <- struct{}{}:
		defer func() { <-l.leasing }()
	case <-ctx.Done():
		return "", ctx.Err()
	}
	now := time.Now()
	l.mu.Lock()
	have := l.lease
	l.mu.Unlock()
	if !have.over(now) {
		return have.id, nil
	}
	if have.id != "" {
		l.lose(have.id)
	}
	id = rand.Text()[:12]
	if err := l.o.Bucket.Create(ctx, hostEntry(id), []byte(l.o.Host), l.o.Lease); err != nil {
		return "", err
	}
	l.mu.Lock()
	l.lease = l.renewal(id, now)
	l.mu.Unlock()
	return id, nil
}

// lose gives up a lease that has ended, and all slots with it.
func (l *Limiter) lose(id string) {
	l.mu.Lock()
	if l.lease.id != id {
		l.mu.Unlock()
		return
	}
	l.lease = lease{}
	var running []*Claim
	for _, g := range l.groups {
		for c := range g.runs {
			running = append(running, c)
		}
		clear(g.runs)
		g.slots, g.peak, g.giving = 0, 0, 0
		l.arm(g)
	}
	l.mu.Unlock()
	if len(running) == 0 {
		return
	}
	l.o.Logger.Warn("the lease of this host's slots has ended before it could be renewed, so other hosts may use them; "+
		"the runs that had them are interrupted, and start again", "runs", len(running))
	for _, c := range running {
		c.lost()
	}
}

// forgetDead removes hosts that have no lease any more from the entry of a group, and reports whether there were any.
func (l *Limiter) forgetDead(ctx context.Context, all slots, own string) (some bool) {
	for id := range all {
		if id != own && !l.isAlive(ctx, id) {
			delete(all, id)
			some = true
		}
	}
	return some
}

// isAlive reports whether another host has its lease. It asks the bucket at most once a second.
func (l *Limiter) isAlive(ctx context.Context, id string) bool {
	l.mu.Lock()
	seen := l.alive[id]
	l.mu.Unlock()
	now := time.Now()
	if now.Sub(seen) < time.Second {
		return true
	}
	_, err := l.o.Bucket.Get(ctx, hostEntry(id))
	l.mu.Lock()
	defer l.mu.Unlock()
	if errors.Is(err, drivers.ErrNotFound) {
		delete(l.alive, id)
		return false
	}
	l.alive[id] = now
	return true
}

// Run renews the lease while the host has slots, returns slots that it does not use, and writes the charges of budgets,
// until ctx ends. No claim may be used afterwards.
func (l *Limiter) Run(ctx context.Context) {
	var helpers sync.WaitGroup
	defer helpers.Wait()
	saving, endSaving := context.WithCancel(context.WithoutCancel(ctx))
	helpers.Go(func() {
		defer endSaving() // the file must get the last charges
		l.runBudgets(ctx)
	})
	if k, ok := l.o.Bucket.(*kept); ok {
		helpers.Go(func() { k.run(saving) })
	}
	for {
		select {
		case <-l.active:
		case <-ctx.Done():
			l.end(ctx)
			return
		}
		l.look(ctx)
	}
}

// look works until there are no groups left.
func (l *Limiter) look(ctx context.Context) {
	var returning sync.WaitGroup
	defer returning.Wait()
	tick := time.NewTicker(min(lookEvery, l.o.Lease/10))
	defer tick.Stop()
	busy := make(chan struct{}, 1)
	for ctx.Err() == nil {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		l.renew(ctx)
		if l.isIdle() {
			return
		}
		select {
		case busy <- struct{}{}: // a slow bucket must not delay the renewals
			returning.Go(func() {
				l.returnUnused(ctx)
				<-busy
			})
		default:
		}
	}
}

// isIdle forgets groups in which nothing happens, and reports whether none is left.
func (l *Limiter) isIdle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(l.groups, func(_ string, g *group) bool {
		return g.asking == nil && g.callers == 0 && len(g.line) == 0 && g.slots == 0 && !g.unclear && now.After(g.retry) && now.After(g.startsEnd)
	})
	if len(l.groups) > 0 {
		return false
	}
	l.lease = lease{} // it expires
	clear(l.alive)
	return true
}

// renew extends the lease after a third of its time. If that fails, it tries again with each look.
func (l *Limiter) renew(ctx context.Context) {
	l.mu.Lock()
	have := l.lease
	l.mu.Unlock()
	now := time.Now()
	switch {
	case have.id == "":
		return
	case have.over(now):
		l.lose(have.id)
		return
	case now.Sub(have.renewed) < l.o.Lease/3:
		return
	}
	asking, cancel := context.WithDeadline(ctx, have.ends)
	defer cancel()
	name := []byte(l.o.Host)
	err := l.o.Bucket.Replace(asking, hostEntry(have.id), name, name, l.o.Lease)
	if errors.Is(err, drivers.ErrNotFound) {
		l.lose(have.id)
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if ctx.Err() == nil {
		l.warn(err)
	}
	if err == nil && l.lease.id == have.id {
		l.lease = l.renewal(have.id, now)
	}
}

// minReturning and maxReturning bound how many entries are changed at the same time. The number grows with the
// entries that wait. Otherwise runs would take the slots of new groups faster than the host returns them.
const minReturning, maxReturning = 16, 256

// returnUnused returns slots that were not needed since the last look, or that another host has asked for.
func (l *Limiter) returnUnused(ctx context.Context) {
	var working sync.WaitGroup
	l.mu.Lock()
	unused := l.unused(time.Now())
	free := make(chan struct{}, min(max(minReturning, len(unused)/minReturning), maxReturning))
	for g, to := range unused {
		l.mu.Unlock()
		free <- struct{}{}
		working.Go(func() {
			l.mu.Lock()
			if g.asking == nil && g.mustLook(time.Now()) {
				l.answerRequest(ctx, g)
			}
			to = max(min(to, g.slots-g.giving), len(g.runs))
			if g.asking == nil && g.mustWrite(to, time.Now()) {
				l.shrink(ctx, g, to)
			}
			l.mu.Unlock()
			<-free
		})
		l.mu.Lock()
	}
	l.mu.Unlock()
	working.Wait()
}

// mustWrite reports whether the entry of a group must be written, if this host needs so many slots.
func (g *group) mustWrite(need int, now time.Time) bool {
	return g.slots > need || g.unclear || g.slots > 0 && now.Sub(g.written) > entryLife/2
}

// unused returns the groups that may have slots to return, with the slots that the host still needs.
func (l *Limiter) unused(now time.Time) map[*group]int {
	some := map[*group]int{}
	for _, g := range l.groups {
		if g.mustWrite(g.peak, now) || g.giving > 0 || g.mustLook(now) {
			some[g] = g.peak
		}
		g.peak = len(g.runs)
	}
	return some
}

// end gives up the lease, and all slots with it.
func (l *Limiter) end(ctx context.Context) {
	l.mu.Lock()
	id := l.lease.id
	l.lease = lease{}
	l.mu.Unlock()
	if id == "" {
		return
	}
	ending, cancel := context.WithTimeout(context.WithoutCancel(ctx), askTime)
	defer cancel()
	if err := l.o.Bucket.Delete(ending, hostEntry(id)); err != nil && !errors.Is(err, drivers.ErrNotFound) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.warn(err) // it expires
	}
}
