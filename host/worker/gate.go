package worker

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/host/config"
)

// gates holds one gate for each job that ran on this host, over all queues.
type gates struct {
	mu           sync.Mutex
	m            map[string]*gate
	standbyBytes atomic.Int64 // payloads on standby, of all jobs
}

// gate limits how many runs of one job start: its own concurrency, rate and pause. Its times are in ticks.
type gate struct {
	limits      atomic.Pointer[gateLimits]
	pausedUntil atomic.Int64 // 0: open

	running    atomic.Int64 // runs in progress
	ended      atomic.Int64 // runs
	length     atomic.Int64 // of a run, an average in nanoseconds
	lastLong   atomic.Int64 // when a run ended last that took longer than slotWait
	progressed atomic.Int64 // when a run ended last, or the first of those in progress began

	standby      atomic.Int64  // messages that wait without a slot
	standbyBytes *atomic.Int64 // that of gates
	putBackRate  *rate.Limiter
	returns      schedule // of messages that were put back

	firstQueue atomic.Pointer[queue]
	manyQueues atomic.Bool // messages of the job came to more queues than the first
}

type gateLimits struct {
	concurrency int
	rate        config.Rate
	slots       chan struct{} // nil: no cap
	tokens      *rate.Limiter // nil: no limit
}

// of returns the job's gate with the limits now in force. New limits make new slots; runs that hold an old slot give
// it back to the old ones.
func (g *gates) of(h *config.Handler) *gate {
	g.mu.Lock()
	defer g.mu.Unlock()
	gt := g.m[h.Job]
	if gt == nil {
		if g.m == nil {
			g.m = map[string]*gate{}
		}
		gt = &gate{putBackRate: rate.NewLimiter(passing, passing/4), standbyBytes: &g.standbyBytes}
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
	}
	if h.Rate.N > 0 {
		// One second's worth may start at once, as users of token buckets expect.
		perSecond := float64(h.Rate.N) / h.Rate.Per.Seconds()
		l.tokens = rate.NewLimiter(rate.Limit(perSecond), max(1, int(perSecond)))
	}
	return l
}

// pause closes the gate until t. The longest pause counts.
func (g *gate) pause(t time.Time) {
	for {
		old := g.pausedUntil.Load()
		if ticks(t) <= old || g.pausedUntil.CompareAndSwap(old, ticks(t)) {
			return
		}
	}
}

// resume ends the pause of a job, or of all jobs for "".
func (g *gates) resume(job string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for name, gt := range g.m {
		if job == "" || job == name {
			gt.pausedUntil.Store(0)
		}
	}
}

// pauses lists the pauses that handlers asked for, of one job, or of all jobs for "". They are given as pauses of
// this queue.
func (g *gates) pauses(queue, job string) (some []Pause) {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	for name, gt := range g.m {
		if job != "" && job != name {
			continue
		}
		if d := gt.paused(now); d > 0 {
			some = append(some, Pause{Queue: queue, Job: name, Until: now.Add(d), ByHandler: true})
		}
	}
	slices.SortFunc(some, func(a, b Pause) int { return cmp.Compare(a.Job, b.Job) })
	return some
}

// paused returns how long the gate stays closed; 0 if it is open.
func (g *gate) paused(now time.Time) time.Duration {
	until := g.pausedUntil.Load()
	if until == 0 {
		return 0
	}
	if left := time.Duration(until - ticks(now)); left > 0 {
		return left
	}
	g.pausedUntil.CompareAndSwap(until, 0)
	return 0
}

// open reports whether enter never waits. This is the common case, decided without a timer.
func (g *gate) open() bool {
	l := g.limits.Load()
	return l.slots == nil && l.tokens == nil && g.pausedUntil.Load() == 0
}

// enter waits until a run may start. It gives up when ctx ends, or earlier if the rate allows no run before that. If
// ok is true, the caller must call entered.leave after the run, or entered.undo if there is none.
func (g *gate) enter(ctx context.Context) (entered *gateLimits, ok bool) {
	if d := g.paused(time.Now()); d > 0 && !sleep(ctx, d) {
		return nil, false
	}
	l := g.limits.Load()
	if l.slots != nil {
		select {
		case l.slots <- struct{}{}:
		case <-ctx.Done():
			return nil, false
		}
	}
	if l.tokens != nil && l.tokens.Wait(ctx) != nil {
		l.leave()
		return nil, false
	}
	if g.paused(time.Now()) > 0 { // by the run that had the slot before
		l.undo()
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
		l.leave()
		return nil, false
	}
	return l, true
}

