package redisdriver_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

// An urgent message passes more due ones than one request makes ready. Another producer can send one too.
func TestPriorityBehindDueMessages(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c, q := client(t, s), worker(t, s, redisdriver.Options{}, drivers.QueueOptions{})
	later := time.Now().Add(time.Hour)
	ms, due := make([]drivers.Message, 1000), []any{"zadd", "guesthand:{q}:delayed", 0, "foreign"}
	for i := range ms {
		due = append(due, 1, i+1)
	}
	send(t, q, append(ms, drivers.Message{ID: "promoted", Priority: "high", NotBefore: later})...)
	raw(t, c, "hset", "guesthand:{q}:m:foreign", "job", "job", "payload", "", "headers", `{ "Guesthand-Priority": "high" }`)
	raw(t, c, "del", "guesthand:{q}:ready")
	raw(t, c, due...)
	if _, err := q.(drivers.Finder).PromoteWaiting(t.Context(), "promoted"); err != nil {
		t.Fatal(err)
	}
	if ds := receive(t, q, 2); ds[0].ID != "foreign" || ds[1].ID != "promoted" {
		t.Errorf("received %s and %s, want foreign and promoted", ds[0].ID, ds[1].ID)
	}
}
