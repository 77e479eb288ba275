package host_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// If a handler returns early because the host stops, that does not count as an attempt. Other failures during the
// drain do.
func TestGivingWaySpendsNoAttempt(t *testing.T) {
	r := newRig(t, strings.Replace(quick, "max_attempts = 3", "max_attempts = 1", 1)+"[handlers.puppet]\ntimeout = \"1h\"\n")
	r.install("puppet")
	h := r.start()
	want := map[string]string{
		"give-way 1;told to stop|state": "interrupted/retried success/acked", // the second run has the state
		"give-way 11|0":                 "interrupted/retried success/acked",
		"give-way 10 200;busy|0":        "retry-after/dead",
		"give-way 12|0":                 "permanent/dead",
	}
	ids := map[string]string{}
	for payload := range want {
		ids[payload] = h.send("puppet", payload)
	}
	hosttest.Eventually(t, patience, "all to run", func() bool { return runs(h) == len(want) })
	h.stop()
	again := r.start()
	for payload, id := range ids {
		if got := outcomes(again.end(id)); got != want[payload] {
			t.Errorf("%s: %s, want %s", payload, got, want[payload])
		}
	}
}
