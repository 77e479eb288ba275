package rabbitdriver_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/rabbitdriver"
)

// Two workers share a queue. When one is killed, the other gets its messages.
func TestWorkerKilled(t *testing.T) {
	t.Parallel()
	n := plain.get(t)
	a, b := open(t, n.URL, rabbitdriver.Options{}), opened(t, n.URL, rabbitdriver.Options{})
	qa, qb := openQueue(t, a, drivers.QueueOptions{}), openQueue(t, b, drivers.QueueOptions{})
	for i := range 20 {
		send(t, qa, drivers.Message{ID: fmt.Sprint(i), Job: "job"})
	}
	held := take(t, qa, 8)
	ack(t, qa, held[:4]...)
	ack(t, qb, take(t, qb, 12)...)
	a.Abandon()
	lost := map[string]bool{}
	for _, d := range held[4:] {
		lost[d.ID] = true
	}
	for _, d := range take(t, qb, 4) {
		if !lost[d.ID] || d.Carry.Stalls != 1 {
			t.Errorf("%s came with %d stalls", d.ID, d.Carry.Stalls)
		}
		delete(lost, d.ID)
		ack(t, qb, d)
	}
}

// A killed broker may deliver messages again that were just acknowledged on a classic queue. It loses nothing,
// neither dead letters nor the first message of a new hold queue.
func TestClassicKilled(t *testing.T) {
	t.Parallel()
	n := restartable.get(t)
	turns.join(t)
	q := openQueue(t, opened(t, n.URL, rabbitdriver.Options{}),
		drivers.QueueOptions{Name: queueName(t), Create: true, Names: map[string]string{"type": "classic"}})
	left := map[string]bool{"delayed": true}
	for i := range 30 {
		send(t, q, drivers.Message{ID: fmt.Sprint(i), Job: "job"})
		left[fmt.Sprint(i)] = true
	}
	send(t, q, drivers.Message{ID: "delayed", Job: "job", NotBefore: time.Now().Add(2 * time.Second)})
	ds := take(t, q, 10)
	for _, d := range ds[:8] {
		delete(left, d.ID)
	}
	ack(t, q, ds[:7]...)
	settle(t, q, drivers.Settlement{Delivery: ds[7], Verdict: drivers.Dead, Death: &drivers.Death{Reason: "r"}})
	turns.wait(t, func() error { return killUp(n) })
	takeAll(t, q, left)
	until(t, func() error {
		_, err := q.(drivers.DeadLetters).GetDead(t.Context(), ds[7].ID)
		return err
	})
}

// takeAll receives until each message of left has come. Some may come twice.
func takeAll(t *testing.T, q drivers.Queue, left map[string]bool) {
	t.Helper()
	defer func() {
		if len(left) > 0 {
			t.Logf("did not come: %v", left)
		}
	}()
	for len(left) > 0 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		ds, err := q.Receive(ctx, 64)
		cancel()
		if err != nil {
			t.Fatal(err)
		}
		ss := make([]drivers.Settlement, len(ds))
		for i, d := range ds {
			delete(left, d.ID)
			ss[i] = drivers.Settlement{Delivery: d, Verdict: drivers.Ack}
		}
		q.Settle(t.Context(), ss) // an acknowledgement may be lost again, and the message comes once more
	}
}

// A broker that is killed while messages move from their hold queue to the work queue loses none.
func TestKilledWhileDelaysEnd(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"quorum", "classic"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			n := restartable.get(t)
			turns.join(t)
			q := openQueue(t, opened(t, n.URL, rabbitdriver.Options{}),
				drivers.QueueOptions{Name: queueName(t), Create: true, Names: map[string]string{"type": kind}})
			// Delays end continuously until the broker is gone.
			const batch = 5
			left := map[string]bool{}
			stop, ended := make(chan struct{}), make(chan struct{})
			go func() {
				defer close(ended)
				tick := time.NewTicker(10 * time.Millisecond)
				defer tick.Stop()
				for i := 0; ; i += batch {
					select {
					case <-tick.C:
					case <-stop:
						return
					}
					ms := make([]drivers.Message, batch)
					for k := range ms {
						ms[k] = drivers.Message{ID: fmt.Sprint(i + k), Job: "job",
							NotBefore: time.Now().Add(time.Second)}
					}
					for k, s := range q.Send(t.Context(), ms) {
						if s.Err == nil { // the others may be stored or not
							left[ms[k].ID] = true
						}
					}
				}
			}()
			first := take(t, q, 1)
			ack(t, q, first...)
			turns.wait(t, func() error { return killUp(n) })
			close(stop)
			<-ended
			delete(left, first[0].ID)
			takeAll(t, q, left)
		})
	}
}
