package natsdriver_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// formerMessage is a message with a key as the first version sent it.
func formerMessage(key string) *nats.Msg {
	return &nats.Msg{Subject: "guesthand.q.a", Header: nats.Header{
		"Guesthand-Id": {"first"}, "Guesthand-Key": {key}, "Nats-Msg-Id": {"key:" + key}}}
}

// unmark makes the queue's stream look as if an older host had created it.
func unmark(t *testing.T, js jetstream.JetStream) {
	t.Helper()
	stream, err := js.Stream(t.Context(), "guesthand_q")
	if err != nil {
		t.Fatal(err)
	}
	c := stream.CachedInfo().Config
	delete(c.Metadata, "guesthand-keys")
	if _, err := js.UpdateStream(t.Context(), c); err != nil {
		t.Fatal(err)
	}
}

// A subscriber sees no probes on a stream that this version has created, unless an older host uses it too.
func TestNoProbesOnNewStreams(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	nc, _ := client(t, s)
	seen, err := nc.SubscribeSync("guesthand.q.watched")
	if err != nil || nc.Flush() != nil {
		t.Fatalf("subscribe: %v", err)
	}
	var q drivers.Queue
	for _, key := range []string{"creator", "later"} {
		q = opened(t, s, natsdriver.Options{}, drivers.QueueOptions{SendOnly: key == "creator"})
		send(t, q, drivers.Message{Job: "watched", Key: key})
		if m, err := seen.NextMsg(queuetest.Patience); err != nil || m.Header.Get("Guesthand-Key") != key {
			t.Fatalf("%s: the subscriber saw %+v, %v", key, m, err)
		}
	}
	publish(t, s, formerMessage("old"))
	receive(t, q, 3)
	if sent := q.Send(t.Context(), []drivers.Message{{Job: "a", Key: "old"}})[0]; sent.Err != nil || !sent.Duplicate {
		t.Errorf("the key of an older host: %+v", sent)
	}
}

// Other programs may subscribe to the subjects of a user's own stream. They get nothing but the messages.
func TestNoProbesOnOwnSubjects(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	nc, js := client(t, s)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}}); err != nil {
		t.Fatal(err)
	}
	seen, err := nc.SubscribeSync("orders.>")
	if err != nil || nc.Flush() != nil {
		t.Fatalf("subscribe: %v", err)
	}
	q := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{Names: map[string]string{"stream": "ORDERS"}})
	send(t, q, drivers.Message{Job: "ship", Key: "7", Payload: []byte("tea")})
	if m, err := seen.NextMsg(queuetest.Patience); err != nil || string(m.Data) != "tea" {
		t.Errorf("the subscriber saw %+v, %v", m, err)
	}
}

func TestFormerKeys(t *testing.T) {
	t.Parallel()
	for name, url := range map[string]func(t *testing.T) string{
		"single":  func(t *testing.T) string { return natstest.Start(t).URL },
		"cluster": func(t *testing.T) string { return natstest.StartCluster(t, 3).URL() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := &natstest.Server{URL: url(t)}
			_, js := client(t, s)
			opened(t, s, natsdriver.Options{}, drivers.QueueOptions{SendOnly: true})
			unmark(t, js)
			q := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{SendOnly: true})
			publish(t, s, formerMessage("old"))
			queuetest.FormerKeys(t, q)
			// The probes have left neither a message nor an id.
			if ack, err := js.PublishMsg(t.Context(), formerMessage("new")); err != nil || ack.Duplicate || ack.Sequence != 6 {
				t.Errorf("the sixth message: %+v, %v", ack, err)
			}
		})
	}
}

// Probes end after one duplicate window, and begin again if an older host sends a key.
func TestProbesEnd(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	nc, js := client(t, s)
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "guesthand_q", Subjects: []string{"guesthand.q.>"},
		Duplicates: 300 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	q := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{})
	seen, err := nc.SubscribeSync("guesthand.q.watched")
	if err != nil || nc.Flush() != nil {
		t.Fatalf("subscribe: %v", err)
	}
	probes := func() (found bool) {
		send(t, q, drivers.Message{Job: "watched", Key: "k", NotBefore: time.Now().Add(time.Hour)})
		for {
			m, err := seen.NextMsg(queuetest.Patience)
			if err != nil {
				t.Fatal(err)
			}
			if m.Header.Get("Nats-Msg-Id") == "key:7:watched:k" {
				return found
			}
			found = true
		}
	}
	eventually(t, "probes end", func() bool { return !probes() })
	eventually(t, "probes begin again", func() bool {
		publish(t, s, formerMessage(time.Now().Format(time.RFC3339Nano)))
		settle(t, q, ack(receive(t, q, 1)[0]))
		return probes()
	})
}

// Streams carry their format, and one with a newer format is refused.
func TestStreamFormat(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	_, js := client(t, s)
	use := func() error {
		d := open(t, s, natsdriver.Options{})
		defer closeAll(t, d)
		if _, err := d.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q", Create: true}); err != nil {
			return err
		}
		b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"})
		if err != nil {
			return err
		}
		return b.Put(t.Context(), []byte("k"), []byte("v"), time.Hour)
	}
	if err := use(); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"KV_guesthand-kv_b", "guesthand_q", "guesthand-dead_q", "KV_guesthand-tally_q"} {
		stream, err := js.Stream(t.Context(), name)
		if err != nil {
			t.Fatal(err)
		}
		if strings.HasSuffix(name, "_b") {
			m, err := stream.GetLastMsgForSubject(t.Context(), "$KV.guesthand-kv_b.k")
			if err != nil || string(m.Data) != "v" || len(m.Header.Get("Guesthand-Expires")) != len("1700000000000") {
				t.Errorf("the stored value: %+v, %v", m, err)
			}
		}
		c := stream.CachedInfo().Config
		if c.Metadata["guesthand"] != "1" {
			t.Errorf("%s has the metadata %v", name, c.Metadata)
		}
		for _, format := range []string{"2", "1"} {
			c.Metadata["guesthand"] = format
			if _, err := js.UpdateStream(t.Context(), c); err != nil {
				t.Fatal(err)
			}
			err := use()
			if refused := err != nil && strings.Contains(err.Error(), name+": it has format 2"); refused != (format == "2") {
				t.Errorf("%s with format %s: %v", name, format, err)
			}
		}
	}
}
