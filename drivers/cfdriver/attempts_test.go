package cfdriver_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/cfdriver"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// A message that stays in its queue keeps its counts, also if Cloudflare's attempts start at 0. Each delivery goes to
// a new host, which has never seen a 0.
func TestAttemptsFromZero(t *testing.T) {
	t.Parallel()
	o := setting{foreign: true, Options: cfdriver.Options{Store: store(t)}}
	b := newBench(t, o)
	b.s.CountFromZero()
	b.sendIDs("m")
	for failures := range 3 {
		d := b.take(1)[0]
		if d.Carry.Tally != (drivers.Tally{Failures: failures}) {
			t.Fatalf("tally %+v after %d failures", d.Carry.Tally, failures)
		}
		b.mustSettle(requeue(d, drivers.Carry{Tally: drivers.Tally{Failures: failures + 1}}, 0))
		queuetest.Close(t, b.d)
		b = benchOn(t, b.s, o)
	}
}
