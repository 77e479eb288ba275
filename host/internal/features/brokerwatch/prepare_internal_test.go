package brokerwatch

import (
	"context"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/restores"
)

func TestStartWaitsForTheRepairs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, dir := &broker{}, t.TempDir()
		// prepare starts a host whose repair takes some time, and returns how long the first message waits.
		prepare := func(disk string, repair time.Duration) (feature.Part, time.Duration) {
			site, log := newSite(t, b, "")
			counter := restores.Open(&b.Bucket, filepath.Join(dir, disk), log.Logger())
			site.Lists.RestoreCounter = func(string) *restores.Counter { return counter }
			site.Declared = []feature.Store{{Restore: feature.Restoring{Repair: func(ctx context.Context, _ *feature.Site, _ restores.Gap) error {
				ctx, cancel := context.WithTimeout(ctx, repair)
				defer cancel()
				<-ctx.Done()
				return nil
			}}}}
			part, began := checktest.Must(open(t.Context(), site))(t), time.Now()
			checktest.OK(t, "Check()", counter.Check(t.Context()))
			part.Prepare(t.Context())
			return part, time.Since(began)
		}
		wait := func(disk string, repair time.Duration) time.Duration { _, d := prepare(disk, repair); return d }

		part, first := prepare("a", time.Second)
		ctx, stop := context.WithCancel(t.Context())
		stopped := make(chan error)
		go func() { stopped <- part.Run(ctx) }()
		synctest.Wait()
		backup := b.Snapshot() // only the last beat follows
		stop()
		checktest.OK(t, "Run()", <-stopped)
		checktest.Equal(t, "the waits without a restore", []time.Duration{first, wait("late", time.Second), wait("slow", time.Second)}, make([]time.Duration, 3))

		b.Restore(backup)
		checktest.Equal(t, "the wait of the host that notices", wait("a", time.Second), gatherTime)
		checktest.Equal(t, "the wait of its next start", wait("a", time.Second), 0)
		checktest.Equal(t, "the wait for a slow repair", wait("slow", time.Hour), prepareTime)
		time.Sleep(2 * restores.GapLasts)
		checktest.Equal(t, "the wait of a host that comes late", wait("late", time.Second), gatherTime+time.Second)
		checktest.Equal(t, "the waits after a stop of all, with an empty disk and with the last one",
			[]time.Duration{wait("empty", time.Second), wait("a", time.Second)}, []time.Duration{gatherTime, 0})
	})
}
