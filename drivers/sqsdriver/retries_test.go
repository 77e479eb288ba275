package sqsdriver_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/sqsdriver/sqstest"
)

// Starting, sending and replaying work although SQS throttles the first request of each kind.
func TestThrottlingIsNotFinal(t *testing.T) {
	t.Parallel()
	s := sqstest.Start(t)
	s.Fault(func(action string, n int) *sqstest.Fault {
		if n == 1 && action != "DeleteMessageBatch" { // the host repeats settlements
			return &sqstest.Fault{Refuse: sqstest.Throttled}
		}
		return nil
	})
	b := benchOn(t, s, setting{})
	queuetest.Bury(t, b.q, 1)
	ls, err := b.q.(drivers.DeadLetters).ListDead(t.Context(), "", 1)
	if err != nil || len(ls) != 1 {
		t.Fatalf("%d dead letters, %v", len(ls), err)
	}
	s.Fault(func(_ string, n int) *sqstest.Fault {
		if n == 1 {
			return &sqstest.Fault{Refuse: sqstest.Throttled}
		}
		return nil
	})
	queuetest.Replay(t, b.q, []string{ls[0].Entry})
	queuetest.HasCounts(t, b.q, drivers.Counts{Depth: 1})
}

// After an error of the server a send may have happened, so only reads are repeated.
func TestOnlyReadsAreRepeatedAfterServerErrors(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{})
	b.s.Fault(func(_ string, n int) *sqstest.Fault {
		if n == 1 {
			return &sqstest.Fault{Refuse: &sqstest.Error{Code: "InternalError", Message: "oops", Status: 500}}
		}
		return nil
	})
	if _, err := b.q.Counts(t.Context()); err != nil {
		t.Errorf("counts: %v", err)
	}
	if err := queuetest.SendResults(t, b.q, drivers.Message{Job: "job"})[0]; err == nil || b.s.Calls("SendMessageBatch") != 1 {
		t.Errorf("send: %v after %d requests", err, b.s.Calls("SendMessageBatch"))
	}
}
