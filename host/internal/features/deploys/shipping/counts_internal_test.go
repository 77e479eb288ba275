package shipping

import (
	"log/slog"
	"testing"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/runcounts"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shippingtest"
)

func TestDurableMessagesKeepTheirVersions(t *testing.T) {
	const day = 24 * time.Hour
	c := &config.Config{Handlers: map[string]config.Handler{"job": {Durable: &config.Durable{Keep: 7 * day}}}}
	ago := func(d time.Duration) time.Time { return time.Now().Add(-d) }
	for name, tc := range map[string]struct {
		left  time.Time
		used  runcounts.Usage
		stays bool
	}{
		"just replaced":                      {ago(time.Minute), runcounts.Usage{}, true},
		"never ran":                          {ago(day), runcounts.Usage{}, false},
		"a run may have been cut off":        {ago(day), runcounts.Usage{Runs: 1}, true},
		"its journals have expired":          {ago(8 * day), runcounts.Usage{Runs: 1, Wakes: ago(8 * day)}, false},
		"a message sleeps beyond keep":       {ago(100 * day), runcounts.Usage{Runs: 1, Wakes: ago(-day)}, true},
		"a dead letter can still be resumed": {ago(100 * day), runcounts.Usage{Runs: 1, Wakes: ago(6 * day)}, true},
	} {
		cs := &counting{config: func() *config.Config { return c }, log: slog.New(slog.DiscardHandler), usage: new(runcounts.Meter),
			storing: semaphore.NewWeighted(maxReaders),
			own:     counter{bucket: &shippingtest.Bucket{}, keys: seal.Keys{nil}}}
		cs.usage.GiveBack("job", runcounts.Modules{"digest": tc.used})
		r := record.Record{Job: "job", Versions: []record.Version{{Number: 1, Digest: "digest", Left: tc.left}}}
		cs.trim(t.Context(), &r, 0)
		if stays := len(r.Versions) == 1; stays != tc.stays {
			t.Errorf("%s: the version stays = %v, want %v", name, stays, tc.stays)
		}
	}
}
