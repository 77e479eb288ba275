package cohorts

import (
	"context"
	"errors"
	"fmt"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// Erase is cohort.Store.Erase for all stores.
func (c *Cohorts) Erase(ctx context.Context, e cohort.Erasure) (all cohort.Found, failed error) {
	for broker, store := range c.stores {
		found, err := store.Erase(ctx, e)
		all.Results += found.Results
		all.Closing += found.Closing
		all.Unowned = all.Unowned || found.Unowned
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("the cohorts at broker %s: %w", broker, err))
		}
	}
	return all, failed
}

func (c *Cohorts) whose(queue string, d *drivers.Delivery) (handler, customer string) {
	q := c.site.Config().Queues[queue]
	return q.Route(d.Job), c.site.Finder().Message(c.site.Config(), &q, d)
}

func (c *Cohorts) erased(queue string, d *drivers.Delivery) bool {
	return c.site.Lookup().Erased(queue, d)
}
