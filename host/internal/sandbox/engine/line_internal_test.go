package engine

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

func TestLineFollowsTheLoad(t *testing.T) {
	const ms = time.Millisecond
	for _, tc := range []struct {
		name        string
		slots, each int
		run         time.Duration
		saturated   bool
		width       int
	}{
		{"a burst that ends sooner than a start", 20, 1, 40 * ms, false, 1},
		{"a burst that takes a little longer", 20, 1, 70 * ms, false, 2},
		{"a backlog", 50, 400, 70 * ms, false, 50},
		{"a backlog for two slots", 2, 100, 70 * ms, false, 2},
		{"a backlog for saturated processors", 50, 6, 70 * ms, true, 2},
		{"messages that wait for each other", 50, 1, time.Minute, true, 50},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := &line{idle: func() int { return tc.slots }, saturated: func() bool { return tc.saturated }, maxPatience: time.Hour}
			l.noteStart(time.Second)
			var slots sync.WaitGroup
			for range tc.slots {
				slots.Go(func() {
					for range tc.each {
						l.await(t.Context())
						time.Sleep(tc.run)
						l.leave()
					}
				})
			}
			slots.Wait()
			checktest.Equal(t, tc.name+": the width", l.width, tc.width)

			l.idle = func() int { return 1 }
			l.await(t.Context())
			checktest.Equal(t, tc.name+": the width with one instance left", l.width, 1)
			stopped, stop := context.WithCancel(t.Context())
			stop()
			l.await(stopped)
			checktest.Equal(t, tc.name+": running and waiting after a stop", []int{l.running, len(l.waiting)}, []int{2, 0})
		})
	}
}
