package worker

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/events"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/metrics"
	"github.com/guesthand/guesthand/host/policy"
)

// report records what became of a message in metrics, ledger and log. It runs after the broker accepted the settlement,
// or with the error if the settlement was given up.
func (a *attempt) report(err error) {
	q, d := a.q, a.d
	confirmed := a.settlementWord()
	if err != nil {
		confirmed = ledger.Failed
		a.logUnsettled(err)
	}
	if a.trace != nil {
		a.trace.Settled(a.outcome, a.failureText(), err)
	}
	a.count(err)
	q.worker.Ledger.Record(a.row(confirmed))
	a.releaseEnd()
	if err != nil {
		return
	}
	a.ended = a.decision.Verdict != 0 && a.decision.Verdict != drivers.Requeue
	if a.ended {
		a.dropJournal()
		q.unmark(d.Delivery)
		q.worker.OnEnd(q.name, d.Delivery, a.outcome, confirmed)
	}
	a.log()
}

// row describes the attempt for the ledger and for the message's sender.
func (a *attempt) row(settlement string) ledger.Row {
	q, d := a.q, a.d
	return ledger.Row{
		ID: d.ID, Key: d.Key, Queue: q.name, Job: a.job, Attempt: a.number(),
		Failures: a.decision.Tally.Failures, Delays: a.decision.Tally.Delays, Outcome: a.outcome,
		Cause: a.end.CauseWord(), Code: a.end.CodeOrNone(), Delay: a.end.Outcome.Delay, Error: a.errorText(),
		Log: a.result.Log, Result: a.result.Output, Started: a.result.Started, Finished: a.finished(), Settlement: settlement,
		Digest: a.digest, Worker: q.worker.Name, Customer: q.customer(d.Delivery), Awaits: a.awaited(),
	}
}

// awaited returns the name of what the message waits for after this run, or "". The run's text quotes that name, unless
// the name has a secret in it. Then it must not reach the ledger.
func (a *attempt) awaited() string {
	if a.settlementWord() != ledger.Delayed || !strings.Contains(a.end.Text, strconv.Quote(a.result.Awaits)) {
		return ""
	}
	return a.result.Awaits
}

// finished returns the time of the ledger's row: now, but no later than the next run could begin. That run may end
// before the broker's confirmation of this one arrives, and the ledger orders runs by this time.
func (a *attempt) finished() time.Time {
	now := time.Now()
	if a.decision.Verdict != drivers.Requeue || a.result.Started.IsZero() {
		return now
	}
	next := a.result.Started.Add(a.result.Duration).Add(a.decision.Delay)
	if next.Before(now) {
		return next
	}
	return now
}

func (a *attempt) logUnsettled(err error) {
	a.q.metrics.SettleErrors.Inc()
	level := slog.LevelError
	if errors.Is(err, drivers.ErrLeaseLost) { // nothing to fix: the message runs again
		level = slog.LevelWarn
	}
	a.q.log.Log(context.Background(), level, "could not settle a message, it may run again",
		logkey.Verdict, a.decision.Verdict.String(), logkey.ID, a.d.ID, logkey.Job, a.job, logkey.Error, err)
}

// settlementWord is the ledger's word for the verdict.
func (a *attempt) settlementWord() string {
	switch a.decision.Verdict {
	case drivers.Ack:
		return ledger.Acked
	case drivers.Dead:
		return ledger.DeadLettered
	case drivers.Reject:
		return ledger.Rejected
	case drivers.Requeue:
		if k := a.end.Outcome.Kind; a.end.Cause == abi.Returned && (k == abi.Delay || k == abi.Pause) {
			return ledger.Delayed
		}
		return ledger.Retried
	}
	return ledger.None
}

// announce sends the event of a message that died, was rejected or was cancelled, and hands a dead letter to the on_dead
// job. Other ends have no event.
func (a *attempt) announce(s drivers.Settlement) {
	var kind string
	switch {
	case s.Verdict == drivers.Dead:
		kind = events.Dead
	case s.Verdict == drivers.Reject:
		kind = events.Rejected
	case a.end.Cause == abi.Cancelled:
		kind = events.Cancelled
	default:
		return
	}
	out := a.q.worker.Events
	if s.Verdict == drivers.Dead {
		out.OnDead(a.d.Delivery, a.q.name, a.job, s.Carry, s.Death)
	}
	out.Emit(events.Event{Kind: kind, Queue: a.q.name, Job: a.job, ID: a.d.ID, Attempt: a.number(), Outcome: a.outcome,
		Reason: a.decision.Reason, Digest: a.digest, About: a.d.Delivery})
}

// count updates the metrics of a message that was settled, or given up with err.
func (a *attempt) count(err error) {
	q := a.q
	job := metrics.Unknown
	if a.plugin != nil {
		job = a.job
	}
	j := q.metrics.Job(job)
	j.Ended(a.outcome)
	if !a.result.Started.IsZero() {
		j.Ran(a.result.Duration, a.result.Memory)
		if a.message.Tally == (drivers.Tally{}) {
			j.Waited(a.result.Started.Sub(a.d.EnqueuedAt))
		}
	}
	if err == nil && a.decision.Verdict == drivers.Dead {
		j.Died()
	}
	if a.plugin != nil {
		a.noteFailure()
	}
	q.worker.settled.Add(1) // last, so that a reader of this number finds the rest counted
}

