package brokerwatch

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/problems"
	"github.com/guesthand/guesthand/host/internal/store/restores"
)

// repairs tells the stores of each restore of one broker.
type repairs struct {
	failure atomic.Pointer[error]

	busy chans.Lock // guards the rest
	gap  restores.Gap
	left []feature.Store // that have not been repaired after gap
}

// look calls the repairs that a gap still needs. A host that starts within the hour after a restore repairs too, because the hosts that
// have noticed it may be gone. So does one that was stopped all the time since, because only its disk may have had an erasure.
func (r *repairs) look(ctx context.Context, s *feature.Site, c *restores.Counter) (done bool) {
	if r.busy.Take(ctx) != nil {
		return false
	}
	defer r.busy.Release()
	if gap := c.Gap(); (gap.Recent() || c.Missed()) && !gap.Equal(r.gap) {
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
	return failed == nil
}

const (
	// prepareTime bounds the repairs before the first message. The rest follows beside the messages.
	prepareTime = 20 * time.Second
	// gatherTime is how long hosts that start together wait for what each other's disks show.
	gatherTime = 3 * time.Second
)

// prepare holds back the first message after a restore, until the stores are repaired.
func (w *watch) prepare(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, prepareTime)
	defer cancel()
	var preparing sync.WaitGroup
	for _, p := range w.counters {
		preparing.Go(func() { p.prepare(ctx, w.site) })
	}
	preparing.Wait()
}

// gather waits until gatherTime after a moment, which may be from another host's clock.
func gather(ctx context.Context, since time.Time) {
	if passed := time.Since(since); passed < gatherTime {
		clock.Sleep(ctx, gatherTime-max(0, passed))
	}
}

func (p *beater) prepare(ctx context.Context, s *feature.Site) {
	gather(ctx, p.ColdStart())
	if p.Begun() { // a host that has started together with this one may have noticed a restore by now
		checking, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if err := p.Check(checking); err != nil { // a broker that does not answer is a problem already
			p.log.Debug("could not look at the restore counter", logkey.Error, err)
		}
	}
	noticed := p.Gap().Noticed
	if !p.Missed() && time.Since(noticed) >= gatherTime {
		return
	}
	p.repairs.look(ctx, s, p.Counter) // it reports its failure, and watch.run tries again
	gather(ctx, noticed)
	if err := s.Lists.Refresh(ctx); err != nil { // the lists report that too
		p.log.Debug("could not read what other hosts have written back", logkey.Error, err)
	}
}

func (r *repairs) problems(broker string) []problems.Problem {
	if failed := r.failure.Load(); failed != nil && *failed != nil {
		text := fmt.Sprintf("after the restore of broker %s, this host cannot repair %v", broker, *failed)
		return []problems.Problem{problems.New(problems.Restored, "", "", text, time.Time{})}
	}
	return nil
}
