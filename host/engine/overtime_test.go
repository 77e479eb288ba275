package engine_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine"
)

// A guest that describes its stack after a timeout can do nothing else, and cannot change how the run has ended.
func TestStackOfATimeout(t *testing.T) {
	if plain {
		t.Skip("wazero closes the instance at the deadline")
	}
	m := load(t, cachingEngine(t, engine.Options{}), wat(t, "describer"), engine.Config{Timeout: 100 * time.Millisecond})
	const overTime, place = "deadline of 100ms exceeded", " at total (job.js:2)"
	for payload, want := range map[string]struct{ text, log string }{
		"describe": {overTime + place, " " + place},
		"grow":     {overTime + place, " " + place},
		"loop":     {overTime, ""},
		"call":     {overTime, ""},
	} {
		r := run(m, payload)
		if r.End.Cause != abi.Timeout || r.End.Text != want.text || r.Log != want.log {
			t.Errorf("%s: %s %q with the log %q, want a timeout %q with %q", payload, r.End.Cause, r.End.Text, r.Log, want.text, want.log)
		}
	}
}
