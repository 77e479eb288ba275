package worker

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config/events"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// settled is called by the settler once for each settlement. err is nil if the broker has confirmed the settlement.
func (q *queue) settled(s *settlement, err error, now time.Time) {
	q.room.Left(&s.d.Message)
	if !s.endsAttempt {
		if err != nil {
			q.metrics.SettleErrors.Inc()
			q.Log.Warn("could not put a message back, it will come again", logkey.ID, s.d.ID, logkey.Error, err)
			return
		}
		q.room.NotePutBack(&s.d.Message, &s.Settlement)
		return
	}
	a := s.d.attempt
	if err == nil {
		if s.Verdict == drivers.Dead || s.Verdict == drivers.Reject {
			a.reply()
		}
		a.emitEvent(&s.Settlement)
	}
	a.report(err, now)
}

// rows has the rows in which attempts are described. The stages get a pointer, so a row cannot be on the stack.
var rows = sync.Pool{New: func() any { return new(ledger.Row) }}

// report records the attempt in the trace, the metrics, the ledger and the log. err is nil if the broker has confirmed the
// settlement, and otherwise says why the settlement was given up.
func (a *attempt) report(err error, now time.Time) {
	q := a.q
	row := rows.Get().(*ledger.Row)
	defer rows.Put(row)
	a.LedgerRow(row, now)
	if err != nil {
		row.Settlement = ledger.Failed
		row.Tree = tree.Root(q.Name, a.Delivery) // the message may run again
		a.logUnsettled(err)
	}
	if a.Trace != nil {
		a.Trace.Settled(row.Outcome, a.failureText(), err)
	}
	a.count(row.Outcome, err)
	if !q.Erased(a.Delivery) {
		q.worker.Stages.Describe(&a.Attempt, row)
		q.worker.Ledger.RecordCopy(row)
	}
	verdict := a.Decision().Verdict
	a.Finished = err == nil && verdict != 0 && verdict != drivers.Requeue
	q.worker.Stages.Settled(&a.Attempt)
	if a.Finished {
		q.unmark(a.Delivery)
		q.worker.OnEnd(q.Name, a.Delivery, row.Outcome, row.Settlement)
	}
	if err == nil {
		a.log()
	}
}

func (a *attempt) logUnsettled(err error) {
	a.q.metrics.SettleErrors.Inc()
	level := slog.LevelError
	if errors.Is(err, drivers.ErrLeaseLost) { // nobody has to act, because the message runs again
		level = slog.LevelWarn
	}
	a.q.Log.Log(context.Background(), level, "could not settle a message, it may run again",
		logkey.Verdict, a.Decision().Verdict.String(), logkey.ID, a.ID, logkey.Job, a.Job, logkey.Error, err)
}

// emitEvent sends the event for a message that became a dead letter, was rejected or was cancelled. It also hands a dead letter
// to the job that the setting `on_dead` names. Other ends have no event.
func (a *attempt) emitEvent(s *drivers.Settlement) {
	out := a.q.worker.Events
	var kind string
	switch {
	case s.Verdict == drivers.Dead:
		kind = events.Dead
		out.OnDead(a.Delivery, a.q.Name, a.Job, s.Carry, s.Death)
	case s.Verdict == drivers.Reject:
		kind = events.Rejected
	case a.End().Cause == abi.Cancelled && !a.q.Erased(a.Delivery):
		kind = events.Cancelled
	default:
		return
	}
	out.Emit(events.Event{Kind: kind, Queue: a.q.Name, Job: a.Job, ID: a.ID, Attempt: a.Number(), Outcome: a.End().Word(),
		Reason: a.Decision().Reason, Digest: a.Digest, About: a.Delivery})
}

// count updates the metrics. err is nil if the broker has confirmed the settlement.
func (a *attempt) count(outcome string, err error) {
	q := a.q
	label := metrics.Unknown
	if a.Plugin != nil {
		label = a.Job
		a.noteFailure()
	}
	job := q.metrics.Job(label)
	job.Ended(outcome)
	if !a.Result.Started.IsZero() {
		job.Ran(a.Result.Duration, a.Result.Memory)
		if a.Facts.Tally == (drivers.Tally{}) { // only a message's first run shows how long the message waited in the queue
			job.Waited(a.Result.Started.Sub(a.EnqueuedAt))
		}
	}
	if err == nil && a.Decision().Verdict == drivers.Dead {
		job.Died()
	}
	q.worker.settled.Add(1) // this comes last, so that a reader of the number finds all other metrics updated
}

