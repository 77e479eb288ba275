package sqsdriver_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/drivers/sqsdriver"
	"github.com/guesthand/guesthand/drivers/sqsdriver/sqstest"
)

// on returns a fault for the n-th request of an action, or for all of them if n is 0.
func on(action string, n int, f sqstest.Fault) func(string, int) *sqstest.Fault {
	return func(a string, k int) *sqstest.Fault {
		if a == action && (n == 0 || n == k) {
			return &f
		}
		return nil
	}
}

// bbc/sqs-consumer#193: an answer with status 200 can say that one entry was not deleted.
func TestDeleteFailsForOneEntry(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{})
	b.sendIDs("1", "2", "3")
	ds := b.take(3)
	b.s.Fault(on("DeleteMessageBatch", 1, sqstest.Fault{Fail: []int{1}}))
	errs := b.settle(ack(ds[0]), ack(ds[1]), ack(ds[2]))
	if errs[0] != nil || errs[1] == nil || errs[2] != nil {
		t.Fatalf("results %v, want an error for the second only", errs)
	}
	b.mustSettle(ack(ds[1]))
	b.empty()
}

// bbc/sqs-consumer#137: a receive without an answer must not block forever.
func TestReceiveHangs(t *testing.T) {
	t.Parallel()
	log := &queuetest.Log{}
	b := newBench(t, setting{Options: sqsdriver.Options{CallTimeout: 3 * time.Second, Logger: log.Logger()}})
	b.s.Fault(on("ReceiveMessage", 1, sqstest.Fault{Hang: true}))
	b.nothing(300 * time.Millisecond)
	b.sendIDs("m")
	b.mustSettle(ack(b.take(1)[0]))
	if text := log.String(); !strings.Contains(text, "trying again") || strings.Count(text, "receiving from SQS again") != 1 {
		t.Errorf("logged %s", text)
	}
}

// SQS also gives messages to the open poll of a worker that died, which counts as a stall. So polls are short after a
// stall.
func TestPollsAreShortAfterAStall(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{Options: sqsdriver.Options{Wait: 7 * time.Second}})
	queuetest.NothingUntil(t, b.q, "a poll of 7 s", func() bool { return b.s.PollWait() == 7 })
	b.sendIDs("m")
	b.take(1)
	b.s.Expire("guesthand_q")
	d := b.take(1)[0]
	queuetest.NothingUntil(t, b.q, "a poll of 1 s", func() bool { return b.s.PollWait() == 1 })
	if d.Carry.Stalls != 1 {
		t.Errorf("%d stalls, want 1", d.Carry.Stalls)
	}
	b.mustSettle(ack(d))
}

// aws/aws-sdk-go#3262: a long poll may take longer than the timeout of other calls.
func TestLongPollOutlastsCallTimeout(t *testing.T) {
	t.Parallel()
	log := &queuetest.Log{}
	b := newBench(t, setting{Options: sqsdriver.Options{CallTimeout: 3 * time.Second, Wait: 4 * time.Second,
		Logger: log.Logger()}})
	b.s.WaitSecond(time.Second)
	b.s.Fault(nil)
	b.nothing(4500 * time.Millisecond)
	if n, text := b.s.Calls("ReceiveMessage"), log.String(); n > 2 || text != "" {
		t.Errorf("%d polls in 4.5 s of 4 s each, logged %q", n, text)
	}
	b.sendIDs("m")
	d := b.take(1)[0]
	if d.Redelivered || d.Carry.Stalls != 0 {
		t.Errorf("redelivered %t, stalls %d", d.Redelivered, d.Carry.Stalls)
	}
	b.mustSettle(ack(d))
}

