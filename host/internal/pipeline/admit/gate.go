package admit

import (
	"cmp"
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/config"
)

// gates holds one gate for each job that ran on this host, over all queues.
type gates struct {
	mu sync.Mutex
	m  map[string]*gate
}

// gate enforces a job's own concurrency, rate and pause on this host, and measures the job's runs. Its points in time
// are values of clock.Ticks.
type gate struct {
	job         string
	limits      atomic.Pointer[gateLimits]
	pausedUntil atomic.Int64 // 0 if the job is not paused

	running    atomic.Int64 // runs in progress
	ended      atomic.Int64 // how many runs have ended
	length     atomic.Int64 // the average duration of a run, in nanoseconds
	lastLong   atomic.Int64 // when the latest run ended that took longer than slotWait
	progressed atomic.Int64 // when the latest run ended, or when a run began while no other was in progress
	lastFlood  atomic.Int64 // when the standby was last full although the job's runs are short

	levels      [drivers.Levels]gateLevel
	putBackRate *rate.Limiter

	firstQueue atomic.Pointer[Room]
	manyQueues atomic.Bool // true if messages of the job have also arrived in other queues than firstQueue
}

type gateLimits struct {
	concurrency int
	rate        config.Rate
	slots       chan struct{} // a semaphore for the job's concurrency; nil if that is unlimited
	handover    handover
	tokens      *rate.Limiter // a token bucket for the job's rate; nil if that is unlimited
}

// of returns the gate of a handler's job, updated to the handler's current limits. Changed limits get a new semaphore.
// Runs that are already in progress release the old semaphore.
func (g *gates) of(h *config.Handler) *gate {
	g.mu.Lock()
	defer g.mu.Unlock()
	gt := g.m[h.Job]
	if gt == nil {
		if g.m == nil {
			g.m = map[string]*gate{}
		}
		gt = &gate{job: h.Job, putBackRate: rate.NewLimiter(passRate, passRate/4)}
		g.m[h.Job] = gt
	}
	if l := gt.limits.Load(); l == nil || l.concurrency != h.Concurrency || l.rate != h.Rate {
		gt.limits.Store(newGateLimits(h))
	}
	return gt
}

func newGateLimits(h *config.Handler) *gateLimits {
	l := &gateLimits{concurrency: h.Concurrency, rate: h.Rate}
	if h.Concurrency > 0 {
		l.slots = make(chan struct{}, h.Concurrency)
		for level := range l.handover.to {
			l.handover.to[level] = make(chan struct{})
		}
	}
	if h.Rate.N > 0 {
		// The burst is the number of runs that one second allows, as users of token buckets expect.
		perSecond := float64(h.Rate.N) / h.Rate.Per.Seconds()
		l.tokens = rate.NewLimiter(rate.Limit(perSecond), max(1, int(perSecond)))
	}
	return l
}

// pause lets no run start until t. If the job is already paused for longer, the longer pause stays.
func (g *gate) pause(t time.Time) {
	for {
		old := g.pausedUntil.Load()
		if clock.Ticks(t) <= old || g.pausedUntil.CompareAndSwap(old, clock.Ticks(t)) {
			return
		}
	}
}

// Resume ends the pause that a job's handler has asked for. If job is "", Resume ends the pauses of all handlers.
func (h *Host) Resume(job string) {
	h.gates.mu.Lock()
	defer h.gates.mu.Unlock()
	for name, g := range h.gates.m {
		if job == "" || job == name {
			g.pausedUntil.Store(0)
		}
	}
}

// Pauses returns the end time of each pause that a handler has asked for, by job.
func (h *Host) Pauses() map[string]time.Time {
	h.gates.mu.Lock()
	defer h.gates.mu.Unlock()
	all := map[string]time.Time{}
	now := time.Now()
	for name, g := range h.gates.m {
		if d := g.paused(now); d > 0 {
			all[name] = now.Add(d)
		}
	}
	return all
}

// Paused returns what is left of the pause that a handler asked for.
func (h *Host) Paused(handler *config.Handler, now time.Time) time.Duration {
	return h.gates.of(handler).paused(now)
}

// paused returns how long the gate stays closed; 0 if it is open.
func (g *gate) paused(now time.Time) time.Duration {
	until := g.pausedUntil.Load()
	if until == 0 {
		return 0
	}
	if left := time.Duration(until - clock.Ticks(now)); left > 0 {
		return left
	}
	g.pausedUntil.CompareAndSwap(until, 0)
	return 0
}

// open reports whether the job has no concurrency limit, rate or pause, so that enter would never wait. This is the
// common case, and the check needs no timer.
func (g *gate) open() bool {
	l := g.limits.Load()
	return l.slots == nil && l.tokens == nil && g.pausedUntil.Load() == 0
}

// exhausted reports whether the job's concurrency or rate allows no run now.
func (g *gate) exhausted() bool {
	l := g.limits.Load()
	return (l.slots != nil && len(l.slots) == cap(l.slots)) || (l.tokens != nil && l.tokens.Tokens() < 1)
}

// enter waits until a run may start. It gives up when ctx ends, or earlier if the rate allows no run before ctx's
// deadline. If ok is true, the caller must call entered.leave.
func (g *gate) enter(ctx context.Context, level drivers.Level) (entered *gateLimits, ok bool) {
	if d := g.paused(time.Now()); d > 0 && !clock.Sleep(ctx, d) {
		return nil, false
	}
	l := g.limits.Load()
	if l.slots != nil {
		select {
		case l.slots <- struct{}{}:
		case <-l.handover.to[level]:
		case <-ctx.Done():
			return nil, false
		}
	}
	if l.tokens != nil && l.tokens.Wait(ctx) != nil {
		l.freeSlot()
		return nil, false
	}
	if g.paused(time.Now()) > 0 { // The run that has just ended may have paused the job.
		l.leave(false)
		return nil, false
	}
	return l, true
}

