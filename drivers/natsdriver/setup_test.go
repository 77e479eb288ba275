package natsdriver_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// A consumer has no filter only if the stream is named after the queue, and the queue reads all of it.
func TestConsumerFilter(t *testing.T) {
	s := natstest.Start(t)
	_, js := client(t, s)
	for _, tt := range []struct{ stream, subject, filter string }{
		{"guesthand_q", "guesthand.q.>", ""},
		{"guesthand_q", "guesthand.q.resize", "guesthand.q.resize"},
		{"ORDERS", "orders.>", "orders.>"},
	} {
		t.Run(tt.subject, func(t *testing.T) {
			names := map[string]string{"stream": tt.stream, "subject": tt.subject}
			opened(t, s, natsdriver.Options{}, drivers.QueueOptions{Names: names})
			c, err := js.Consumer(t.Context(), tt.stream, "guesthand")
			if err != nil {
				t.Fatal(err)
			}
			if got := c.CachedInfo().Config.FilterSubject; got != tt.filter {
				t.Errorf("the filter is %q, want %q", got, tt.filter)
			}
			if err := js.DeleteConsumer(t.Context(), tt.stream, "guesthand"); err != nil {
				t.Error(err)
			}
		})
	}
}
