package host_test

import (
	"context"
	"testing"

	"github.com/guesthand/guesthand/drivers"
)

// Only a delay that the handler has asked for earns a place before the backlog.
func TestOnlyDelaysAreDeferred(t *testing.T) {
	t.Parallel()
	r := newRig(t, quick)
	r.restless("delayed messages stay")
	settled := make(chan drivers.Settlement, 1)
	r.with(stub{settle: func(ctx context.Context, q drivers.Queue, ss []drivers.Settlement) []error {
		settled <- ss[0]
		return q.Settle(ctx, ss)
	}})
	r.install("puppet")
	h := r.start()
	for payload, want := range map[string]bool{"11 3600000": true, "10 3600000": false} {
		h.send("puppet", payload)
		if s := <-settled; s.Verdict != drivers.Requeue || s.Deferred != want {
			t.Errorf("the outcome %s is settled with %s and Deferred %t, want requeue and %t", payload, s.Verdict, s.Deferred, want)
		}
	}
}
