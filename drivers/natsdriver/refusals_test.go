package natsdriver_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// Without Create, opening names each thing that is missing or unsuitable, until an operator has made them all.
func TestOpenSaysWhatIsMissing(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	d := openURL(t, natsdriver.Options{URL: s.URL})
	_, js := client(t, s)
	o := drivers.QueueOptions{Name: "q", Names: map[string]string{"stream": "S"}}
	refused := func(want string) {
		t.Helper()
		if _, err := d.OpenQueue(t.Context(), o); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("OpenQueue() = %v, want an error with %q", err, want)
		}
	}
	for _, step := range []struct {
		want string
		next jetstream.StreamConfig
	}{
		{"create it with subjects of your choice", jetstream.StreamConfig{Name: "S", Subjects: []string{"a.>", "b.>"}}},
		{"set subject to the one that this queue reads", jetstream.StreamConfig{Name: "S", Subjects: []string{"a.>"}}},
		{"for dead letters does not exist", jetstream.StreamConfig{Name: "guesthand-dead_q", Subjects: []string{"other"}}},
		{"does not take guesthand.dead.q.>", jetstream.StreamConfig{Name: "guesthand-dead_q", Subjects: []string{"guesthand.dead.q.>"}}},
		{"nats kv add guesthand-tally_stream_S", jetstream.StreamConfig{Name: "KV_guesthand-tally_stream_S",
			Subjects: []string{"$KV.guesthand-tally_stream_S.>"}}},
		{"does not allow rollups", jetstream.StreamConfig{Name: "KV_guesthand-tally_stream_S",
			Subjects: []string{"$KV.guesthand-tally_stream_S.>"}, AllowRollup: true}},
	} {
		refused(step.want)
		if _, err := js.CreateOrUpdateStream(t.Context(), step.next); err != nil {
			t.Fatal(err)
		}
	}
	refused("create it as a durable pull consumer")
	if _, err := js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "guesthand"}); err != nil {
		t.Fatal(err)
	}
	if _, err := d.OpenQueue(t.Context(), o); err != nil {
		t.Errorf("OpenQueue() with everything in place = %v, want no error", err)
	}
	o.Fair = true
	refused("with fair, guesthand creates streams and consumers")
	o.Names["subject"] = "c.>"
	refused("none of them covers c.>")
}

func TestDeadLimitsFollowTheConfiguration(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	opened(t, s, natsdriver.Options{}, drivers.QueueOptions{})
	opened(t, s, natsdriver.Options{}, drivers.QueueOptions{DeadKeep: time.Minute, DeadMax: 7})
	_, js := client(t, s)
	stream, err := js.Stream(t.Context(), "guesthand-dead_q")
	if err != nil {
		t.Fatal(err)
	}
	c := stream.CachedInfo().Config
	if c.MaxAge != time.Minute || c.MaxMsgs != 7 || c.Duplicates != time.Minute {
		t.Errorf("the stream keeps %d dead letters for %s, and ids for %s, want 7, 1m and 1m", c.MaxMsgs, c.MaxAge, c.Duplicates)
	}
}

// A fair queue has the optional abilities of a plain one. After Close, both of its streams refuse every call.
func TestClosedFairQueue(t *testing.T) {
	t.Parallel()
	q := opened(t, natstest.Start(t), natsdriver.Options{Journal: new(disk).open}, drivers.QueueOptions{Fair: true})
	queuetest.SendIDs(t, q, "a")
	d := receive(t, q, 1)[0]
	q.(drivers.StartRecorder).RecordStart(d)
	closeAll(t, q)
	ctx := t.Context()
	for call, err := range map[string]error{
		"Receive":     second(q.Receive(ctx, 1)),
		"ReceiveFrom": second(q.(drivers.Subqueues).ReceiveFrom(ctx, map[string]int{"a": 1})),
		"Send":        q.Send(ctx, []drivers.Message{{Job: "job"}})[0].Err,
		"Renew":       q.Renew(ctx, []*drivers.Delivery{d})[0],
		"Settle":      q.Settle(ctx, []drivers.Settlement{ack(d)})[0],
		"Counts":      second(q.Counts(ctx)),
		"GetDead":     second(q.(drivers.DeadLetters).GetDead(ctx, "a")),
		"FindWaiting": second(q.(drivers.Narrower).Narrow(nil).FindWaiting(ctx, "a")),
		"Reply":       q.(drivers.Replier).Reply(ctx, d, drivers.Reply{}),
	} {
		if !errors.Is(err, drivers.ErrClosed) {
			t.Errorf("%s() after Close = %v, want ErrClosed", call, err)
		}
	}
}

func second[T any](_ T, err error) error { return err }
