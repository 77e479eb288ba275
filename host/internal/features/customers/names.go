package customers

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
	"github.com/guesthand/guesthand/host/logkey"
)

// endedJobs has the jobs of plans whose pauses must not reach the next owner of their names.
type endedJobs struct {
	at   sync.Map // from a job to the time.Time until which its pauses are void
	wake chan struct{}
}

// jobEnded is for shipping.Owners.OnEnd.
func (c *Customers) jobEnded(job string, at time.Time) {
	c.site.Host.Worker().ForgetJob(job)
	if !at.IsZero() {
		c.ended.at.Store(job, at)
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
		for job, at := range c.ended.at.Range {
			err := c.resumeJob(ctx, job.(string), at.(time.Time))
			if err == nil {
				c.ended.at.CompareAndDelete(job, at)
			} else if ctx.Err() == nil {
				c.site.Log.Warn("could not end the pause of a removed handler, trying again", logkey.Job, job, logkey.Error, err)
				clock.Sleep(ctx, sharedlist.ReadEvery)
				chans.Ring(c.ended.wake)
			}
		}
	}
}

func (c *Customers) resumeJob(ctx context.Context, job string, before time.Time) error {
	pauses, err := c.site.Lookup().Pauses()
	if err != nil {
		return err
	}
	for queue := range c.site.Config().Queues {
		for _, p := range pauses.Of(queue) {
			if p.Job == job && p.Since.Before(before) {
				err = errors.Join(err, c.site.Host.Leftovers.Resume(ctx, worker.Pause{Queue: queue, Job: job}))
			}
		}
	}
	return err
}
