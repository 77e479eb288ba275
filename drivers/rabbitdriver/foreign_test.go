package rabbitdriver_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/rabbitdriver"
)

// rabbitmq/rabbitmq-server#17317: the consumers of a queue with a single active consumer time out one after the
// other, until none is left.
func TestSingleActiveConsumer(t *testing.T) {
	t.Parallel()
	n := tuned.get(t)
	name := "single-" + queueName(t)
	args := amqp.Table{"x-queue-type": "quorum", "x-single-active-consumer": true}
	if _, err := channel(t, n.URL).QueueDeclare(name, true, false, false, false, args); err != nil {
		t.Fatal(err)
	}
	o := drivers.QueueOptions{Name: queueName(t), Create: true, Names: map[string]string{"queue": name}}
	a := openQueue(t, opened(t, n.URL, rabbitdriver.Options{}), o)
	b := openQueue(t, opened(t, n.URL, rabbitdriver.Options{}), o)
	type arrival struct {
		q drivers.Queue
		d *drivers.Delivery
	}
	arrivals := make(chan arrival)
	for _, q := range []drivers.Queue{a, b} {
		go func() {
			for {
				ds, err := q.Receive(t.Context(), 1)
				if err != nil {
					return
				}
				select {
				case arrivals <- arrival{q, ds[0]}:
				case <-t.Context().Done():
					return
				}
			}
		}()
	}
	next := func() arrival {
		select {
		case got := <-arrivals:
			return got
		case <-time.After(time.Minute):
			t.Fatal("no consumer is left")
			panic("unreachable")
		}
	}
	send(t, a, drivers.Message{ID: "m", Job: "job"})
	for stalls := range 2 {
		got := next()
		if got.d.ID != "m" || got.d.Carry.Stalls < stalls {
			t.Fatalf("%s, stalls %d, want at least %d", got.d.ID, got.d.Carry.Stalls, stalls)
		}
		until(t, func() error { // until the broker has taken the message back
			if err := got.q.Renew(t.Context(), []*drivers.Delivery{got.d})[0]; !errors.Is(err, drivers.ErrLeaseLost) {
				return fmt.Errorf("renewed: %v", err)
			}
			return nil
		})
	}
	got := next()
	ack(t, got.q, got.d)
	send(t, a, drivers.Message{ID: "after", Job: "job"})
	if got = next(); got.d.ID != "after" {
		t.Errorf("received %s", got.d.ID)
	}
	ack(t, got.q, got.d)
}