func (l *gateLimits) leave() {
	if l.slots != nil {
		<-l.slots
	}
}

// undo is leave for a run that does not take place: the rate does not count it.
func (l *gateLimits) undo() {
	l.refund()
	l.leave()
}

// refund gives back what the rate counted for a run that does not take place.
func (l *gateLimits) refund() {
	if l.tokens != nil {
		l.tokens.ReserveN(time.Now(), -1)
	}
}

// begin notes the start of a run. end must follow.
func (g *gate) begin(now time.Time) {
	if g.running.Add(1) == 1 {
		g.progressed.Store(ticks(now))
	}
}

func (g *gate) end(began, now time.Time) {
	g.running.Add(-1)
	g.ended.Add(1)
	g.progressed.Store(ticks(now))
	took, length := int64(now.Sub(began)), g.length.Load()
	if took > int64(slotWait) {
		g.lastLong.Store(ticks(now))
	}
	switch {
	case length == 0:
		length = took
	case took < length: // follow shorter runs quickly: a guess that is too long leaves the handler idle
		length = (length + took) / 2
	default:
		length += (took - length) / 16
	}
	g.length.Store(max(1, length)) // a lost update does no harm to an average
}

// stuck returns how long no run has ended, if that is longer than slotWait; else 0.
func (g *gate) stuck(now time.Time) time.Duration {
	if d := time.Duration(ticks(now) - g.progressed.Load()); g.running.Load() > 0 && d > slotWait {
		return d
	}
	return 0
}

// longMemory is how long one long run makes a job count as long.
const longMemory = 10 * time.Minute

// long reports whether the next run may take long: one does now, one did recently, or none has ended yet.
func (g *gate) long(now time.Time) bool {
	if at := g.lastLong.Load(); at > 0 && ticks(now)-at < int64(longMemory) {
		return true
	}
	return g.stuck(now) > 0 || g.ended.Load() == 0 && g.running.Load() > 0
}

// firstRuns are not representative of a handler's speed: they include the start of instances.
const firstRuns = 8

// runLength estimates how long a run takes; 0 if too few have ended.
func (g *gate) runLength(now time.Time) time.Duration {
	length := g.stuck(now)
	if length == 0 && g.ended.Load() < firstRuns {
		return 0
	}
	return max(length, time.Duration(g.length.Load()))
}

// perSecond estimates how many messages the handler takes each second while there are enough.
func (g *gate) perSecond(now time.Time) float64 {
	l := g.limits.Load()
	most := math.Inf(1)
	if l.tokens != nil {
		most = float64(l.tokens.Limit())
	}
	if l.concurrency == 0 && l.tokens != nil {
		return most
	}
	length := g.runLength(now)
	if length == 0 {
		return min(most, passing/4)
	}
	return min(most, float64(cmp.Or(int64(l.concurrency), g.running.Load()))/length.Seconds())
}

// standbyFull reports whether enough messages of the job are on standby: as many as the handler takes until others
// return from the broker. Each job may have one, whatever its size.
func (g *gate) standbyFull(payload int, now time.Time) bool {
	enough := max(g.limits.Load().concurrency, int(1.5*g.perSecond(now)), 1)
	n := g.standby.Load()
	return n >= int64(min(enough, maxStandby)) || n > 0 && g.standbyBytes.Load()+int64(payload) > maxStandbyBytes
}

// seenOn notes that a message of the job came to a queue.
func (g *gate) seenOn(q *queue) {
	if first := g.firstQueue.Load(); first == q || first == nil && g.firstQueue.CompareAndSwap(nil, q) {
		return
	}
	if !g.manyQueues.Load() {
		g.manyQueues.Store(true)
	}
}

// mayComeTo reports whether messages of a job came to this queue before, or to no queue yet.
func (g *gates) mayComeTo(q *queue, job string) bool {
	g.mu.Lock()
	gt := g.m[job]
	g.mu.Unlock()
	if gt == nil {
		return true
	}
	first := gt.firstQueue.Load()
	return first == nil || first == q || gt.manyQueues.Load()
}
