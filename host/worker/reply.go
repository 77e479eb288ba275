package worker

import (
	"context"
	"errors"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/logkey"
)

// How long a reply may take, all tries included. It is short, because a message does not run again for the sake of its
// reply.
const (
	replyBudget = 5 * time.Second
	// settledReplyBudget holds after a settlement, because other settlements wait behind the reply.
	settledReplyBudget = time.Second
	// failedReplyBudget holds for failedReplyTime after a reply could not be sent.
	failedReplyBudget = 20 * time.Millisecond
	failedReplyTime   = 5 * time.Second
)

// reply sends the producer its answer, if the message asks for one. For a success that happens before the
// acknowledgement: a crash in between repeats the answer instead of losing it. For every other end it happens after the
// settlement, because only then the end is certain.
func (a *attempt) reply() {
	q, d := a.q, a.d
	if d.ReplyTo == "" {
		return
	}
	r, ok := q.driver.(drivers.Replier)
	if !ok {
		q.worker.once.warn(q.log, "reply", "a message asks for a reply, which this broker cannot carry",
			logkey.ID, d.ID, logkey.Job, a.job)
		return
	}
	answer, budget := drivers.Reply{Outcome: a.outcome, Payload: a.result.Output}, replyBudget
	if a.outcome != abi.Success.String() { // a cancelled run may have written half of a result
		answer.Payload = []byte(a.errorText())
	}
	if a.decision.Verdict != drivers.Ack {
		budget = settledReplyBudget
	}
	if time.Duration(clock.Ticks(time.Now())-q.replyFailed.Load()) < failedReplyTime {
		budget = failedReplyBudget
	}
	if err := sendReply(r, d.Delivery, answer, budget); err != nil {
		if !drivers.Refused(err) {
			q.replyFailed.Store(clock.Ticks(time.Now()))
		}
		q.worker.once.warn(q.log, "reply "+q.name, "a reply was not sent", logkey.ID, d.ID, logkey.Job, a.job, logkey.Error, err)
	}
}

func sendReply(r drivers.Replier, d *drivers.Delivery, answer drivers.Reply, budget time.Duration) error {
	return tryUntil(time.Now().Add(budget), func(ctx context.Context) error { return r.Reply(ctx, d, answer) })
}

// tryUntil repeats a call of a broker until it succeeds, is refused, or the time has come.
func tryUntil(until time.Time, call func(context.Context) error) error {
	ctx, cancel := context.WithDeadline(context.Background(), until)
	defer cancel()
	for wait := firstWait; ; wait = min(2*wait, longestWait) {
		err := call(ctx)
		if err == nil || drivers.Refused(err) || errors.Is(err, drivers.ErrClosed) || !time.Now().Add(wait).Before(until) {
			return err
		}
		time.Sleep(wait)
	}
}