// A rejected message goes to the queue's dead-letter exchange, set by an argument or a policy. It is unchanged
// except for the broker's own headers.
func TestRejectGoesToDeadLetterExchange(t *testing.T) {
	t.Parallel()
	n := plain.get(t)
	ch := channel(t, n.URL)
	if err := ch.ExchangeDeclare("rejects", "fanout", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	if _, err := ch.QueueDeclare("rejected", true, false, false, false, nil); err != nil {
		t.Fatal(err)
	}
	if err := ch.QueueBind("rejected", "", "rejects", false, nil); err != nil {
		t.Fatal(err)
	}
	if err := n.Ctl(t.Context(), "set_policy", "rejects",
		"^guesthand[.]by-policy$", `{"dead-letter-exchange":"rejects"}`, "--apply-to", "queues"); err != nil {
		t.Fatal(err)
	}
	if _, err := ch.QueueDeclare("by-argument", true, false, false, false,
		amqp.Table{"x-queue-type": "quorum", "x-dead-letter-exchange": "rejects"}); err != nil {
		t.Fatal(err)
	}
	d := opened(t, n.URL, rabbitdriver.Options{})
	for _, o := range []drivers.QueueOptions{
		{Name: "by-policy", Create: true}, {Name: "by-argument", Create: true,
			Names: map[string]string{"queue": "by-argument"}},
	} {
		q := openQueue(t, d, o)
		send(t, q, drivers.Message{ID: o.Name, Job: "job",
			Payload: []byte("body"), Headers: drivers.Header{"X-Mine": {"1"}}})
		settle(t, q, drivers.Settlement{Delivery: take(t, q, 1)[0], Verdict: drivers.Reject, Reason: "not mine"})
		until(t, func() error {
			m, ok, err := ch.Get("rejected", true)
			if err != nil {
				t.Fatal(err)
			}
			if !ok {
				return errors.New("nothing in the exchange's queue")
			}
			if string(m.Body) != "body" || m.Headers["X-Mine"] != "1" ||
				!strings.Contains(fmt.Sprint(m.Headers["x-death"]), "rejected") {
				t.Errorf("%s: %q, %v", o.Name, m.Body, m.Headers)
			}
			return nil
		})
	}
}

// A quorum queue counts each time that a dead letter is read, and drops one that reaches its delivery limit.
func TestLookingWearsNoLetterOut(t *testing.T) {
	t.Parallel()
	n := plain.get(t)
	name := "limited-dead-" + queueName(t)
	ch := channel(t, n.URL)
	if _, err := ch.QueueDeclare(name, true, false, false, false,
		amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 2}); err != nil {
		t.Fatal(err)
	}
	q := openQueue(t, opened(t, n.URL, rabbitdriver.Options{}),
		drivers.QueueOptions{Name: queueName(t), Create: true, Names: map[string]string{"dead_queue": name}})
	publish(t, n.URL, name, amqp.Publishing{MessageId: "theirs", Headers: amqp.Table{"x-death": "kept"}})
	const ours = 20
	for i := range ours {
		send(t, q, drivers.Message{ID: fmt.Sprint(i), Job: "job", Payload: []byte("body")})
		settle(t, q, drivers.Settlement{Delivery: take(t, q, 1)[0], Verdict: drivers.Dead,
			Death: &drivers.Death{Reason: "r"}})
	}
	dl := q.(drivers.DeadLetters)
	var first []drivers.DeadLetter
	for look := range 8 {
		ls, err := dl.ListDead(t.Context(), "", 100)
		if err != nil {
			t.Fatal(err)
		}
		if look == 0 {
			first = ls
		}
		if len(ls) != ours+1 || fmt.Sprint(ls) != fmt.Sprint(first) {
			t.Fatalf("look %d: %d letters\n%+v\nnot\n%+v", look, len(ls), ls, first)
		}
	}
	for _, l := range first {
		if err := dl.DropDead(t.Context(), l.Entry); err != nil {
			t.Errorf("drop %s: %v", l.ID, err)
		}
	}
}

// Hold queues are mostly empty, so people delete them. A deleted one is made again when it is needed.
func TestDeletedHoldQueue(t *testing.T) {
	t.Parallel()
	n := plain.get(t)
	q := openQueue(t, opened(t, n.URL, rabbitdriver.Options{}), drivers.QueueOptions{})
	send(t, q, drivers.Message{ID: "m", Job: "job"})
	for failures := range 3 {
		d := take(t, q, 1)[0]
		if d.Carry.Tally != (drivers.Tally{Failures: failures}) {
			t.Errorf("tally %+v after %d failures", d.Carry.Tally, failures)
		}
		if _, err := channel(t, n.URL).QueueDelete("guesthand.hold."+queueName(t)+".1s", false, false,
			false); err != nil {
			t.Fatal(err)
		}
		settle(t, q, retry(d, time.Second))
	}
	ack(t, q, take(t, q, 1)...)
}

