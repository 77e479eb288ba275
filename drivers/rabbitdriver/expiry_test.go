package rabbitdriver_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/internal/records"
	"github.com/guesthand/guesthand/drivers/rabbitdriver"
)

// A policy deletes unused queues. A delayed message, a retry, a dead letter and the backlog of a paused queue outlive two
// unused queues.
func TestExpiresLosesNothing(t *testing.T) {
	t.Parallel()
	n := plain.get(t)
	if err := n.Ctl(t.Context(), "set_policy", "expiring", "expiring-", `{"expires":10000}`, "--apply-to", "queues"); err != nil {
		t.Fatal(err)
	}
	d := opened(t, n.URL, rabbitdriver.TakingEvery(rabbitdriver.Options{}, 2*time.Second))
	var qs []drivers.Queue
	for _, kind := range []string{"quorum", "classic"} {
		q := openQueue(t, d, drivers.QueueOptions{Name: "expiring-" + kind, Create: true, Names: map[string]string{"type": kind}})
		queuetest.SendIDs(t, q, "a", "b")
		ds := take(t, q, 2)
		settle(t, q, drivers.Settlement{Delivery: ds[0], Verdict: drivers.Requeue, Delay: time.Hour},
			drivers.Settlement{Delivery: ds[1], Verdict: drivers.Dead, Death: &drivers.Death{Reason: "r"}})
		send(t, q, drivers.Message{ID: "delayed", Job: "job", NotBefore: time.Now().Add(5 * time.Hour)}, drivers.Message{ID: "ready", Job: "job"})
		qs = append(qs, q)
	}
	for _, unused := range []string{"expiring-first", "expiring-second"} {
		awaitExpiry(t, n.URL, unused)
	}
	for _, q := range qs {
		queuetest.HasCounts(t, q, drivers.Counts{Depth: 3, Delayed: 2, Dead: 1})
		if d := take(t, q, 1)[0]; d.ID != "ready" || d.Carry.Stalls != 0 {
			t.Errorf("received %s with %d stalls, want ready with none", d.ID, d.Carry.Stalls)
		}
	}
}

// A full queue refuses the copies that keep it in use on RabbitMQ 4. Each try costs the first message a delivery, so the host
// must stop trying.
func TestFullQueueRests(t *testing.T) {
	t.Parallel()
	n := plain.get(t)
	const full = `{"max-length":1,"overflow":"reject-publish"}`
	if err := n.Ctl(t.Context(), "set_policy", "resting", "^guesthand[.]resting-", full, "--apply-to", "queues"); err != nil {
		t.Fatal(err)
	}
	d := opened(t, n.URL, rabbitdriver.TakingEvery(rabbitdriver.Options{}, time.Hour))
	q := openQueue(t, d, drivers.QueueOptions{Name: "resting-" + records.NewID(), Create: true})
	sent := 0
	queuetest.Eventually(t, "a full queue", func() bool { // a quorum queue takes a few more than its limit
		err := drivers.FirstError(q.Send(t.Context(), []drivers.Message{{Job: "job"}}))
		if err == nil {
			sent++
		}
		return err != nil
	})
	for i, err := range rabbitdriver.TakeFirst(t.Context(), q, 5) {
		want := "copy the first message"
		if i >= 2 {
			want = "the next try is within"
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("try %d in a full queue: %v, want an error with %q", i+1, err, want)
		}
	}
	stalls := 0
	for _, d := range take(t, q, sent) {
		stalls += d.Carry.Stalls
	}
	if stalls > 2 {
		t.Errorf("the %d messages have %d stalls after 5 tries, want at most 2", sent, stalls)
	}
}

// awaitExpiry makes a quorum queue, and waits until the broker has deleted it.
func awaitExpiry(t *testing.T, url, name string) {
	t.Helper()
	ch := channel(t, url)
	if _, err := ch.QueueDeclare(name, true, false, false, false, amqp.Table{"x-queue-type": "quorum"}); err != nil {
		t.Fatal(err)
	}
	queuetest.Eventually(t, "the end of queue "+name, func() bool {
		_, err := ch.QueueDeclarePassive(name, true, false, false, false, nil)
		refused := (*amqp.Error)(nil)
		return errors.As(err, &refused) && refused.Code == amqp.NotFound
	})
}

func TestDeletedDeadQueue(t *testing.T) {
	t.Parallel()
	n := plain.get(t)
	q := openQueue(t, opened(t, n.URL, rabbitdriver.Options{}), drivers.QueueOptions{})
	queuetest.SendIDs(t, q, "m")
	d := take(t, q, 1)[0]
	if _, err := channel(t, n.URL).QueueDelete("guesthand.dead."+queueName(t), false, false, false); err != nil {
		t.Fatal(err)
	}
	settle(t, q, drivers.Settlement{Delivery: d, Verdict: drivers.Dead, Death: &drivers.Death{Reason: "r"}})
	queuetest.HasCounts(t, q, drivers.Counts{Dead: 1})
}

// AMQP's timestamp has only seconds. A cancellation must know whether an id was sent before or after it.
func TestOwnIDHasExactTime(t *testing.T) {
	t.Parallel()
	q := openQueue(t, opened(t, plain.get(t).URL, rabbitdriver.Options{}), drivers.QueueOptions{})
	before := time.Now().Truncate(time.Millisecond)
	queuetest.SendIDs(t, q, "order-7")
	if got := take(t, q, 1)[0].EnqueuedAt; got.Before(before) {
		t.Errorf("EnqueuedAt = %v, want %v or later", got, before)
	}
}