// noteFailure updates the job's Failure.
func (a *attempt) noteFailure() {
	w := a.q.worker
	decision := a.Decision()
	f, _ := w.LastFailure(a.Job)
	if !decision.Failure && f.Retried == 0 { // most runs change nothing, and need no lock
		return
	}
	text := a.ErrorLine()
	w.failing.Lock()
	defer w.failing.Unlock()
	f, _ = w.LastFailure(a.Job)
	if decision.Failure {
		f.Text = drivers.Abridge(text, drivers.MaxErrorText)
		f.At = time.Now()
	}
	switch {
	case !decision.Failure || decision.Verdict != drivers.Requeue:
		f.Retried = 0
	case f.Retried == 0:
		f.Retried = 1
		f.Since = f.At
	default:
		f.Retried++
	}
	w.failures.Store(a.Job, f)
}

// failureText returns the error of a failed run, or the reason for a dead letter. It returns "" for all other ends.
func (a *attempt) failureText() string {
	decision := a.Decision()
	if !decision.Failure && decision.Verdict != drivers.Dead {
		return ""
	}
	return cmp.Or(a.ErrorText(), a.End().Word())
}

// log writes a line about the attempt. A handler's failure is not an error of the host, so no such line has the level error.
// Lines beyond a job's rate limit get the level debug.
func (a *attempt) log() {
	decision := a.Decision()
	level, text := a.logLine(decision)
	suppressed := 0
	if level > slog.LevelDebug {
		job := a.Job
		if a.Plugin == nil { // producers can make up any number of job names
			job = ""
		}
		var allowed bool
		allowed, suppressed = a.q.worker.runLines.allow(text, job)
		if !allowed {
			level = slog.LevelDebug
		}
	}
	log := a.q.Log
	if !log.Enabled(context.Background(), level) {
		return
	}
	if suppressed > 0 {
		log = log.With(logkey.Hidden, suppressed)
	}
	log.Log(context.Background(), level, text, logkey.ID, a.ID, logkey.Job, a.Job,
		logkey.Attempt, a.Number(), logkey.Outcome, a.End().Word(), logkey.Cause, a.End().CauseWord(),
		logkey.Reason, decision.Reason, logkey.Delay, decision.Delay, logkey.Duration, a.Result.Duration,
		logkey.Digest, a.Digest)
}

func (a *attempt) logLine(decision policy.Decision) (slog.Level, string) {
	switch {
	case decision.Verdict == drivers.Dead:
		return slog.LevelWarn, "dead-lettered"
	case decision.Verdict == drivers.Reject:
		return slog.LevelInfo, "rejected"
	case a.End().Cause == abi.Interrupted:
		return slog.LevelInfo, "interrupted"
	case decision.Failure:
		return slog.LevelInfo, "failed"
	}
	return slog.LevelDebug, "run"
}

// maxStallRows bounds the ledger's rows for the stalls that one delivery reveals.
const maxStallRows = 10

// recordStalls records the earlier deliveries of a message whose worker died or lost the lease. That worker could not record them.
func (q *queue) recordStalls(d *delivery) {
	if d.Stalled == 0 || q.Erased(d.Delivery) {
		return
	}
	job := q.route(d.Job)
	last := d.Carry.Attempt() - 1
	q.Log.Warn("stalled", logkey.ID, d.ID, logkey.Job, d.Job, logkey.Stalls, d.Carry.Stalls)
	q.worker.Events.Emit(events.Event{Kind: events.Stalled, Queue: q.Name, Job: job, ID: d.ID, Attempt: last})
	label := metrics.Unknown // producers can make up any number of job names
	newest := 0
	plugin, _ := q.worker.Plugins.Acquire(job)
	if plugin != nil {
		defer plugin.Release()
		label = job
		p := q.Config().Policy(plugin.Handler())
		_, dies := policy.Arrival(policy.Message{Tally: d.Carry.Tally}, p, time.Now())
		_, pardoned := policy.Pardon(d.Delivery, p, time.Now())
		if dies && !pardoned { // the row of the dead letter records the newest stall
			newest = 1
		}
	}
	for i := newest; i < min(d.Stalled, maxStallRows); i++ {
		q.metrics.Job(label).Ended(string(abi.Stalled))
		q.worker.Ledger.Record(ledger.Row{
			ID: d.ID, Queue: q.Name, Job: job, Attempt: last - i, Failures: d.Carry.Failures, Delays: d.Carry.Delays,
			Outcome: string(abi.Stalled), Code: -1, Finished: time.Now(), Settlement: ledger.None, Worker: q.worker.Name,
			Customer: q.Customer(d.Delivery), Tree: tree.Root(q.Name, d.Delivery), Alias: tree.Alias(d.Delivery),
		})
	}
}