// A message whose own headers leave no room for its counts cannot be put back. The driver returns an error, so that
// the host makes it a dead letter.
func TestHeadersWithoutRoomForCounts(t *testing.T) {
	t.Parallel()
	n := plain.get(t)
	q := openQueue(t, opened(t, n.URL, rabbitdriver.Options{}), drivers.QueueOptions{})
	headers := amqp.Table{"X-Long": strings.Repeat("h", 128_650), "Guesthand-Id": "m"}
	publish(t, n.URL, "guesthand."+queueName(t), amqp.Publishing{Type: "job", Headers: headers, Body: []byte("body")})
	d := take(t, q, 1)[0]
	if err := q.Settle(t.Context(), []drivers.Settlement{retry(d, 0)})[0]; !errors.Is(err, drivers.ErrTooLarge) {
		t.Errorf("put back: %v", err)
	}
	settle(t, q, drivers.Settlement{Delivery: d, Verdict: drivers.Dead, Death: &drivers.Death{Reason: "no room"}})
	if ls, err := q.(drivers.DeadLetters).GetDead(t.Context(), "m"); err != nil || len(ls) != 1 ||
		string(ls[0].Payload) != "body" {
		t.Errorf("%+v, %v", ls, err)
	}
}

// A warning announces that old letters will be dropped, and only then.
func TestOldDeadLettersAreAnnounced(t *testing.T) {
	t.Parallel()
	n := plain.get(t)
	for _, age := range []time.Duration{0, 29 * 24 * time.Hour} {
		var log queuetest.Log
		d := opened(t, n.URL, rabbitdriver.Options{Logger: log.Logger()})
		q := openQueue(t, d, drivers.QueueOptions{Name: fmt.Sprint(queueName(t), int(age.Hours())), Create: true,
			DeadKeep: 30 * 24 * time.Hour})
		name := fmt.Sprint("guesthand.dead.", queueName(t), int(age.Hours()))
		if age > 0 {
			publish(t, n.URL, name, amqp.Publishing{Type: "job",
				Headers: amqp.Table{abi.HeaderDeathTime: time.Now().Add(-age).Format(time.RFC3339Nano)}})
		}
		send(t, q, drivers.Message{Job: "job"})
		settle(t, q, drivers.Settlement{Delivery: take(t, q, 1)[0], Verdict: drivers.Dead,
			Death: &drivers.Death{Reason: "because", Time: time.Now()}})
		if said := strings.Contains(log.String(), "soon be dropped"); said != (age > 0) {
			t.Errorf("age %s: %s", age, log.String())
		}
	}
}

// A replay that fails has read the letter, and must not use up the delivery limit.
func TestFailedReplaysKeepLetter(t *testing.T) {
	t.Parallel()
	n := plain.get(t)
	name := "limited-dead-" + queueName(t)
	declare(t, n.URL, name, amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 2})
	q := openQueue(t, opened(t, n.URL, rabbitdriver.Options{}),
		drivers.QueueOptions{Names: map[string]string{"dead_queue": name}})
	publish(t, n.URL, name, amqp.Publishing{Type: "job", Headers: amqp.Table{"Guesthand-Death-Entry": "e"}})
	if _, err := channel(t, n.URL).QueueDelete("guesthand."+queueName(t), false, false, false); err != nil {
		t.Fatal(err)
	}
	for range 5 {
		until(t, func() error { // the letter may still be on its way back
			if err := q.(drivers.DeadLetters).ReplayDead(t.Context(), "e"); !strings.Contains(fmt.Sprint(err), "no such queue") {
				return fmt.Errorf("replay: %v", err)
			}
			return nil
		})
	}
}

// The timestamp of another program's letter says when the message was sent, not when it died.
func TestLookingKeepsOldForeignLetter(t *testing.T) {
	t.Parallel()
	n := plain.get(t)
	q := openQueue(t, opened(t, n.URL, rabbitdriver.Options{}), drivers.QueueOptions{DeadKeep: time.Hour})
	publish(t, n.URL, "guesthand.dead."+queueName(t), amqp.Publishing{MessageId: "m", Timestamp: time.Now().Add(-2 * time.Hour)})
	for look := range 8 {
		if _, err := q.(drivers.DeadLetters).GetDead(t.Context(), "m"); err != nil {
			t.Fatalf("look %d: %v", look, err)
		}
	}
}
