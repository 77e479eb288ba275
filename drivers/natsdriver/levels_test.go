package natsdriver_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// The first priority changes a consumer that has messages in flight and delayed. None of them comes again.
func TestLevelsAreAddedInUse(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	q := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{})
	send(t, q, drivers.Message{Job: "later", NotBefore: time.Now().Add(time.Hour)}, drivers.Message{Job: "running"})
	running := receive(t, q, 1)[0]
	command := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{SendOnly: true})
	send(t, command, drivers.Message{Job: "first", Priority: "high"})
	publish(t, s, &nats.Msg{Subject: "guesthand._high.q.second"})
	queuetest.HasCounts(t, command, drivers.Counts{Depth: 4, Delayed: 1, InFlight: 1})
	for _, want := range []string{"first", "second"} {
		d := receive(t, q, 1)[0]
		if d.Job != want {
			t.Errorf("received %s, want %s", d.Job, want)
		}
		settle(t, q, ack(d))
	}
	settle(t, q, ack(running))
	queuetest.HasCounts(t, q, drivers.Counts{Depth: 1, Delayed: 1})

	_, js := client(t, s)
	if err := js.DeleteStream(t.Context(), "guesthand_q"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the stream is made again, with its levels", func() bool {
		return command.Send(t.Context(), []drivers.Message{{Job: "again", Priority: "low"}})[0].Err == nil
	})
	if d := receive(t, q, 1)[0]; d.Job != "again" {
		t.Errorf("received %s, want again", d.Job)
	}
}

func TestNoLevelsUnderOtherNames(t *testing.T) {
	t.Parallel()
	q := opened(t, natstest.Start(t), natsdriver.Options{}, drivers.QueueOptions{Names: map[string]string{"subject": "orders.>"}})
	err := q.Send(t.Context(), []drivers.Message{{Job: "job", Priority: "high"}})[0].Err
	if !errors.Is(err, drivers.ErrUnsupported) || q.Info().Caps.Priorities {
		t.Errorf("Send() = %v with %+v, want a refusal", err, q.Info().Caps)
	}
}

// A worker with one free slot passes many delayed messages with few requests. They can still be promoted, before and
// afterwards, and have spent no attempt.
func TestDelayedBacklogIsPassedInBatches(t *testing.T) {
	t.Parallel()
	const many = 3000
	for _, priority := range []string{"normal", "low"} {
		s := natstest.Start(t)
		q := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{})
		ms := make([]drivers.Message, many)
		for i := range ms {
			ms[i] = drivers.Message{ID: fmt.Sprint(i), Job: "job", Priority: priority, NotBefore: time.Now().Add(time.Hour)}
		}
		send(t, q, append(ms, drivers.Message{ID: "now", Job: "job", Priority: priority})...)
		promote := func(id string) {
			if _, err := q.(drivers.Finder).PromoteWaiting(t.Context(), id); err != nil {
				t.Fatal(err)
			}
		}
		comes := func(id string) {
			d := receive(t, q, 1)[0]
			if d.ID != id || d.Carry.Attempt() != 1 {
				t.Errorf("%s: received attempt %d of %s, want the first of %s", priority, d.Carry.Attempt(), d.ID, id)
			}
			settle(t, q, ack(d))
		}
		promote("200")
		nc, _ := client(t, s)
		requests, err := nc.SubscribeSync("$JS.API.>")
		if err = errors.Join(err, nc.Flush()); err != nil {
			t.Fatal(err)
		}
		comes("200")
		comes("now")
		if n, _, err := requests.Pending(); err != nil || n > many/2 {
			t.Errorf("%s: %d requests for %d delayed messages, want less than half as many; %v", priority, n, many, err)
		}
		promote("150")
		comes("150")
		queuetest.HasCounts(t, q, drivers.Counts{Depth: many - 2, Delayed: many - 2})
	}
}

// Messages keep their levels when they move to a cluster that has none yet. The anchors of the levels do not count there.
func TestLevelsMoveToACluster(t *testing.T) {
	t.Parallel()
	from := openURL(t, natsdriver.Options{URL: natstest.Start(t).URL})
	send(t, openQueue(t, from, drivers.QueueOptions{SendOnly: true}),
		drivers.Message{Job: "low", Priority: "low"}, drivers.Message{Job: "high", Priority: "high"})
	to := openURL(t, natsdriver.Options{URL: natstest.StartCluster(t, 3).URL(), Moved: true})
	q := openQueue(t, to, drivers.QueueOptions{})
	if err := from.Move(t.Context(), to, func(natsdriver.Moved) {}); err != nil {
		t.Fatal(err)
	}
	queuetest.HasCounts(t, q, drivers.Counts{Depth: 2})
	for _, d := range receive(t, q, 2) {
		if got := d.Headers.Level().String(); got != d.Job {
			t.Errorf("the message %s has the level %s", d.Job, got)
		}
		settle(t, q, ack(d))
	}
	queuetest.HasCounts(t, q, drivers.Counts{})
}
