package policy

import (
	"math"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// defaultDelay replaces a delay or pause of zero or less. Without it, a handler that forgot the
// argument would run in a busy loop.
const defaultDelay = time.Second

// Decide says what becomes of a message after a run. Decision.Tally includes the run, whatever the
// verdict. rnd returns numbers in [0, 1) and is called at most once; nil means no jitter.
func Decide(end abi.End, m Message, p Policy, now time.Time, rnd func() float64) Decision {
	d := decider{end: end, m: m, p: p, now: now, rnd: rnd}
	d.tally = m.Tally
	d.tally.Unrouted = 0
	switch end.Cause {
	case abi.Returned:
		return d.returned()
	case abi.Interrupted:
		return d.interrupted()
	case abi.Stalled:
		return d.stalled()
	case abi.LeaseLost:
		// Another worker has the message now and keeps its counts.
		return Decision{Tally: m.Tally, Reason: hostSaid("lease lost", end.Text)}
	case abi.Cancelled:
		return Decision{Verdict: drivers.Ack, Tally: d.tally, Reason: hostSaid("cancelled", end.Text)}
	}
	return d.failed(d.backoff)
}

// Arrival checks a new delivery before any run. If the second result is true, the message must not
// run, and the Decision says what to do instead.
func Arrival(m Message, p Policy, now time.Time) (Decision, bool) {
	if m.Tally.Stalls <= max(0, p.MaxStalls) {
		return Decision{}, false
	}
	return Decision{Verdict: drivers.Dead, Tally: m.Tally, Reason: stallsExhausted(m.Tally, p)}, true
}

// GivesWay reports whether a handler ended early to make way for a stopping host. Such an outcome
// asks for another run without a delay. If the handler names a delay, it has a reason of its own.
func GivesWay(end abi.End) bool {
	if end.Cause != abi.Returned || end.Outcome.Delay > 0 || end.Outcome.Text != "" {
		return false
	}
	switch end.Outcome.Kind {
	case abi.Retry, abi.RetryAfter, abi.Delay, abi.Pause:
		return true
	}
	return false
}

// Suspect reports whether the message may be killing its workers. Suspects run one at a time on
// each host: if one kills the host, no other suspect is blamed for it.
func Suspect(t drivers.Tally) bool { return t.Stalls >= 2 }

// Unrouted decides about a message whose job has no handler on this host. The message is put back
// for wait, and becomes a dead letter after tries times. If tries is 0 or less, there is no limit.
func Unrouted(m Message, wait time.Duration, tries int, job string, now time.Time) Decision {
	wait = max(0, wait)
	reason := noHandler(job)
	if tries > 0 && m.Tally.Unrouted >= tries {
		return Decision{Verdict: drivers.Dead, Tally: m.Tally, Reason: triesExhausted(reason, m.Tally.Unrouted)}
	}
	if text, over := outlives(m, wait, now); over {
		return Decision{Verdict: drivers.Dead, Tally: m.Tally, Reason: text + ": " + reason}
	}
	tally := m.Tally
	tally.Unrouted = inc(tally.Unrouted)
	return Decision{Verdict: drivers.Requeue, Delay: wait, Tally: tally, Reason: reason}
}

// Budget returns how many failures and delays a message may have. The smaller limit wins, the
// policy's or the producer's; 0 means no limit.
func (p Policy) Budget(m Message) (attempts, delays int) {
	return smaller(p.MaxAttempts, m.MaxAttempts), smaller(p.MaxDelays, m.MaxDelays)
}

// maxSteps bounds the work of one Wait. If Factor is so close to 1 that the backoff has not reached
// Max after this many failures, it stops growing.
const maxSteps = 10_000

// Wait returns the time between the n-th failure and the next run. failures below 1 count as 1. rnd
// returns numbers in [0, 1); nil means no jitter. The result is never negative and, for
// Exponential, never above Max.
func (p Policy) Wait(failures int, rnd func() float64) time.Duration {
	switch p.Backoff {
	case None:
		return 0
	case Fixed:
		return max(0, p.Delay)
	}
	wait := p.curve(failures)
	if p.Jitter == NoJitter || rnd == nil || wait == 0 {
		return wait
	}
	// Half of the backoff is always waited, or five attempts could be over within seconds.
	floor := time.Duration(0)
	if p.Jitter == HalfJitter {
		floor = wait / 2
	}
	return min(wait, floor+time.Duration(unit(rnd())*float64(wait-floor)))
}

// curve returns min(Max, Base * Factor^(failures-1)). It multiplies step by step, because rounding
// in math.Pow could make a later wait shorter than an earlier one.
func (p Policy) curve(failures int) time.Duration {
	if p.Base <= 0 || p.Max <= 0 {
		return 0
	}
	wait, limit := float64(p.Base), float64(p.Max)
	if p.Factor > 1 { // false for NaN
		for range min(max(failures, 1)-1, maxSteps) {
			if wait >= limit {
				break
			}
			wait *= p.Factor
		}
	}
	if wait >= limit {
		return p.Max
	}
	return time.Duration(wait)
}

// decider holds the arguments of one call of Decide.
type decider struct {
	end   abi.End
	m     Message
	p     Policy
	now   time.Time
	rnd   func() float64
	tally drivers.Tally // the message's counts without this run; Unrouted is 0
}

func succeeded(t drivers.Tally) Decision {
	t.Unrouted = 0
	return Decision{Verdict: drivers.Ack, Tally: t}
}

func (d *decider) returned() Decision {
	switch d.end.Outcome.Kind {
	case abi.Success:
		return succeeded(d.tally)
	case abi.RetryAfter:
		return d.failed(d.retryAfter)
	case abi.Delay:
		return d.delayed()
	case abi.Pause:
		decision := d.delayed()
		decision.Pause, _ = d.delay()
		return decision
	case abi.Permanent:
		return d.ended(drivers.Dead)
	case abi.Reject:
		return d.ended(drivers.Reject)
	}
	return d.failed(d.backoff)
}

// interrupted puts the message back at once, regardless of its age and budget: the host stopped,
// and the message did nothing wrong.
func (d *decider) interrupted() Decision {
	d.tally.Interruptions = inc(d.tally.Interruptions)
	return Decision{Verdict: drivers.Requeue, Tally: d.tally, Reason: hostSaid("interrupted", d.end.Text)}
}

func (d *decider) stalled() Decision {
	d.tally.Stalls = inc(d.tally.Stalls)
	if d.tally.Stalls > max(0, d.p.MaxStalls) {
		return Decision{Verdict: drivers.Dead, Tally: d.tally, Reason: stallsExhausted(d.tally, d.p)}
	}
	return Decision{Verdict: drivers.Requeue, Tally: d.tally, Reason: hostSaid("stalled", d.end.Text)}
}

// ended counts a failure after which the message must not run again.
func (d *decider) ended(v drivers.Verdict) Decision {
	d.tally.Failures = inc(d.tally.Failures)
	return Decision{Verdict: v, Tally: d.tally, Reason: describe(d.end), Failure: true}
}

// failed counts a failure. The message runs again if its budget allows. wait is called only then.
func (d *decider) failed(wait func() (time.Duration, bool)) Decision {
	d.tally.Failures = inc(d.tally.Failures)
	decision := Decision{Verdict: drivers.Dead, Tally: d.tally, Failure: true}
	what := describe(d.end)
	if attempts, _ := d.p.Budget(d.m); attempts > 0 && d.tally.Failures >= attempts {
		decision.Reason = attemptsExhausted(attempts, d.tally.Failures) + ": " + what
		return decision
	}
	return d.again(decision, wait, what)
}

// delayed counts a run that asked for another one without having failed.
func (d *decider) delayed() Decision {
	d.tally.Delays = inc(d.tally.Delays)
	decision := Decision{Verdict: drivers.Dead, Tally: d.tally}
	what := describe(d.end)
	if _, delays := d.p.Budget(d.m); delays > 0 && d.tally.Delays > delays {
		decision.Reason = delaysExhausted(delays) + ": " + what
		return decision
	}
	return d.again(decision, d.delay, what)
}

// again completes a decision to run the message once more. If the message is too old, or the broker
// would drop it during the wait, the decision stays Dead.
func (d *decider) again(decision Decision, wait func() (time.Duration, bool), what string) Decision {
	// Compare the age now, not at the end of the wait: a delay that the handler asked for in time
	// is granted.
	if age, known := d.m.age(d.now); known && d.p.MaxAge > 0 && age > d.p.MaxAge {
		decision.Reason = tooOld(age, d.p.MaxAge) + ": " + what
		return decision
	}
	delay, shortened := wait()
	decision.Shortened = shortened
	if text, over := outlives(d.m, delay, d.now); over {
		decision.Reason = text + ": " + what
		return decision
	}
	decision.Verdict, decision.Delay, decision.Reason = drivers.Requeue, delay, what
	return decision
}

func (d *decider) backoff() (wait time.Duration, shortened bool) {
	return d.p.Wait(d.tally.Failures, d.rnd), false
}

// retryAfter returns the wait after a retry-after.
func (d *decider) retryAfter() (wait time.Duration, shortened bool) {
	if d.end.Outcome.Delay <= 0 {
		return d.backoff()
	}
	return d.limit(d.end.Outcome.Delay)
}

// delay returns the wait after a delay or pause.
func (d *decider) delay() (wait time.Duration, shortened bool) {
	return d.limit(delayOf(d.end.Outcome))
}

func (d *decider) limit(wait time.Duration) (time.Duration, bool) {
	if d.p.MaxWait > 0 && wait > d.p.MaxWait {
		return d.p.MaxWait, true
	}
	return wait, false
}

func delayOf(o abi.Outcome) time.Duration {
	if o.Delay <= 0 {
		return defaultDelay
	}
	return o.Delay
}

// age returns how old the message is, never negative. It is unknown if EnqueuedAt is zero.
func (m Message) age(now time.Time) (age time.Duration, known bool) {
	if m.EnqueuedAt.IsZero() {
		return 0, false
	}
	return max(0, now.Sub(m.EnqueuedAt)), true
}

// outlives reports whether the broker would drop the message before the wait is over, and says so
// in a text.
func outlives(m Message, wait time.Duration, now time.Time) (text string, over bool) {
	age, known := m.age(now)
	if !known || m.Retention <= 0 || wait <= m.Retention-age {
		return "", false
	}
	return retentionOver(wait, age, m.Retention), true
}

// inc adds one without overflow. It treats a negative count as 0.
func inc(n int) int {
	if n == math.MaxInt {
		return n
	}
	return max(0, n) + 1
}

// smaller returns the smaller of two limits, where 0 or less means no limit.
func smaller(a, b int) int {
	a, b = max(0, a), max(0, b)
	if a == 0 || b == 0 {
		return a + b
	}
	return min(a, b)
}

// unit moves f into [0, 1). NaN becomes 0.
func unit(f float64) float64 {
	if !(f > 0) {
		return 0
	}
	return min(f, math.Nextafter(1, 0))
}
