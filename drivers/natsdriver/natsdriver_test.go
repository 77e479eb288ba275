package natsdriver_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// The steps of most tests.
var (
	openQueue  = queuetest.Open
	closeAll   = queuetest.Close
	send       = queuetest.Send
	receive    = queuetest.Take
	nothing    = queuetest.Nothing
	settle     = queuetest.Settle
	eventually = queuetest.Eventually
)

func open(t testing.TB, s *natstest.Server, o natsdriver.Options) *natsdriver.Driver {
	t.Helper()
	if o.URL == "" {
		o.URL = s.URL
	}
	d, err := natsdriver.Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// client returns a plain connection, as other programs use.
func client(t testing.TB, s *natstest.Server) (*nats.Conn, jetstream.JetStream) {
	t.Helper()
	nc, err := nats.Connect(s.URL, nats.Timeout(queuetest.Patience))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	return nc, js
}

func publish(t testing.TB, s *natstest.Server, m *nats.Msg) {
	t.Helper()
	nc, js := client(t, s)
	defer nc.Close()
	if _, err := js.PublishMsg(t.Context(), m); err != nil {
		t.Fatal(err)
	}
}

// However many messages are delayed, the server hands out others, and all are counted.
func TestDelayedMessagesDoNotStopAQueue(t *testing.T) {
	s := natstest.Start(t)
	q := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{})
	ms := make([]drivers.Message, 1500)
	for i := range ms {
		ms[i] = drivers.Message{Job: "later", NotBefore: time.Now().Add(time.Hour)}
	}
	send(t, q, append(ms, drivers.Message{Job: "now"})...)
	d := receive(t, q, 1)[0]
	if d.Job != "now" {
		t.Errorf("received %s", d.Job)
	}
	settle(t, q, ack(d))
	if c, err := q.Counts(t.Context()); err != nil || c.Depth != len(ms) || c.Delayed != len(ms) || c.InFlight != 0 {
		t.Errorf("Counts() = %+v, %v, want %d messages, all delayed", c, err, len(ms))
	}
	_, js := client(t, s)
	c, err := js.Consumer(t.Context(), "guesthand_q", "guesthand")
	if err != nil {
		t.Fatal(err)
	}
	if limit := c.CachedInfo().Config.MaxAckPending; limit != -1 {
		t.Errorf("the server stops after %d messages", limit)
	}
}
