package natsdriver_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// TestManySenders: more messages than may be unconfirmed at a time wait for their turn, even if the server is slow.
func TestManySenders(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	q := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{})
	s.Pause()
	time.AfterFunc(time.Second, s.Resume)
	var wg sync.WaitGroup
	for range 1000 {
		wg.Go(func() {
			if err := q.Send(t.Context(), []drivers.Message{{Job: "job"}})[0].Err; err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if c, err := q.Counts(t.Context()); err != nil || c.Depth != 1000 {
		t.Errorf("counts %+v, %v", c, err)
	}
}

// TestConfirmedIsCounted: a script that sends and then waits for an empty queue must not see one too early.
func TestConfirmedIsCounted(t *testing.T) {
	t.Parallel()
	q := opened(t, natstest.Start(t), natsdriver.Options{}, drivers.QueueOptions{})
	for sent := 1; sent <= 500; sent++ {
		if err := q.Send(t.Context(), []drivers.Message{{Job: "job"}})[0].Err; err != nil {
			t.Fatal(err)
		}
		if c, err := q.Counts(t.Context()); err != nil || c.Depth != sent {
			t.Fatalf("after %d messages: counts %+v, %v", sent, c, err)
		}
	}
}

// TestSendsWithoutAnswers: a message that is never confirmed, because its stream has lost its quorum for example,
// counts as not sent. The other messages of its batch and later ones are sent.
func TestSendsWithoutAnswers(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	q := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{SendOnly: true})
	nc, js := client(t, s)
	stream, err := js.Stream(t.Context(), "guesthand_q")
	if err != nil {
		t.Fatal(err)
	}
	// A subscriber receives the other messages and never answers.
	c := stream.CachedInfo().Config
	c.Subjects = []string{"guesthand.q.kept"}
	if _, err := js.UpdateStream(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	if _, err := nc.Subscribe("guesthand.q.lost", func(*nats.Msg) {}); err != nil {
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	for range 2 { // more than may be unconfirmed at a time
		ms := make([]drivers.Message, 300)
		for i := range ms {
			ms[i].Job = "lost"
			if i > 0 && i < 20 {
				ms[i].Job = "kept"
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), queuetest.ShortTimeout)
		for i, s := range q.Send(ctx, ms) {
			if (s.Err == nil) != (ms[i].Job == "kept") {
				t.Errorf("message %d, %s: %v", i, ms[i].Job, s.Err)
			}
		}
		cancel()
	}
	send(t, q, drivers.Message{Job: "kept"})
}
