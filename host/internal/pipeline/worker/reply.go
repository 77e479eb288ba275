package worker

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// How long sending a reply may take, with all tries. The times are short, because a message does not run again if its reply is lost.
const (
	replyBudget = 5 * time.Second
	// settledReplyBudget is for a reply after the settlement, because other settlements wait until that reply is sent.
	settledReplyBudget = time.Second
	// failedReplyBudget is for all replies of a queue during failedReplyTime after one reply could not be sent.
	failedReplyBudget = 20 * time.Millisecond
	failedReplyTime   = 5 * time.Second
)

// reply sends the outcome to the producer, if the message asks for a reply. The reply to a success is sent before the
// acknowledgement, so a crash in between repeats the reply instead of losing it. The reply to any other end is sent after
// the settlement, because that end is only certain then.
func (a *attempt) reply() {
	q := a.q
	if a.ReplyTo == "" || a.End().NoReply {
		return
	}
	replier, ok := q.driver.(drivers.Replier)
	if !ok {
		q.Warn("reply", "a message asks for a reply, which this broker cannot carry", logkey.ID, a.ID, logkey.Job, a.Job)
		return
	}
	answer := drivers.Reply{Outcome: a.End().Word(), Payload: a.Result.Output}
	if answer.Outcome != abi.Success.String() { // a cancelled run may have written half of a result
		answer.Payload = []byte(a.ErrorText())
	}
	err := stage.TryUntil(time.Now().Add(a.replyBudget()), func(ctx context.Context) error { return replier.Reply(ctx, a.Delivery, answer) })
	if err == nil {
		return
	}
	if !drivers.Refused(err) {
		q.replyFailed.Store(clock.Ticks(time.Now()))
	}
	q.Warn("reply "+q.Name, "a reply was not sent", logkey.ID, a.ID, logkey.Job, a.Job, logkey.Error, err)
}

func (a *attempt) replyBudget() time.Duration {
	switch {
	case time.Duration(clock.Ticks(time.Now())-a.q.replyFailed.Load()) < failedReplyTime:
		return failedReplyBudget
	case a.Decision().Verdict != drivers.Ack:
		return settledReplyBudget
	}
	return replyBudget
}