// localstack/localstack#3956, mapbox/ecs-watchbot#203: SQS ends a lease 12 hours after the receive, renewals
// included. The driver ends it before that. The run's outcome no longer counts when another worker has the message.
func TestRenewalEndsAtTotalVisibility(t *testing.T) {
	t.Parallel()
	const lease, longest = queuetest.ShortLease, 9 * time.Second
	b := newBench(t, setting{lease: lease, Options: sqsdriver.Options{MaxVisibility: longest}})
	b.s.MaxVisibility(longest + queuetest.ShortTimeout)
	other := benchOn(t, b.s, setting{lease: lease, Options: sqsdriver.Options{MaxVisibility: longest}})
	b.sendIDs("m")
	d := b.take(1)[0]
	var last time.Time // when the last renewal that worked was asked for
	for start := time.Now(); ; {
		asked := time.Now()
		err := b.q.Renew(t.Context(), []*drivers.Delivery{d})[0]
		if errors.Is(err, drivers.ErrLeaseLost) {
			break
		}
		if err != nil || time.Since(start) > patience {
			t.Fatalf("renew: %v", err)
		}
		last = asked
		other.nothing(250 * time.Millisecond)
	}
	if end := last.Add(lease); last.IsZero() || end.Sub(d.Received) > longest {
		t.Errorf("received at %s, and renewed until %s", d.Received, end)
	}
	again := other.take(1)[0]
	failed := drivers.Carry{Tally: drivers.Tally{Failures: 1}}
	if err := b.settle(drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Carry: failed})[0]; !errors.Is(err, drivers.ErrLeaseLost) {
		t.Errorf("requeue of a lost lease: %v", err)
	}
	other.mustSettle(ack(again))
	other.empty()
}

// The same limit, if only SQS knows it.
func TestRenewalRefusedBeyondTotalVisibility(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{lease: 2 * time.Second})
	b.s.MaxVisibility(time.Second)
	b.sendIDs("m")
	if err := b.q.Renew(t.Context(), b.take(1))[0]; err == nil {
		t.Error("renewed beyond the limit")
	}
}

// bbc/sqs-consumer#83: SQS refuses a FIFO delete with an expired handle.
func TestExpiredHandleOnFIFO(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{lease: time.Second, fifo: true, Options: sqsdriver.Options{Store: store(t)}})
	b.sendIDs("m")
	old := b.take(1)[0]
	other := benchOn(t, b.s, setting{lease: 10 * time.Second, fifo: true, Options: sqsdriver.Options{Store: store(t)}})
	now := other.take(1)[0]
	if err := b.settle(ack(old))[0]; !errors.Is(err, drivers.ErrLeaseLost) {
		t.Errorf("ack with an expired handle: %v", err)
	}
	// SQS itself refuses if our clock is behind.
	b.s.Fault(on("DeleteMessageBatch", 1, sqstest.Fault{Refuse: &sqstest.Error{
		Code: "InvalidParameterValue", Message: "The receipt handle has expired", Status: 400}}))
	if err := other.settle(ack(now))[0]; !errors.Is(err, drivers.ErrLeaseLost) {
		t.Errorf("ack that SQS refuses: %v", err)
	}
	other.mustSettle(ack(now)) // a success may still be completed
	other.empty()
}

// redpanda-data/connect#182: a batch with two deliveries of one message has distinct ids. zarusz/SlimMessageBus#473:
// a success of the earlier delivery uses the newest receipt handle.
func TestSameMessageTwiceInOneBatch(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{})
	b.sendIDs("m")
	first := b.take(1)[0]
	b.s.Fault(on("DeleteMessageBatch", 1, sqstest.Fault{Refuse: sqstest.Throttled}))
	if err := b.settle(ack(first))[0]; err == nil {
		t.Fatal("a throttled delete succeeded")
	}
	b.s.Expire("guesthand_q")
	second := b.take(1)[0]
	b.s.Fault(nil)
	if errs := b.settle(ack(first), ack(second)); errs[0] != nil || errs[1] != nil {
		t.Fatalf("both at once: %v", errs)
	}
	b.empty()
}

func TestDeleteRetryUsesNewestReceipt(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{})
	b.sendIDs("m")
	first := b.take(1)[0]
	b.s.Expire("guesthand_q")
	second := b.take(1)[0]
	b.mustSettle(ack(first))
	b.empty()
	failed := drivers.Settlement{Delivery: second, Verdict: drivers.Requeue, Carry: drivers.Carry{Tally: drivers.Tally{Failures: 1}}}
	if err := b.settle(failed)[0]; !errors.Is(err, drivers.ErrLeaseLost) {
		t.Errorf("requeue of a message that is done: %v", err)
	}
	b.mustSettle(ack(second))
	b.empty()
}

