package customers

import (
	"context"
	"errors"
	"sync"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

// endedJobs has the jobs of plans whose pauses must not reach the next owner of their names.
type endedJobs struct {
	at   sync.Map // from a job to the shipping.End before which its pauses are void
	wake chan struct{}
}

// jobEnded is for shipping.Owners.OnEnd.
func (c *Customers) jobEnded(end shipping.End) {
	c.site.Host.Worker().ForgetJob(end.Job)
	if !end.At.IsZero() {
		c.ended.at.Store(end.Job, end)
		chans.Ring(c.ended.wake)
	}
}

// endPauses ends the pauses that a token or an operator has set for an earlier handler.
func (c *Customers) endPauses(ctx context.Context) {
	for {
		select {
		case <-c.ended.wake:
		case <-ctx.Done():
			return
		}
		for job, end := range c.ended.at.Range {
			err := c.resumeJob(ctx, end.(shipping.End))
			if err == nil {
				c.ended.at.CompareAndDelete(job, end)
			} else if ctx.Err() == nil {
				c.site.Log.Warn("could not end the pause of a removed handler, trying again", logkey.Job, job, logkey.Error, err)
				clock.Sleep(ctx, sharedlist.ReadEvery)
				chans.Ring(c.ended.wake)
			}
		}
	}
}

func (c *Customers) resumeJob(ctx context.Context, end shipping.End) error {
	pauses, err := c.site.Lookup().Pauses()
	if err != nil {
		return err
	}
	for queue := range c.site.Config().Queues {
		for _, p := range pauses.Of(queue) {
			if p.Job == end.Job && p.Since.Before(end.At) && (p.ByCustomer || !end.Own) {
				failure := c.site.Host.Leftovers.Resume(ctx, worker.Pause{Queue: queue, Job: end.Job, ByCustomer: end.Own})
				if !errors.Is(failure, api.ErrForbidden) { // which says that the operator's pause stays
					err = errors.Join(err, failure)
				}
			}
		}
	}
	return err
}
