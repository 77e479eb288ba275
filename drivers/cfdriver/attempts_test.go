package cfdriver_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/cfdriver"
)

// A message that stays in its queue keeps its counts, also if Cloudflare's attempts start at 0.
func TestAttemptsFromZero(t *testing.T) {
	t.Parallel()
	b := newBench(t, setting{foreign: true, Options: cfdriver.Options{Store: store(t)}})
	b.s.CountFromZero()
	b.sendIDs("m")
	for failures := range 3 {
		d := b.take(1)[0]
		if d.Carry.Tally != (drivers.Tally{Failures: failures}) {
			t.Fatalf("tally %+v after %d failures", d.Carry.Tally, failures)
		}
		b.mustSettle(requeue(d, drivers.Carry{Tally: drivers.Tally{Failures: failures + 1}}, 0))
	}
}
