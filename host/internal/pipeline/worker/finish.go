package worker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// finish takes an attempt that has an End to its settlement. First come the steps that can still fail, and so change the End.
// The policy's decision for the last End goes to the settler. The caller must not use the attempt afterwards.
func (a *attempt) finish() {
	stages := a.q.worker.Stages
	a.Publish()
	a.obeyWaits()
	a.q.room.Pass(&a.d.Message)
	stages.Persist(&a.Attempt)
	cancelledLate := a.d.Cancelled() && !a.Committed && a.Decision().Verdict == drivers.Requeue
	if cancelledLate {
		a.SetEnd(stage.Cancelled(a.End().Text))
		stages.PersistFinal(&a.Attempt) // the message ends even if a stage fails, which logs its own error
	}
	a.settle()
}

// Publish implements stage.Steps. It tries until all follow-up messages are confirmed. If a message is refused permanently, the
// handler has failed. If a broker is unreachable for longer than a settlement may take, the attempt is interrupted, which
// does not count as a failure. The next run then repeats some follow-up messages, with the same ids.
func (a *attempt) Publish() {
	if len(a.FollowUps) == 0 {
		return
	}
	err := stage.TryUntil(a.q.Deadline(), func(ctx context.Context) error { return a.q.worker.Stages.Publish(ctx, &a.Attempt) })
	switch {
	case err == nil:
	case stage.Permanent(err):
		a.Fail(stage.SendFailed(abi.Limit, err.Error()))
	default:
		a.q.Log.Error("follow-up messages could not be sent, the message will run again",
			logkey.ID, a.ID, logkey.Job, a.Job, logkey.Error, err)
		a.Fail(stage.SendFailed(abi.Interrupted, err.Error()))
	}
}

// obeyWaits pauses the job if the handler has asked for a pause, and warns if the handler has asked for too long a wait.
func (a *attempt) obeyWaits() {
	decision := a.Decision()
	if decision.Shortened {
		a.q.Warn("max_wait "+a.Job, "max_wait shortened what the handler asked for",
			logkey.Job, a.Job, logkey.Delay, a.End().Outcome.Delay)
	}
	if decision.Pause > 0 {
		a.d.PauseJob(time.Now().Add(decision.Pause))
	}
}

// settle hands the decision to the settler, which calls queue.settled when the broker has answered.
func (a *attempt) settle() {
	decision := a.Decision()
	a.noteProgress()
	a.startTrace()
	if a.Trace != nil {
		a.Trace.Ran(a.End().Word(), a.failureText())
	}
	if decision.Verdict == 0 { // the lease is lost, so another worker settles the message
		a.report(nil, time.Now())
		a.q.room.Left(&a.d.Message)
		a.q.leases.remove(a.d)
		return
	}
	s := drivers.Settlement{Delivery: a.Delivery, Verdict: decision.Verdict}
	if decision.Verdict == drivers.Ack {
		a.reply()
	} else {
		s.Delay = decision.Delay
		s.Reason = decision.Reason
		s.Carry = a.nextCarry()
		s.Deferred = decision.Tally.Delays > a.Facts.Tally.Delays
	}
	if a.RecheckAfter > 0 {
		s.Delay = min(s.Delay, a.RecheckAfter)
	}
	if decision.Verdict == drivers.Dead {
		s.Death = a.death()
	}
	if a.Trace != nil {
		a.Trace.Settling(s.Verdict.String())
	}
	a.q.room.KeepResult(&a.d.Message, resultBytes(&a.Result))
	a.q.settler.add(settlement{d: a.d, Settlement: s, endsAttempt: true, merged: a.End().MergedInto != ""})
}

// resultBytes returns the size of what a run has left, and what stays in memory until its attempt is reported.
func resultBytes(r *engine.Result) int {
	size := len(r.Output) + len(r.State) + len(r.End.Text) + len(r.Log) + len(r.KeptLog)
	for i := range r.Sends {
		size += len(r.Sends[i].Message.Payload)
	}
	return size
}

// nextCarry returns what the message takes along to its next delivery, or into its dead letter.
func (a *attempt) nextCarry() drivers.Carry {
	decision := a.Decision()
	end := a.End()
	c := a.Carry
	c.Tally = decision.Tally
	if a.Result.StateWritten && a.KeepState && !a.Spared() {
		c.State = a.Result.State
	}
	text := cmp.Or(end.Text, decision.Reason)
	if a.Noted() {
		text = decision.Reason
	} else if !decision.Failure {
		return c
	}
	failure := drivers.RunError{Attempt: a.Facts.Tally.Attempt(), At: time.Now().UTC(), Outcome: end.Word(), Cause: end.CauseWord(),
		Text: drivers.Abridge(text, drivers.MaxErrorText)}
	if decision.Verdict == drivers.Dead {
		failure.Log = drivers.Abridge(a.Result.Log, drivers.MaxErrorLog)
	}
	c.Errors = a.TrimErrors(append(slices.Clone(c.Errors), failure))
	return c
}

// death says why and how the message became a dead letter.
func (a *attempt) death() *drivers.Death {
	return &drivers.Death{Reason: a.Decision().Reason, Outcome: a.End().Word(), Cause: a.End().CauseWord(),
		Time: time.Now(), Digest: a.Digest, Worker: a.q.worker.Name}
}

// beforeSettle shows the stages the attempts of a batch that finish their messages. It returns nil, or an error for each settlement.
func (q *queue) beforeSettle(batch []settlement, deadline time.Time) []error {
	finishing := make([]*stage.Attempt, 0, len(batch))
	for i := range batch {
		if batch[i].endsAttempt && batch[i].Verdict != drivers.Requeue {
			finishing = append(finishing, &batch[i].d.attempt.Attempt)
		}
	}
	failed := q.worker.Stages.BeforeSettle(finishing, deadline)
	if failed == nil {
		return nil
	}
	errs := make([]error, len(batch))
	for i := range batch {
		if batch[i].endsAttempt {
			errs[i] = failed[&batch[i].d.attempt.Attempt]
		}
	}
	return errs
}

// retryRefused tells the policy that the broker can never requeue a message, and returns the settlement that follows from that.
// It returns false if the message should be left to the broker, which delivers it again when its lease has ended.
func (q *queue) retryRefused(s settlement, err error) (settlement, bool) {
	if !s.endsAttempt || s.Verdict != drivers.Requeue {
		return s, false
	}
	a := s.d.attempt
	before := *a.End()
	if before.Cause == abi.Interrupted || a.Spared() { // the message has done nothing wrong, so it must not become a dead letter
		return s, false
	}
	refused := before
	refused.RetryRefused = fmt.Sprintf("%s refused: %v", before.Word(), err)
	a.SetEnd(refused)
	if !q.worker.Stages.PersistFinal(&a.Attempt) {
		a.SetEnd(before)
		return s, false
	}
	s.Verdict = a.Decision().Verdict
	s.Reason = a.Decision().Reason
	if a.Spared() {
		s.Delay = a.Decision().Delay
		s.Deferred = false
		s.Carry = a.nextCarry()
	} else {
		s.Death = a.death()
	}
	return s, true
}
