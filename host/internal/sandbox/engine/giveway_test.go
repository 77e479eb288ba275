package engine_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// A run did not stop for the host if it asked for the remaining time, went on working, and then failed.
func TestToldToStop(t *testing.T) {
	m := load(t, newEngine(t, engine.Options{}), wat(t, "give_way"), engine.Config{})
	for _, tt := range []struct {
		payload  string
		stopping bool
		want     bool
	}{{"", true, true}, {"", false, false}, {"s", true, false}, {"h", true, false}} {
		var c engine.Call
		c.Reset(engine.Input{Payload: []byte(tt.payload)})
		if tt.stopping {
			c.SetDrainEnd(time.Now().Add(time.Second))
		}
		if r := m.Run(&c); r.End.Word() != "retry" || r.ToldToStop != tt.want {
			t.Errorf("%q, stopping %t: %+v, told to stop %t", tt.payload, tt.stopping, r.End, r.ToldToStop)
		}
	}
}
