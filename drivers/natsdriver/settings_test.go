package natsdriver_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

type (
	streamConfig   = jetstream.StreamConfig
	consumerConfig = jetstream.ConsumerConfig
)

// theirs makes a stream NAME with the subjects NAME.>, and a consumer unless c is nil. It returns the queue's options.
func theirs(t *testing.T, js jetstream.JetStream, name string, s streamConfig, c *consumerConfig) drivers.QueueOptions {
	t.Helper()
	if s.Name = name; s.Sources == nil {
		s.Subjects = []string{name + ".>"}
	}
	if _, err := js.CreateStream(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	if c != nil {
		c.Durable, c.MaxAckPending = "guesthand", -1
		if _, err := js.CreateConsumer(t.Context(), name, *c); err != nil {
			t.Fatal(err)
		}
	}
	return drivers.QueueOptions{Name: name, Create: true, Names: map[string]string{"stream": name, "subject": name + ".>"}}
}

func TestSettingsOfOthers(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	_, js := client(t, s)
	d := openURL(t, natsdriver.Options{URL: s.URL})
	later := time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)
	transform := func(from, to string) streamConfig {
		return streamConfig{SubjectTransform: &jetstream.SubjectTransformConfig{Source: from, Destination: to}}
	}
	for _, tt := range []struct {
		name             string
		stream           streamConfig
		consumer         *consumerConfig
		refusal, warning string // none of the two: there is no warning
	}{
		{name: "plain", consumer: &consumerConfig{}},
		{name: "bare", consumer: &consumerConfig{HeadersOnly: true}, refusal: "headers_only"},
		{name: "groups", refusal: "priority_groups",
			consumer: &consumerConfig{PriorityGroups: []string{"a"}, PriorityPolicy: jetstream.PriorityPolicyOverflow}},
		{name: "filter", consumer: &consumerConfig{FilterSubject: "filter.other"}, warning: "reads only"},
		{name: "filters", consumer: &consumerConfig{FilterSubjects: []string{"filters.a", "filters.b"}}, warning: "reads only"},
		{name: "paused", consumer: &consumerConfig{PauseUntil: &later}, warning: "paused until 2100"},
		{name: "expiring", consumer: &consumerConfig{InactiveThreshold: time.Hour}, warning: "inactive_threshold"},
		{name: "volatile", consumer: &consumerConfig{MemoryStorage: true}, warning: "mem_storage"},
		{name: "waiting", consumer: &consumerConfig{MaxWaiting: 1}, warning: "max_waiting"},
		{name: "paced", consumer: &consumerConfig{ReplayPolicy: jetstream.ReplayOriginalPolicy}, warning: "replay_policy"},
		{name: "away", stream: transform("away.>", "eu.away.>"), refusal: "filter eu.away.>"},
		{name: "followed", stream: transform("", "eu.>"), consumer: &consumerConfig{FilterSubject: "eu.followed.>"}},
		{name: "inside", stream: transform("inside.*", "inside.eu.{{wildcard(1)}}")},
		{name: "partly", stream: transform("partly.old.*", "archive.$1"), warning: "archive.*"},
		{name: "silent", stream: streamConfig{NoAck: true}, warning: "no_ack"},
		{name: "async", stream: streamConfig{PersistMode: jetstream.AsyncPersistMode}, warning: "persist_mode"},
		{name: "latest", stream: streamConfig{Discard: jetstream.DiscardNew, MaxMsgsPerSubject: 5},
			warning: "discard_new_per_subject"},
		{name: "sourced", stream: streamConfig{Sources: []*jetstream.StreamSource{{Name: "plain"}}},
			warning: "only from other streams"},
	} {
		q, err := d.OpenQueue(t.Context(), theirs(t, js, tt.name, tt.stream, tt.consumer))
		if err != nil || tt.refusal != "" {
			if err == nil || tt.refusal == "" || !strings.Contains(err.Error(), tt.refusal) {
				t.Errorf("%s: the error is %v, want %q", tt.name, err, tt.refusal)
			}
			continue
		}
		warnings := slices.DeleteFunc(q.Info().Findings, func(f drivers.Finding) bool { return !f.Warning })
		if len(warnings) != min(1, len(tt.warning)) || tt.warning != "" && !strings.Contains(warnings[0].Text, tt.warning) {
			t.Errorf("%s: the warnings are %v, want %q", tt.name, warnings, tt.warning)
		}
	}

	_, err := js.CreateStream(t.Context(), streamConfig{Name: "GRAVE", Subjects: []string{"guesthand.dead.q.>"},
		Retention: jetstream.InterestPolicy})
	if err != nil {
		t.Fatal(err)
	}
	_, err = d.OpenQueue(t.Context(), drivers.QueueOptions{Name: "q", Create: true,
		Names: map[string]string{"dead_stream": "GRAVE"}})
	if err == nil || !strings.Contains(err.Error(), "retention interest") {
		t.Errorf("a stream that drops dead letters: %v", err)
	}
	if _, err = js.CreateConsumer(t.Context(), "GRAVE", consumerConfig{Durable: "theirs"}); err != nil {
		t.Fatal(err)
	}
	q := openQueue(t, d, drivers.QueueOptions{Names: map[string]string{"dead_stream": "GRAVE"}})
	if f := q.Info().Findings; len(f) != 1 || !strings.Contains(f[0].Text, "retention interest") {
		t.Errorf("a stream that keeps dead letters for another program: the findings are %v", f)
	}
}