// Standard queues may deliver a message again after it was deleted.
func TestRedeliveredAfterDelete(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{})
	b.sendIDs("acked", "copied")
	for _, d := range b.take(2) {
		s := ack(d)
		if d.ID == "copied" {
			s = drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Carry: d.Carry, Delay: time.Hour}
		}
		b.mustSettle(s)
	}
	if n := b.s.Redeliver("guesthand_q"); n != 2 {
		t.Fatalf("%d to be delivered again", n)
	}
	for end := time.Now().Add(patience); ; {
		b.nothing(300 * time.Millisecond)
		c, err := b.q.Counts(t.Context())
		if err == nil && c.Depth == 1 && c.Delayed == 1 {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("counts %+v, %v, want the copy alone", c, err)
		}
	}
}

// If the answer to a receive is lost, the messages count as stalled after their lease, and as only held.
func TestLostAnswerOfReceive(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{lease: 4 * time.Second})
	b.sendIDs("m")
	b.s.Fault(on("ReceiveMessage", 1, sqstest.Fault{LoseAnswer: true}))
	d := b.take(1)[0]
	if d.Carry.Stalls != 1 || d.Stalled != 1 || !d.Held || !d.Redelivered {
		t.Errorf("stalls %d, stalled %d, held %t, redelivered %t", d.Carry.Stalls, d.Stalled, d.Held, d.Redelivered)
	}
	b.mustSettle(ack(d))
}

// A FIFO queue hands out the same messages again if the receive repeats its attempt id.
func TestLostAnswerOfReceiveOnFIFO(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{lease: time.Hour, fifo: true, Options: sqsdriver.Options{Store: store(t)}})
	b.sendIDs("m")
	b.s.Fault(on("ReceiveMessage", 1, sqstest.Fault{LoseAnswer: true}))
	d := b.take(1)[0]
	if d.Carry.Stalls != 0 || d.Redelivered {
		t.Errorf("stalls %d, redelivered %t", d.Carry.Stalls, d.Redelivered)
	}
	b.mustSettle(ack(d))
	b.empty()
}

// If a settlement failed half way, repeating it only does the second half.
func TestRequeueRepeatedAfterLostDelete(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{})
	for _, v := range []drivers.Verdict{drivers.Requeue, drivers.Dead} {
		for _, fault := range []sqstest.Fault{{Refuse: sqstest.Throttled}, {LoseAnswer: true}} {
			b.s.Fault(on("DeleteMessageBatch", 1, fault))
			b.sendIDs("m")
			s := drivers.Settlement{Delivery: b.take(1)[0], Verdict: v, Carry: drivers.Carry{Tally: drivers.Tally{Failures: 1}},
				Death: &drivers.Death{Reason: "r"}, Delay: time.Hour}
			if err := b.settle(s)[0]; err == nil {
				t.Fatalf("%s without its delete succeeded", v)
			}
			if err := b.settle(ack(s.Delivery))[0]; !errors.Is(err, drivers.ErrLeaseLost) {
				t.Errorf("ack after half a %s: %v", v, err)
			}
			b.mustSettle(s)
			if n := b.s.Calls("SendMessageBatch"); n != 2 { // the message and its copy
				t.Errorf("%s: %d messages sent, want 2", v, n)
			}
		}
	}
	if c, err := b.q.Counts(t.Context()); err != nil || c.Depth != 2 || c.Dead != 2 {
		t.Errorf("counts %+v, %v, want two delayed and two dead", c, err)
	}
}

// If it is not known whether a copy was sent, it is sent again: a duplicate is better than a loss.
func TestLostAnswerOfCopy(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{})
	b.sendIDs("m")
	s := drivers.Settlement{Delivery: b.take(1)[0], Verdict: drivers.Requeue, Carry: drivers.Carry{Tally: drivers.Tally{Failures: 1}}}
	b.s.Fault(on("SendMessageBatch", 1, sqstest.Fault{LoseAnswer: true}))
	if err := b.settle(s)[0]; err == nil {
		t.Fatal("a copy without an answer succeeded")
	}
	b.mustSettle(s)
	for _, d := range b.take(2) {
		if d.ID != "m" || d.Carry.Failures != 1 {
			t.Errorf("id %q, tally %+v", d.ID, d.Carry.Tally)
		}
		b.mustSettle(ack(d))
	}
	b.empty()
}

