package worker

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/admit"
)

// What is not traced costs no allocation.
func TestUntracedCostsNothing(t *testing.T) {
	a := &attempt{q: &queue{worker: &Worker{}, name: "q"},
		d: &delivery{Message: admit.Message{Delivery: &drivers.Delivery{ID: "1"}}}, job: "j"}
	in := engine.Input{Headers: drivers.Header{"traceparent": {"00-1-2-01"}}}
	if n := testing.AllocsPerRun(100, func() { a.startTrace(); a.traceRun(&in) }); n != 0 {
		t.Errorf("%v allocations", n)
	}
	if v, _ := in.Headers.Get("traceparent"); v != "00-1-2-01" {
		t.Errorf("the producer's traceparent became %q", v)
	}
}
