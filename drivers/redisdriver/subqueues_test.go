package redisdriver_test

import (
	"fmt"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

// A message that does not fit into an answer keeps its place in its subqueue.
func TestSubqueueKeepsWhatDoesNotFit(t *testing.T) {
	t.Parallel()
	q := worker(t, redistest.Start(t), redisdriver.Options{}, drivers.QueueOptions{Fair: true})
	want := map[string]int{"x": 2}
	for i := range 31 { // all subqueues share the answer's size
		want[fmt.Sprint(i)] = 1
	}
	ids := []string{"first", "second", "third"}
	for _, id := range ids {
		send(t, q, drivers.Message{ID: id, Subqueue: "x", Payload: make([]byte, 1<<20)})
	}
	for _, id := range ids {
		got, err := q.(drivers.Subqueues).ReceiveFrom(t.Context(), want)
		if ds := got["x"]; err != nil || len(ds) != 1 || ds[0].ID != id {
			t.Fatalf("did not receive %s alone: %d messages, %v", id, len(ds), err)
		}
	}
}
