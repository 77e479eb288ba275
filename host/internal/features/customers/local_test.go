package customers

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

func TestHostLearnsOfEachErasureOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ago := func(d time.Duration) mark { return mark{At: time.Now().Add(-d).UnixMilli()} }
		l := &local{wake: make(chan struct{}, 1), done: 7}
		begin := func(m mark) *feature.Erasure { return &feature.Erasure{At: m.time(), Learnt: time.Now()} }
		marks := []mark{ago(time.Hour), ago(sweepDelay), ago(sweepDelay - time.Millisecond)}
		l.learn(marks[:1], begin)
		l.failure = errors.New("the disk is full")
		l.learn(marks[:1], begin)
		checktest.Equal(t, "the progress after a failure", l.progress("a"), progress{"a", 7, "the disk is full"})
		l.learn(marks, begin)
		checktest.Equal(t, "the progress before the next try", l.progress("a"), progress{Host: "a", Done: 7})
		var missed []bool
		for _, e := range l.pending {
			missed = append(missed, e.Missed)
		}
		// A host that starts has copied nothing yet, and the leader deletes what a host has copied within sweepDelay.
		checktest.Equal(t, "which erasures the host has missed", missed, []bool{false, true, false})
	})
}
