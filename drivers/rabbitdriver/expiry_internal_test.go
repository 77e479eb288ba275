package rabbitdriver

import (
	"testing"
	"testing/synctest"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// userWith returns the user of a queue that has one message of another program. The test makes the user's rounds.
func userWith(t *testing.T, m amqp.Publishing) *user {
	t.Helper()
	d, err := Open(t.Context(), TakingEvery(Options{URL: SharedURL(t)}, time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { queuetest.Close(t, d) })
	q := queuetest.Open(t, d, drivers.QueueOptions{Name: "in-use-" + records.NewID(), Create: true}).(*queue)
	s, err := d.consuming.get(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	p := &publication{queue: q.n.work, msg: m}
	if q.topology.publish(t.Context(), []*publication{p}); p.err != nil {
		t.Fatal(p.err)
	}
	u := &user{q: q, s: s, failures: copyFailures{}}
	t.Cleanup(u.closeChannel)
	return u
}

// The copy that keeps a queue in use is not a retry. It must keep the message's place among priorities, and its time to live.
// And a cancellation must not take the time of the copy for that of the send.
func TestCopyInUseIsTheSameMessage(t *testing.T) {
	t.Parallel()
	u := userWith(t, amqp.Publishing{MessageId: "7", Type: "job", Priority: 9, Expiration: "3600000"})
	for range 2 {
		if err := u.takeOne(t.Context(), u.q.n.work); err != nil {
			t.Fatal(err)
		}
	}
	d := queuetest.Take(t, u.q, 1)[0]
	tk := d.Token.(*token)
	if tk.rec == nil || tk.props.Priority != 9 || tk.props.Expiration != "3600000" || !d.Provisional {
		t.Errorf("after two copies: tally %+v, priority %d, expiration %q, provisional %t; want a tally, 9, 3600000 and true",
			tk.rec, tk.props.Priority, tk.props.Expiration, d.Provisional)
	}
	queuetest.SettleAll(t, u.q, drivers.Requeue, d)
	if again := queuetest.Take(t, u.q, 1)[0]; again.Provisional || !again.EnqueuedAt.Equal(d.EnqueuedAt) {
		t.Errorf("after a Requeue: provisional %t, time %v; want false and %v", again.Provisional, again.EnqueuedAt, d.EnqueuedAt)
	}
}

// Each failed copy costs its message a delivery, so a queue that refuses copies must stay far below the default limit of 20.
func TestFailedCopiesAreRare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failures, tries := copyFailures{}, 0
		for end := time.Now().Add(36 * time.Hour); time.Now().Before(end); time.Sleep(takeEvery) {
			if !failures.rests("full") {
				failures.note("full", true)
				tries++
			}
		}
		if tries != 3 || failures.rests("other") {
			t.Errorf("%d tries in 36 hours, and another queue rests: %t; want 3 and false", tries, failures.rests("other"))
		}
		if failures.note("full", false); failures.rests("full") {
			t.Error("the queue still rests after a copy has succeeded")
		}
	})
}
