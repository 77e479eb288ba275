package canary

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

const (
	// settleTime is how much of a lease that cannot be renewed must be left after the canary's timeout.
	settleTime = 40 * time.Second
	// maxOwed bounds Canary.owed, so that a canary does not get a long row of messages after a busy time.
	maxOwed = 16
)

// claims reports whether a message must run on the canary: the canary has sent it, or the serving version has given it up.
func (c *Canary) claims(a *stage.Attempt, h history) bool {
	if c == nil || !(h.sentBy(c) || h.waits || h.offered || h.replayed) || h.committed || h.hasLeft(c) {
		return false
	}
	survives := a.Carry.Stalls == 0 || a.Carry.Stalls < a.Policy.MaxStalls // if the canary kills its host
	state := c.state(c.Rules)
	return survives && (state == open || state == accepted)
}

// unknown reports whether the serving version has just given a message up, in a run that has written nothing. It has then
// probably not known the message, and repeating the run does no harm.
func unknown(a *stage.Attempt) bool {
	return a.Decision().Verdict == drivers.Dead && !a.Result.Wrote && !a.Committed
}

// mayTry reports whether the canary gets an unknown message. An accepted canary may already serve on other hosts, which then
// send such messages without its signature.
func (c *Canary) mayTry(a *stage.Attempt, h history) bool {
	if c == nil || h.offered || h.hasLeft(c) || c.Digest == a.Plugin.Digest() {
		return false
	}
	state := c.state(c.Rules)
	return state == open || state == accepted
}

// replaced reports whether another module has taken over since the message got its version, as when it has waited for a slot.
func (f feature) replaced(a *stage.Attempt) bool {
	now := f.Serving(a.Job)
	return now != "" && now != a.Plugin.Digest()
}

// draws reports whether a new message belongs to the canary's share.
func (c *Canary) draws() bool {
	if rand.Float64()*100 < c.Rules.Percent {
		return true
	}
	owed := c.owed.Load()
	return owed > 0 && c.owed.CompareAndSwap(owed, owed-1)
}

// reserved is the place that the waiting room has taken for a delivery. It is stored in Attempt.DeliveryNotes.
type reserved struct{ place *place }

// awaitRoom is the waiting room's rule: a message that must run on the canary waits without a slot until the canary has room.
func (f feature) awaitRoom(_ context.Context, a *stage.Attempt) (admit.Place, *admit.Wait) {
	if !hasHistory(a) {
		return nil, nil
	}
	h := historyOf(a)
	if h.sender == "" && !h.waits && !h.offered && !h.replayed {
		return nil, nil
	}
	c := f.of(a.Job)
	if !c.claims(a, h) {
		return nil, nil
	}
	reserve := func(p *place) (admit.Place, bool) {
		if p == nil {
			return nil, false
		}
		stage.Note[reserved](&a.DeliveryNotes).place = p
		return func(bool) { p.leave() }, true
	}
	needs := f.needs(a, c)
	if place, ok := reserve(c.share.take(needs, false)); ok {
		return place, nil
	}
	return nil, &admit.Wait{Why: admit.Turn, Own: true,
		Hold: func(ctx context.Context) (admit.Place, bool) { return reserve(c.share.await(ctx, needs)) }}
}

// placeFor returns a place among the canary's runs, or nil.
func (f feature) placeFor(a *stage.Attempt, c *Canary, drawn bool) *place {
	if r := stage.Find[reserved](a.DeliveryNotes); r != nil && r.place.isIn(&c.share) {
		return r.place
	}
	return c.share.take(f.needs(a, c), drawn)
}

// choose returns a trial if the message is to run on the canary.
func (f feature) choose(ctx context.Context, a *stage.Attempt, c *Canary, h history) (*trial, *stage.Answer) {
	began, err := f.LastVersion(ctx, a)
	if err != nil {
		a.Queue.Warn("journal "+a.Job, "could not open the journal of a message; it is put back",
			logkey.Job, a.Job, logkey.ID, a.ID, logkey.Error, err)
		return nil, stage.PutBack(admit.Spread(0))
	}
	stays := began == c.Digest && began != a.Digest && !h.committed && !h.hasLeft(c)
	must := stays || c.claims(a, h)
	// Only first attempts are drawn or count as replayed, so a canary that kills its host costs a message at most one stall.
	if !must && !(began == "" && a.Carry.Attempt() == 1 && c.draws() && c.state(c.Rules) == open) {
		return nil, nil
	}
	p, state := c.Acquire()
	switch {
	case p == nil && must && state == plugindir.Loading:
		return nil, stage.PutBack(admit.Spread(0))
	case p == nil:
		return nil, nil
	}
	fits := a.Queue.Info.Caps.Renewable || a.Lease.Lasts(time.Now().Add(p.Handler().Timeout+settleTime))
	if !fits || p.Digest() != c.Digest { // the job may already have its next canary
		p.Release()
		return nil, nil
	}
	if place := f.placeFor(a, c, !must); place != nil {
		return &trial{c: c, a: a, h: h, version: p, place: place, stays: stays}, nil
	}
	p.Release()
	if must {
		return nil, stage.PutBack(admit.Spread(0))
	}
	if c.owed.Load() < maxOwed {
		c.owed.Add(1)
	}
	return nil, nil
}
