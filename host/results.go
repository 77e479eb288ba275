package host

import (
	"context"
	"fmt"

	"github.com/guesthand/guesthand/drivers"
)

// resultStores opens the brokers that queues name in the key results, and returns them by queue.
func (b *Brokers) resultStores(ctx context.Context) (map[string]drivers.ResultStore, error) {
	stores := map[string]drivers.ResultStore{}
	for name, q := range b.config.Queues {
		if q.Results == "" {
			continue
		}
		d, err := b.broker(ctx, q.Results)
		if err != nil {
			return nil, fmt.Errorf("results of queue %s: %w", name, err)
		}
		store, ok := d.(drivers.ResultStore)
		if !ok {
			return nil, fmt.Errorf("broker %s cannot store results: %w", q.Results, drivers.ErrUnsupported)
		}
		stores[name] = store
	}
	return stores, nil
}