// tryEnter is enter without waiting.
func (g *gate) tryEnter(now time.Time) (entered *gateLimits, ok bool) {
	l := g.limits.Load()
	if g.paused(now) > 0 {
		return nil, false
	}
	if l.slots != nil {
		select {
		case l.slots <- struct{}{}:
		default:
			return nil, false
		}
	}
	if l.tokens != nil && !l.tokens.Allow() {
		l.freeSlot()
		return nil, false
	}
	return l, true
}

// leave releases what enter has acquired, and serves as the run's Place. If no run took place, leave also refunds the
// token of the rate.
func (l *gateLimits) leave(ran bool) {
	if !ran && l.tokens != nil {
		l.tokens.ReserveN(time.Now(), -1)
	}
	l.freeSlot()
}

func (l *gateLimits) freeSlot() {
	if l.slots != nil && !l.handover.pass() {
		<-l.slots
	}
}

// begin records the start of a run. The caller must call end when the run is over.
func (g *gate) begin(now time.Time) {
	if g.running.Add(1) == 1 {
		g.progressed.Store(clock.Ticks(now))
	}
}

func (g *gate) end(began, now time.Time) {
	g.running.Add(-1)
	g.ended.Add(1)
	g.progressed.Store(clock.Ticks(now))
	took := int64(now.Sub(began))
	length := g.length.Load()
	if took > int64(slotWait) {
		g.lastLong.Store(clock.Ticks(now))
	}
	switch {
	case length == 0:
		length = took
	case took < length: // Adapt quickly to shorter runs, because an estimate that is too long leaves the handler idle.
		length = (length + took) / 2
	default:
		length += (took - length) / 16
	}
	g.length.Store(max(1, length)) // a lost update does no harm to an average
}

// stuck returns for how long runs have been in progress without any of them ending. It returns 0 unless that time is
// longer than slotWait.
func (g *gate) stuck(now time.Time) time.Duration {
	if d := time.Duration(clock.Ticks(now) - g.progressed.Load()); g.running.Load() > 0 && d > slotWait {
		return d
	}
	return 0
}

// longMemory is for how long after one long run the job's next runs are expected to be long too.
const longMemory = 10 * time.Minute

// long reports whether the job's next run may take long. That is the case if a run is taking long now, if a recent run
// took long, or if the job's first runs have not ended yet.
func (g *gate) long(now time.Time) bool {
	if at := g.lastLong.Load(); at > 0 && clock.Ticks(now)-at < int64(longMemory) {
		return true
	}
	return g.stuck(now) > 0 || g.ended.Load() == 0 && g.running.Load() > 0
}

// firstRuns is how many runs must have ended before their average duration is trusted. The first runs are slower,
// because they include the start of instances.
const firstRuns = 8

// runLength estimates how long a run takes; 0 if too few have ended.
func (g *gate) runLength(now time.Time) time.Duration {
	length := g.stuck(now)
	if length == 0 && g.ended.Load() < firstRuns {
		return 0
	}
	return max(length, time.Duration(g.length.Load()))
}

// perSecond estimates how many messages the handler can start each second if enough messages are waiting.
func (g *gate) perSecond(now time.Time) float64 {
	l := g.limits.Load()
	maximum := math.Inf(1)
	if l.tokens != nil {
		maximum = float64(l.tokens.Limit())
	}
	if l.concurrency == 0 && l.tokens != nil {
		return maximum
	}
	length := g.runLength(now)
	if length == 0 {
		return min(maximum, passRate/4)
	}
	return min(maximum, float64(cmp.Or(int64(l.concurrency), g.running.Load()))/length.Seconds())
}

// hasEnough reports whether enough messages of a priority level are on standby, which means held in this host without a
// slot. Enough is as many as the handler can start before put-back messages return from the broker. If a higher level
// also has messages on standby, this level gets only a fraction of that number.
func (g *gate) hasEnough(level drivers.Level, now time.Time) bool {
	enough := max(g.limits.Load().concurrency, int(1.5*g.perSecond(now)), 1)
	for higher := range level {
		if g.levels[higher].standby.Load() > 0 {
			enough = max(enough/drivers.MaxAhead, 1)
		}
	}
	return g.levels[level].standby.Load() >= int64(enough)
}

// flooded reports whether the job starts messages as fast as they could be put back, and has had a full standby within slotWait.
// If such a job filled its standby again at once, nearly every message would wait there, which costs several times as much as its run.
func (g *gate) flooded(full bool, now time.Time) bool {
	if g.perSecond(now) < passRate {
		return false
	}
	if full {
		g.lastFlood.Store(clock.Ticks(now))
	}
	at := g.lastFlood.Load()
	return full || at > 0 && clock.Ticks(now)-at < int64(slotWait)
}

// seenIn records that a message of the job has arrived in the queue of room r.
func (g *gate) seenIn(r *Room) {
	if first := g.firstQueue.Load(); first == r || first == nil && g.firstQueue.CompareAndSwap(nil, r) {
		return
	}
	if !g.manyQueues.Load() {
		g.manyQueues.Store(true)
	}
}

// mayComeTo reports whether messages of a job may arrive in the queue of room r. It returns false if all
// of the job's messages so far have arrived in one other queue.
func (g *gates) mayComeTo(r *Room, job string) bool {
	g.mu.Lock()
	gt := g.m[job]
	g.mu.Unlock()
	if gt == nil {
		return true
	}
	first := gt.firstQueue.Load()
	return first == nil || first == r || gt.manyQueues.Load()
}
