package natsdriver_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// Many delayed messages at the start of the stream do not hide the ready ones, and a ready one among them is still listed.
func TestListBehindManyDelayed(t *testing.T) {
	t.Parallel()
	q := opened(t, natstest.Start(t), natsdriver.Options{}, drivers.QueueOptions{Name: "q", Create: true, Lease: time.Hour})
	ms := make([]drivers.Message, drivers.MaxListed+50)
	for i := range ms {
		ms[i] = drivers.Message{ID: fmt.Sprint(i), Job: "job"}
	}
	send(t, q, ms...)
	var ss []drivers.Settlement
	for _, d := range receive(t, q, len(ms)) {
		ss = append(ss, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Delay: time.Hour})
	}
	ss[5].Delay = 0
	settle(t, q, ss...)
	send(t, q, drivers.Message{ID: "ready", Job: "job"})
	soon, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	page, err := q.(drivers.Lister).ListWaiting(soon, drivers.ListOptions{Delayed: true})
	if soon.Err() == nil && (err != nil || len(page.Messages) > 1 || page.Next == "") {
		t.Errorf("ListWaiting near its deadline = %d messages, next %q, %v; want a short page with a cursor", len(page.Messages), page.Next, err)
	}
	var pages [][]string
	for o := (drivers.ListOptions{}); pages == nil || o.After != ""; {
		page, err := q.(drivers.Lister).ListWaiting(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		var ids []string
		for _, m := range page.Messages {
			ids = append(ids, m.ID)
		}
		pages = append(pages, ids)
		o.After = page.Next
	}
	if got, want := fmt.Sprint(pages), fmt.Sprintf("[[ready %s] []]", ss[5].Delivery.ID); got != want {
		t.Errorf("the pages have %s, want %s", got, want)
	}
}

// Each priority has its own consumer, so the finished messages of one say nothing about the others.
func TestListPrioritiesOfAStreamThatForbidsDeletions(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	q := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{Name: "q", Create: true, Lease: time.Hour})
	send(t, q, drivers.Message{ID: "low", Job: "job", Headers: drivers.Header{abi.HeaderPriority: {"low"}}})
	send(t, q, drivers.Message{ID: "normal", Job: "job"})
	for _, d := range receive(t, q, 2) {
		if d.ID == "low" {
			settle(t, q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Delay: time.Hour})
		} else {
			settle(t, q, ack(d))
		}
	}
	nc, err := nats.Connect(s.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	stream, err := js.Stream(t.Context(), "guesthand_q")
	if err != nil {
		t.Fatal(err)
	}
	c := stream.CachedInfo().Config
	c.DenyDelete = true
	if _, err := js.UpdateStream(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	page, err := q.(drivers.Lister).ListWaiting(t.Context(), drivers.ListOptions{Delayed: true})
	if err != nil || len(page.Messages) != 1 {
		t.Errorf("ListWaiting() = %d delayed messages, %v; want the one of low priority", len(page.Messages), err)
	}
}