// Each message of a batch has its own result.
func TestSendFailsForOneEntry(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{})
	b.s.Fault(on("SendMessageBatch", 1, sqstest.Fault{Fail: []int{0}}))
	errs := queuetest.SendResults(t, b.q, drivers.Message{ID: "1", Job: "job"}, drivers.Message{ID: "2", Job: "job"})
	if errs[0] == nil || errs[1] != nil {
		t.Fatalf("results %v, want an error for the first only", errs)
	}
	if d := b.take(1)[0]; d.ID != "2" {
		t.Errorf("received %q", d.ID)
	}
}

// After too many requests, or with too many messages in flight, the driver waits and tries again.
func TestReceiveRefused(t *testing.T) {
	t.Parallel()
	for _, refusal := range []*sqstest.Error{sqstest.Throttled, {Code: "OverLimit", Message: "Too many messages in flight", Status: 403}} {
		b := newBench(t, setting{})
		b.s.Fault(func(action string, n int) *sqstest.Fault {
			if action == "ReceiveMessage" && n <= 2 {
				return &sqstest.Fault{Refuse: refusal}
			}
			return nil
		})
		b.sendIDs("m")
		b.mustSettle(ack(b.take(1)[0]))
		if n := b.s.Calls("ReceiveMessage"); n > 5 {
			t.Errorf("%s: %d requests", refusal.Code, n)
		}
	}
}

// If packets vanish without a FIN, calls return an error, and receiving works again afterwards.
func TestHalfOpenConnection(t *testing.T) {
	t.Parallel()
	s := sqstest.Start(t)
	s.WaitSecond(100 * time.Millisecond)
	p := servertest.Through(t, s.URL)
	b := benchOn(t, s, setting{url: p.URL, Options: sqsdriver.Options{CallTimeout: 3 * time.Second}})
	b.sendIDs("1")
	d := b.take(1)[0]
	p.LoseRequests()
	start := time.Now()
	if err := b.settle(ack(d))[0]; err == nil {
		t.Error("settled through a dead connection")
	}
	if err := b.d.Ping(t.Context()); err == nil {
		t.Error("ping through a dead connection")
	}
	b.nothing(200 * time.Millisecond)
	if took := time.Since(start); took > 30*time.Second {
		t.Errorf("a dead connection took %s", took)
	}
	p.Cut()
	b.mustSettle(ack(d))
	other := benchOn(t, s, setting{})
	other.sendIDs("2")
	b.mustSettle(ack(b.take(1)[0]))
	b.empty()
}

// A message that kills its workers collects stalls. A message that another worker holds meanwhile does not.
func TestPoisonMessage(t *testing.T) {
	t.Parallel()
	s := sqstest.Start(t)
	s.WaitSecond(100 * time.Millisecond)
	healthy := benchOn(t, s, setting{lease: time.Hour})
	healthy.sendIDs("neighbour")
	neighbour := healthy.take(1)[0]
	healthy.sendIDs("poison")
	for n := range 4 {
		b := benchOn(t, s, setting{lease: queuetest.ShortTimeout})
		d := b.take(1)[0]
		if d.ID != "poison" || d.Carry.Stalls != n || d.Stalled != min(n, 1) || d.Carry.Failures != 0 {
			t.Fatalf("%s: stalls %d, stalled %d, want %d", d.ID, d.Carry.Stalls, d.Stalled, n)
		}
		b.d.Abandon()
	}
	d := healthy.take(1)[0]
	healthy.mustSettle(drivers.Settlement{Delivery: d, Verdict: drivers.Dead, Carry: d.Carry, Death: &drivers.Death{Reason: "max stalls (3) exhausted"}})
	healthy.mustSettle(drivers.Settlement{Delivery: neighbour, Verdict: drivers.Requeue, Carry: neighbour.Carry})
	if d := healthy.take(1)[0]; d.ID != "neighbour" || d.Carry.Stalls != 0 {
		t.Errorf("%s: stalls %d", d.ID, d.Carry.Stalls)
	} else {
		healthy.mustSettle(ack(d))
	}
	ls, err := healthy.q.(drivers.DeadLetters).ListDead(t.Context(), "", 10)
	if err != nil || len(ls) != 1 || ls[0].ID != "poison" || ls[0].Tally.Stalls != 4 {
		t.Errorf("dead letters %+v, %v", ls, err)
	}
}

