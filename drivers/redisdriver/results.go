package redisdriver

import (
	"context"
	"fmt"
	"strings"

	"github.com/guesthand/guesthand/drivers"
)

var resultsScript = load(drains, "celery_results")

var _ drivers.ResultStore = (*Driver)(nil)

// StoreResults implements drivers.ResultStore.
func (d *Driver) StoreResults(ctx context.Context, results []drivers.TaskResult) error {
	if len(results) == 0 {
		return nil
	}
	c := &call{script: resultsScript}
	for _, r := range results {
		// A handler chooses the key. It must not reach those of queues and buckets, which have a hash tag.
		before, _, found := strings.Cut(r.Key, drivers.TaskResultPrefix)
		if !found || strings.HasPrefix(before, "guesthand:") || strings.Contains(strings.TrimSuffix(before, ":"), "}:") {
			return fmt.Errorf("%q is not the key of a result: %w", r.Key, drivers.ErrInvalid)
		}
		if err := d.server.fits("result", len(r.Value)); err != nil {
			return err
		}
		c.keys = append(c.keys, r.Key)
		c.args = append(c.args, r.Value, max(0, r.Keep.Milliseconds()))
	}
	d.run(ctx, c)
	return d.wrap("store results", c.cmd.Err())
}