// Messages that the only consumer's filter leaves out are work that does not get done.
func TestMessagesThatNoConsumerReads(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	_, js := client(t, s)
	o := theirs(t, js, "orders", streamConfig{Retention: jetstream.WorkQueuePolicy}, &consumerConfig{FilterSubject: "orders.other"})
	q := openQueue(t, openURL(t, natsdriver.Options{URL: s.URL}), o)
	queuetest.SendIDs(t, q, "1")
	queuetest.HasDepth(t, q, 1)
}

// A stream with interest retention confirms and drops a message while there is no consumer.
func TestSendToInterestStream(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	_, js := client(t, s)
	o := theirs(t, js, "orders", streamConfig{Retention: jetstream.InterestPolicy}, nil)
	o.SendOnly = true
	d := openURL(t, natsdriver.Options{URL: s.URL})
	queuetest.SendIDs(t, openQueue(t, d, o), "1")
	queuetest.HasDepth(t, openQueue(t, d, o), 1)

	o.Create = false
	q, err := d.OpenQueue(t.Context(), o)
	if err = errors.Join(err, js.DeleteConsumer(t.Context(), "orders", "guesthand")); err != nil {
		t.Fatal(err)
	}
	err = queuetest.SendResults(t, q, drivers.Message{Job: "job"})[0]
	if err == nil || !strings.Contains(err.Error(), "retention interest") {
		t.Errorf("send without a consumer: %v", err)
	}

	q = openQueue(t, d, theirs(t, js, "some", streamConfig{Retention: jetstream.InterestPolicy},
		&consumerConfig{FilterSubject: "some.read"}))
	errs := queuetest.SendResults(t, q, drivers.Message{Job: "read"}, drivers.Message{Job: "unread"})
	if errs[0] != nil || errs[1] == nil {
		t.Errorf("send to a subject that the consumer reads, and to another: %v", errs)
	}
}

// The queue works within a consumer's limits for requests, even with a message that is larger than they allow.
func TestLimitsOfRequests(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	_, js := client(t, s)
	q := opened(t, s, natsdriver.Options{}, theirs(t, js, "orders", streamConfig{},
		&consumerConfig{MaxRequestBatch: 2, MaxRequestMaxBytes: 1000, MaxRequestExpires: 200 * time.Millisecond}))
	sizes := []int{10, 5000, 5000, 400, 400, 400}
	for _, size := range sizes {
		send(t, q, drivers.Message{Payload: make([]byte, size)})
	}
	for i, d := range receive(t, q, len(sizes)) {
		if !bytes.Equal(d.Payload, make([]byte, sizes[i])) {
			t.Errorf("message %d has %d bytes, want %d", i, len(d.Payload), sizes[i])
		}
	}
}

// No message runs without its payload if the consumer is changed while the queue is open.
func TestHeadersOnlyLater(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	_, js := client(t, s)
	c, log := &consumerConfig{}, &queuetest.Log{}
	q := opened(t, s, natsdriver.Options{Logger: log.Logger()}, theirs(t, js, "orders", streamConfig{}, c))
	c.HeadersOnly = true
	if _, err := js.UpdateConsumer(t.Context(), "orders", *c); err != nil {
		t.Fatal(err)
	}
	queuetest.SendIDs(t, q, "1")
	eventually(t, "a warning", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		if ds, _ := q.Receive(ctx, 1); len(ds) > 0 {
			t.Fatalf("received the payload %q", ds[0].Payload)
		}
		return strings.Contains(log.String(), "headers_only")
	})
}

func TestDropWithoutDeleting(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	_, js := client(t, s)
	q := opened(t, s, natsdriver.Options{},
		theirs(t, js, "orders", streamConfig{Retention: jetstream.WorkQueuePolicy, DenyDelete: true}, nil))
	queuetest.SendIDs(t, q, "1")
	settle(t, q, drivers.Settlement{Delivery: receive(t, q, 1)[0], Verdict: drivers.Requeue, Delay: time.Hour})
	if _, err := q.(drivers.Finder).DropWaiting(t.Context(), "1"); err != nil {
		t.Fatal(err)
	}
	queuetest.HasDepth(t, q, 0)
}