// noteFailure keeps the job's latest failure.
func (a *attempt) noteFailure() {
	w := a.q.worker
	f, _ := w.LastFailure(a.job)
	if !a.decision.Failure && f.Retried == 0 {
		return
	}
	w.failing.Lock()
	defer w.failing.Unlock()
	f, _ = w.LastFailure(a.job)
	if a.decision.Failure {
		f.Text, f.At = drivers.Abridge(a.errorText(), drivers.MaxErrorText), time.Now()
	}
	switch {
	case !a.decision.Failure || a.decision.Verdict != drivers.Requeue:
		f.Retried = 0
	case f.Retried == 0:
		f.Retried, f.Since = 1, f.At
	default:
		f.Retried++
	}
	w.failures.Store(a.job, f)
}

// number returns which attempt this was, or the last one before if nothing ran.
func (a *attempt) number() int {
	n := a.message.Tally.Attempt()
	if a.result.Started.IsZero() {
		n--
	}
	return n
}

// failureText returns the error of a failed run, or why the message died; "" for other ends.
func (a *attempt) failureText() string {
	if !a.decision.Failure && a.decision.Verdict != drivers.Dead {
		return ""
	}
	if text := a.errorText(); text != "" {
		return text
	}
	return a.outcome
}

// errorText returns the run's error, or the reason if the message died.
func (a *attempt) errorText() string {
	if a.decision.Verdict == drivers.Dead && a.decision.Reason != "" {
		return a.decision.Reason
	}
	return a.end.Text
}

// log writes a line about the run. A handler's failures are not errors of the host, and they are rate-limited.
func (a *attempt) log() {
	level, text := slog.LevelDebug, "run"
	switch {
	case a.decision.Verdict == drivers.Dead:
		level, text = slog.LevelWarn, "dead-lettered"
	case a.decision.Verdict == drivers.Reject:
		level, text = slog.LevelInfo, "rejected"
	case a.end.Cause == abi.Interrupted:
		level, text = slog.LevelInfo, "interrupted"
	case a.decision.Failure:
		level, text = slog.LevelInfo, "failed"
	}
	hidden := 0
	if level > slog.LevelDebug {
		job, ok := a.job, false
		if a.plugin == nil { // producers can make up any number of names
			job = ""
		}
		if ok, hidden = a.q.worker.lines.allow(text, job); !ok {
			level = slog.LevelDebug
		}
	}
	log := a.q.log
	if !log.Enabled(context.Background(), level) {
		return
	}
	if hidden > 0 {
		log = log.With(logkey.Hidden, hidden)
	}
	log.Log(context.Background(), level, text, logkey.ID, a.d.ID, logkey.Job, a.job,
		logkey.Attempt, a.number(), logkey.Outcome, a.outcome, logkey.Cause, a.end.CauseWord(),
		logkey.Reason, a.decision.Reason, logkey.Delay, a.decision.Delay, logkey.Duration, a.result.Duration,
		logkey.Digest, a.digest)
}

// recordStalls records earlier runs of a message whose worker died or lost the lease.
func (q *queue) recordStalls(d *delivery) {
	if d.Stalled == 0 {
		return
	}
	job, last := q.route(d.Job), d.Carry.Attempt()-1
	q.log.Warn("stalled", logkey.ID, d.ID, logkey.Job, d.Job, logkey.Stalls, d.Carry.Stalls)
	q.worker.Events.Emit(events.Event{Kind: events.Stalled, Queue: q.name, Job: job, ID: d.ID, Attempt: last})
	newest := 0
	if q.diesOnArrival(d, job) { // the row of its dead letter records the newest stall
		newest = 1
	}
	for i := newest; i < min(d.Stalled, 10); i++ {
		q.metrics.Job(q.jobLabel(job)).Ended(string(abi.Stalled))
		q.worker.Ledger.Record(ledger.Row{
			ID: d.ID, Queue: q.name, Job: job, Attempt: last - i, Failures: d.Carry.Failures, Delays: d.Carry.Delays,
			Outcome: string(abi.Stalled), Code: -1, Finished: time.Now(), Settlement: ledger.None, Worker: q.worker.Name,
			Customer: q.customer(d.Delivery),
		})
	}
}

// diesOnArrival reports whether a message has stalled so often that it becomes a dead letter before another run.
func (q *queue) diesOnArrival(d *delivery, job string) bool {
	p, _ := q.worker.Plugins.Acquire(job)
	if p == nil {
		return false
	}
	defer p.Release()
	policies := q.config().Policy(p.Handler())
	_, dies := policy.Arrival(policy.Message{Tally: d.Carry.Tally}, policies, time.Now())
	return dies
}

// jobLabel returns a job's name for the metrics. Names that producers make up are not used.
func (q *queue) jobLabel(job string) string {
	if p, _ := q.worker.Plugins.Acquire(job); p != nil {
		p.Release()
		return job
	}
	return metrics.Unknown
}
