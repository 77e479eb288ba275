package natsdriver_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// A check names the permissions that only receiving needs, and takes no message for that.
func TestCheckProbesPermissions(t *testing.T) {
	t.Parallel()
	for denied, want := range map[string]string{
		"other": "", "$JS.ACK.>": "acknowledge", "$JS.API.CONSUMER.MSG.NEXT.>": "receive",
	} {
		s := permitting(t, fmt.Sprintf("publish: { deny: [%q] }", denied))
		queuetest.SendIDs(t, opened(t, s, natsdriver.Options{}, drivers.QueueOptions{SendOnly: true}), "1")
		q := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{KeepSettings: true})
		found := fmt.Sprint(q.Info().Findings)
		for _, verb := range []string{"acknowledge", "receive"} {
			if strings.Contains(found, "hosts cannot "+verb) != (verb == want) {
				t.Errorf("without %s: %s", denied, found)
			}
		}
		if c, err := q.Counts(t.Context()); err != nil || c.Depth != 1 || c.InFlight != 0 {
			t.Errorf("without %s: counts %+v, %v", denied, c, err)
		}
	}
}

// The server hands out nothing and reports no error. Once a message waits, the log has the cause.
func TestSilentConsumerIsExplained(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	_, js := client(t, s)
	later := time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, tt := range []struct {
		name, cause string
		consumer    consumerConfig
	}{
		{"paused", "is paused until 2100", consumerConfig{PauseUntil: &later}},
		{"narrow", "reads only", consumerConfig{FilterSubject: "narrow.other"}},
		// Here only the stream counts the message, as it does for a moment after each send.
		{"both", "is paused until 2100", consumerConfig{PauseUntil: &later, FilterSubject: "both.other"}},
	} {
		log := &queuetest.Log{}
		o := theirs(t, js, tt.name, streamConfig{Retention: jetstream.WorkQueuePolicy}, &tt.consumer)
		q := openQueue(t, openURL(t, natsdriver.Options{URL: s.URL, Logger: log.Logger()}), o)
		queuetest.HasDepth(t, q, 0)
		before := strings.Contains(log.String(), tt.cause)
		queuetest.SendIDs(t, q, "1")
		queuetest.HasDepth(t, q, 1)
		if before || !strings.Contains(log.String(), tt.cause) {
			t.Errorf("%s: explained while empty: %t; the log:\n%s", tt.name, before, log)
		}
	}
}
