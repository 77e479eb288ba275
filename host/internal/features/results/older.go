package results

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

// entry is what a host announces about its results.
type entry struct {
	Format int `json:"results"` // in which it keeps them; 0 if it keeps none
}

// olderFresh is how long a host relies on what it has read about the other hosts' versions.
const olderFresh = 2 * time.Second

// olderHosts knows whether a host runs that keeps no results.
type olderHosts struct {
	mu   sync.Mutex
	read time.Time
	any  bool
}

// HasOlderHosts reports whether a message of a queue may end on a host that keeps no results. Its end is then only in the
// ledger of that host.
func (r *Results) HasOlderHosts(ctx context.Context, queue string) bool {
	broker := r.site.Config().BucketBroker(queue)
	h := r.older[broker]
	if h == nil {
		return false
	}
	h.mu.Lock()
	stale, last := time.Since(h.read) >= olderFresh, h.any
	if stale {
		h.read = time.Now() // the other callers use the last answer meanwhile
	}
	h.mu.Unlock()
	if !stale {
		return last
	}
	err := older.Check(ctx, r.site, broker)
	found := errors.As(err, new(*feature.OlderError))
	if err != nil && !found {
		if !errors.Is(err, ctx.Err()) {
			r.site.Log.Debug("could not read the versions of the other hosts", logkey.Error, err)
		}
		return last
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.any = found
	return found
}
