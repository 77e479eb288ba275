package worker_test

import (
	"context"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// The sender already has the reply of another delivery. A failure of a later stage must not send a second, different reply.
func TestReplacedEndSendsNoSecondReply(t *testing.T) {
	repeated := stage.Merged("merged", "7", "ticket")
	repeated.NoReply = true
	last := make(chan stage.End, 1)
	r := start(t, setup{stages: stage.List{{
		Arrive:  func(context.Context, *stage.Attempt) *stage.Answer { return stage.EndAs(repeated) },
		Persist: func(*stage.Attempt) *stage.End { return new(stage.DeadLetter("no room")) },
		Settled: func(a *stage.Attempt) { last <- *a.End() },
	}}})
	checktest.Equal(t, "the verdict", r.handle(drivers.Delivery{ReplyTo: "inbox"}).Verdict, drivers.Dead)
	checktest.Equal(t, "the replies", r.broker.replies, nil)
	end := take(t, "the last End", last)
	checktest.Equal(t, "the message that it was merged into", end.MergedInto+" "+end.MergedTicket, "7 ticket")
}

// A stage cancels a message just as the queue stops. The message must end, although the stage's context has ended.
func TestStageCancelsWhileQueueStops(t *testing.T) {
	arrived := make(chan struct{})
	r := start(t, setup{stages: stage.List{{
		Arrive: func(ctx context.Context, _ *stage.Attempt) *stage.Answer {
			close(arrived)
			<-ctx.Done()
			return stage.EndUnlessDone(stage.Cancelled(""))
		},
		Recall: func(ctx context.Context, _ *stage.Attempt) *stage.Answer {
			if ctx.Err() != nil {
				return stage.PutBack(0)
			}
			return nil
		},
	}}})
	r.deliver(drivers.Delivery{})
	take(t, "the call of Arrive", arrived)
	r.stop()
	checktest.Equal(t, "the verdict", r.settlement(0).Verdict, drivers.Ack)
}