// A delay of three hops or more makes copies that count nothing.
func TestDelayOfThreeHops(t *testing.T) {
	t.Parallel()
	for _, isFIFO := range []bool{false, true} {
		t.Run(map[bool]string{false: "Standard", true: "FIFO"}[isFIFO], func(t *testing.T) {
			t.Parallel()
			b := newBench(t, setting{fifo: isFIFO, Options: sqsdriver.Options{MaxDelay: time.Second, Store: store(t)}})
			b.sendIDs("m")
			d := b.take(1)[0]
			carry := drivers.Carry{Tally: drivers.Tally{Delays: 1}, State: []byte("state")}
			b.s.Fault(nil)
			start := time.Now()
			const delay = 3500 * time.Millisecond
			b.mustSettle(drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Carry: carry, Delay: delay})
			again := b.take(1)[0]
			if took := time.Since(start); took < delay || took > delay+10*time.Second {
				t.Errorf("came after %s", took)
			}
			if again.Carry.Tally != carry.Tally || string(again.Carry.State) != "state" || again.Stalled != 0 || !again.Redelivered {
				t.Errorf("came with %+v, stalled %d", again.Carry, again.Stalled)
			}
			action := map[bool]string{false: "SendMessageBatch", true: "ChangeMessageVisibilityBatch"}[isFIFO]
			// Four hops of a second. A machine that is late for one saves others.
			if n := b.s.Calls(action); n < 2 || n > 4 {
				t.Errorf("%d hops, want 4", n)
			}
			b.mustSettle(ack(again))
			b.empty()
		})
	}
}

// If one of two workers is killed, the other gets its messages within a lease.
func TestOneOfTwoWorkersKilled(t *testing.T) {
	t.Parallel()
	s := sqstest.Start(t)
	s.WaitSecond(100 * time.Millisecond)
	a := benchOn(t, s, setting{lease: queuetest.ShortLease})
	b := benchOn(t, s, setting{lease: time.Hour})
	const total = 40
	for i := range total {
		a.sendIDs(string(rune('A' + i)))
	}
	taken := map[string]bool{}
	for _, d := range a.take(15) {
		taken[d.ID] = true
	}
	a.d.Abandon()
	seen := map[string]bool{}
	for len(seen) < total {
		for _, d := range b.take(1) {
			want := 0
			if taken[d.ID] {
				want = 1
			}
			if d.Carry.Stalls != want || seen[d.ID] {
				t.Errorf("%s: stalls %d, want %d; seen before %t", d.ID, d.Carry.Stalls, want, seen[d.ID])
			}
			seen[d.ID] = true
			b.mustSettle(ack(d))
		}
	}
	b.empty()
}

// Messages that no Receive takes go back, uncounted. Close waits for the open poll.
func TestReceivedAheadGoesBack(t *testing.T) {
	t.Parallel()
	s := sqstest.Start(t)
	s.WaitSecond(time.Second)
	a := benchOn(t, s, setting{lease: 2 * queuetest.ShortTimeout}) // they go back after half of it
	a.nothing(50 * time.Millisecond)                               // leaves a poll open
	a.sendIDs("1")
	b := benchOn(t, s, setting{lease: 30 * time.Second})
	d := b.take(1)[0] // a's poll had it first
	if d.Carry.Stalls != 0 || d.Stalled != 0 {
		t.Errorf("stalls %d", d.Carry.Stalls)
	}
	b.mustSettle(ack(d))
	// The same if a Receive took some of the messages.
	short, cancelShort := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancelShort()
	if ds, err := a.q.Receive(short, 10); err == nil {
		t.Fatalf("received %s", ds[0].ID)
	}
	a.send(drivers.Message{ID: "x"}, drivers.Message{ID: "y"})
	first, second := a.take(1)[0], b.take(1)[0]
	if first.ID == second.ID || second.Carry.Stalls != 0 {
		t.Errorf("%s and %s, stalls %d", first.ID, second.ID, second.Carry.Stalls)
	}
	a.mustSettle(ack(first))
	b.mustSettle(ack(second))
	a.nothing(50 * time.Millisecond)
	a.sendIDs("2")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := a.q.Close(ctx); err != nil {
		t.Fatal(err)
	}
	d = b.take(1)[0]
	if d.ID != "2" || d.Carry.Stalls != 0 {
		t.Errorf("%s: stalls %d", d.ID, d.Carry.Stalls)
	}
	b.mustSettle(ack(d))
	b.empty()
}
