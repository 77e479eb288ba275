package worker_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// A message counts with its payload and its result until the broker has confirmed its settlement.
func TestUnsettledMessageTakesMemory(t *testing.T) {
	const size = 2 << 20
	for name, tc := range map[string]struct{ payload, result int }{"payload": {size, 0}, "result": {0, size}} {
		t.Run(name, func(t *testing.T) {
			r := start(t, setup{queue: "concurrency = 1", memory: admit.NewMemory(size / 2),
				stages: stage.List{pretends(func(result *engine.Result) { result.Output = make([]byte, tc.result) })}})
			r.broker.failWith("ack", errors.New("no answer"))
			r.deliver(script("0|" + strings.Repeat("x", tc.payload)))
			hosttest.Eventually(t, patience, "a try to settle", func() bool { return r.broker.settles.Load() > 0 })
			r.deliver(drivers.Delivery{ID: "next", Payload: []byte("0")})
			tries := r.broker.settles.Load()
			hosttest.Eventually(t, patience, "further tries", func() bool { return r.broker.settles.Load() > tries+1 })
			if len(r.broker.deliveries) != 1 {
				t.Error("the worker has received another message without memory for it")
			}
			r.broker.failWith("ack", nil)
			take(t, "the first settlement", r.broker.settlements)
			if s := r.settlement(0); s.Delivery.ID != "next" {
				t.Errorf("the second settlement is for %s", s.Delivery.ID)
			}
		})
	}
}
