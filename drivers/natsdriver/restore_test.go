package natsdriver_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// saveAndRestore replaces a stream with its snapshot, as the command nats does.
func saveAndRestore(t *testing.T, nc *nats.Conn, stream string) {
	t.Helper()
	ask := func(subject string, body []byte) (answer []byte) {
		t.Helper()
		m, err := nc.Request(subject, body, queuetest.Patience)
		if err != nil {
			t.Fatalf("%s: %v", subject, err)
		}
		var failed struct{ Error any }
		if json.Unmarshal(m.Data, &failed) == nil && failed.Error != nil {
			t.Fatalf("%s: %v", subject, failed.Error)
		}
		return m.Data
	}
	parts, err := nc.SubscribeSync(nats.NewInbox())
	if err != nil {
		t.Fatal(err)
	}
	head := ask("$JS.API.STREAM.SNAPSHOT."+stream, []byte(`{"deliver_subject":"`+parts.Subject+`"}`))
	var chunks [][]byte
	for len(chunks) == 0 || len(chunks[len(chunks)-1]) > 0 { // an empty chunk ends both directions
		m, err := parts.NextMsg(queuetest.Patience)
		if err == nil && m.Reply != "" {
			err = m.Respond(nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		chunks = append(chunks, m.Data)
	}
	ask("$JS.API.STREAM.DELETE."+stream, nil)
	var saved struct {
		Config json.RawMessage `json:"config"`
		State  json.RawMessage `json:"state"`
	}
	if err = json.Unmarshal(head, &saved); err == nil {
		head, err = json.Marshal(saved)
	}
	var to struct {
		Subject string `json:"deliver_subject"`
	}
	if err == nil {
		err = json.Unmarshal(ask("$JS.API.STREAM.RESTORE."+stream, head), &to)
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, chunk := range chunks {
		ask(to.Subject, chunk)
	}
}

func TestRestoredMessageHasNotStalled(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	d := open(t, s, natsdriver.Options{})
	q := openQueue(t, d, drivers.QueueOptions{Lease: time.Second})
	queuetest.SendIDs(t, q, "retried")
	queuetest.Settle(t, q, drivers.Settlement{Delivery: receive(t, q, 1)[0], Verdict: drivers.Requeue, Delay: time.Second})
	closeAll(t, d)

	nc, _ := client(t, s)
	saveAndRestore(t, nc, "guesthand_q")
	d = open(t, s, natsdriver.Options{})
	t.Cleanup(func() { closeAll(t, d) })
	q = openQueue(t, d, drivers.QueueOptions{Lease: time.Second})
	for stalls := range 2 { // the test lets the first lease run out
		if got := receive(t, q, 1)[0]; got.Carry.Stalls != stalls {
			t.Errorf("delivery %d after the restore has %d stalls, want %d", stalls+1, got.Carry.Stalls, stalls)
		}
	}
}
