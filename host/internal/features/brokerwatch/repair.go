package brokerwatch

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/problems"
	"github.com/guesthand/guesthand/host/internal/store/restores"
)

// repairs tells the stores of each restore of one broker.
type repairs struct {
	gap     restores.Gap
	left    []feature.Store // that have not been repaired after gap
	failure atomic.Pointer[error]
}

// look calls the repairs that a gap still needs. A host that starts within the hour after a restore repairs too, because the hosts that
// have noticed it may be gone.
func (r *repairs) look(ctx context.Context, s *feature.Site, gap restores.Gap) {
	if gap.Recent() && !gap.Equal(r.gap) {
		if len(r.left) > 0 && r.gap.From.Before(gap.From) { // the loss before is not repaired yet
			gap.From = r.gap.From
		}
		r.gap, r.left = gap, slices.Clone(s.Declared)
	}
	var failed error
	r.left = slices.DeleteFunc(r.left, func(store feature.Store) bool {
		if store.Restore.Repair == nil {
			return true
		}
		err := store.Restore.Repair(ctx, s, r.gap)
		if err != nil {
			failed = cmp.Or(failed, fmt.Errorf("the %s: %w", store.Name, err))
		}
		return err == nil
	})
	if before := r.failure.Swap(&failed); failed != nil && (before == nil || *before == nil) && ctx.Err() == nil {
		s.Log.Warn("could not repair everything after the restore, trying again", logkey.Error, failed)
	}
}

func (r *repairs) problems(broker string) []problems.Problem {
	if failed := r.failure.Load(); failed != nil && *failed != nil {
		text := fmt.Sprintf("after the restore of broker %s, this host cannot repair %v", broker, *failed)
		return []problems.Problem{problems.New(problems.Restored, "", "", text, time.Time{})}
	}
	return nil
}
