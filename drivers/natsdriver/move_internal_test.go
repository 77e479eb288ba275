package natsdriver

import (
	"errors"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// A write that a cluster has not stored yet is lost if the leader changes. So the mover must send the message again.
func TestMoveRepeatsWriteInProgress(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t)
	nc, err := nats.Connect(server.URL, nats.Timeout(queuetest.Patience))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	answer := `{"error":{"code":400,"err_code":10164,"description":"wrong last sequence"}}`
	_, err = nc.Subscribe("value", func(m *nats.Msg) { // in place of a stream
		if err := m.Respond([]byte(answer)); err != nil {
			t.Error(err)
		}
		answer = `{"stream":"values","seq":1}`
	})
	if err = errors.Join(err, nc.Flush()); err != nil {
		t.Fatal(err)
	}
	d, err := Open(t.Context(), Options{URL: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	defer queuetest.Close(t, d)
	m := &mover{to: d}
	if err := m.send(t.Context(), []*nats.Msg{nats.NewMsg("value")}); err != nil || m.moved != (Moved{Messages: 1}) {
		t.Errorf("moved %+v, %v", m.moved, err)
	}
}
