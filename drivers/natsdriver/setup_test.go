package natsdriver_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// A consumer has no filter only if the stream is named after the queue, and the queue reads all of it.
func TestConsumerFilter(t *testing.T) {
	t.Parallel()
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

// If the queue's own stream gets another subject, the next host that starts leaves those messages alone.
func TestFilterAfterSubjectWasAdded(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	_, js := client(t, s)
	opened(t, s, natsdriver.Options{}, drivers.QueueOptions{})
	stream, err := js.Stream(t.Context(), "guesthand_q")
	if err != nil {
		t.Fatal(err)
	}
	config := stream.CachedInfo().Config
	config.Subjects = append(config.Subjects, "audit.>")
	if _, err := js.UpdateStream(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	publish(t, s, &nats.Msg{Subject: "guesthand.q.held"})
	c, err := stream.Consumer(t.Context(), "guesthand")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Next(); err != nil { // as another host would
		t.Fatal(err)
	}
	publish(t, s, &nats.Msg{Subject: "audit.login"})
	publish(t, s, &nats.Msg{Subject: "guesthand.q.resize"})

	visitor := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{KeepSettings: true})
	warns := func(f drivers.Finding) bool { return f.Warning && strings.Contains(f.Text, "has no filter") }
	if findings := visitor.Info().Findings; !slices.ContainsFunc(findings, warns) {
		t.Errorf("a queue that may not set the filter does not warn: %v", findings)
	}
	opened(t, s, natsdriver.Options{}, drivers.QueueOptions{})
	info, err := c.Info(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if info.Config.FilterSubject != "guesthand.q.>" || info.NumPending != 1 || info.NumAckPending != 1 {
		t.Errorf("the filter is %q, with %d messages ready and %d in flight; want 1 of each",
			info.Config.FilterSubject, info.NumPending, info.NumAckPending)
	}
}
