package natsdriver_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

// keep renews a delivery as a host does, until the test ends or the returned function is called.
func keep(t *testing.T, q drivers.Queue, d *drivers.Delivery) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		renewed := time.Now()
		for ctx.Err() == nil {
			time.Sleep(50 * time.Millisecond)
			if time.Since(renewed) < q.Info().Lease/3 {
				continue
			}
			renewed = time.Now()
			if err := q.Renew(ctx, []*drivers.Delivery{d})[0]; err != nil && ctx.Err() == nil {
				t.Errorf("renew: %v", err)
				return
			}
		}
	}()
	return func() { cancel(); <-done }
}

// ackWait returns the consumer's lease on the server.
func ackWait(t *testing.T, js jetstream.JetStream) time.Duration {
	t.Helper()
	c, err := js.Consumer(t.Context(), "guesthand_q", "guesthand")
	if err != nil {
		t.Fatal(err)
	}
	return c.CachedInfo().Config.AckWait
}

// A host that starts with a shorter lease does not take messages from a host with a longer one.
func TestLeaseLoweredUnderARunningHost(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	_, js := client(t, s)
	const long, short = 9 * time.Second, queuetest.ShortLease
	running := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{Lease: long})
	send(t, running, drivers.Message{ID: "a", Job: "job"})
	d := receive(t, running, 1)[0]
	stop := keep(t, running, d)
	defer stop()

	starting := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{Lease: short})
	if got := starting.Info().Lease; got != short {
		t.Errorf("the starting host renews by %s, want %s", got, short)
	}
	taken := make(chan error, 1)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		ds, err := starting.Receive(ctx, 1)
		if len(ds) > 0 {
			err = errors.New("the message was handed out again")
		}
		taken <- err
	}()
	eventually(t, "the server has the shorter lease", func() bool { return ackWait(t, js) == short })
	if got := running.Info().Lease; got != short {
		t.Errorf("the running host renews by %s, want %s", got, short)
	}
	select {
	case err := <-taken:
		t.Fatal(err)
	case <-time.After(short + short/2):
	}
	stop()
	settle(t, running, ack(d))
	cancel()
	if err := <-taken; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

// A host adopts a lease that was changed with a tool.
func TestLeaseChangedByATool(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	_, js := client(t, s)
	q := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{Lease: time.Minute})
	for _, lease := range []time.Duration{7 * time.Second, 90 * time.Second} {
		c, err := js.Consumer(t.Context(), "guesthand_q", "guesthand")
		if err != nil {
			t.Fatal(err)
		}
		config := c.CachedInfo().Config
		config.AckWait = lease
		if _, err := js.UpdateConsumer(t.Context(), "guesthand_q", config); err != nil {
			t.Fatal(err)
		}
		eventually(t, "the host renews by "+lease.String(), func() bool { return q.Info().Lease == lease })
	}
}

// With KeepSettings nothing is changed, not even the settings of what guesthand made.
func TestKeepSettings(t *testing.T) {
	t.Parallel()
	s := natstest.Start(t)
	_, js := client(t, s)
	opened(t, s, natsdriver.Options{}, drivers.QueueOptions{Lease: time.Minute, DeadMax: 1000})
	q := opened(t, s, natsdriver.Options{}, drivers.QueueOptions{Lease: time.Second, DeadMax: 1, KeepSettings: true})
	dead, err := js.Stream(t.Context(), "guesthand-dead_q")
	if err != nil {
		t.Fatal(err)
	}
	if lease, maximum := ackWait(t, js), dead.CachedInfo().Config.MaxMsgs; lease != time.Minute || maximum != 1000 {
		t.Errorf("lease %s, %d dead letters at most", lease, maximum)
	}
	if got := q.Info(); got.Lease != time.Minute || len(got.Findings) != 1 || got.Findings[0].Warning {
		t.Errorf("info %+v", got)
	}
}
