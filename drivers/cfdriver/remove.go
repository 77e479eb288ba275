package cfdriver

import (
	"context"
	"fmt"

	"github.com/cloudflare/cloudflare-go/v7/option"
	"github.com/cloudflare/cloudflare-go/v7/queues"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/copying"
)

var _ drivers.Remover = (*Driver)(nil)

// RemoveQueue implements drivers.Remover.
func (d *Driver) RemoveQueue(ctx context.Context, name string) error {
	n, err := namesOf(drivers.QueueOptions{Name: name})
	if err != nil {
		return fmt.Errorf("queue %s: %w", name, err)
	}
	for _, one := range []string{n.queue, n.dead} {
		id, err := d.c.find(ctx, one)
		if err != nil {
			return err
		}
		if id == "" {
			continue
		}
		if err := d.c.remove(ctx, id); err != nil && !isMissing(err) {
			return copying.Wrap(err, "delete queue "+one)
		}
	}
	return nil
}

func (c *client) remove(ctx context.Context, id string) error {
	var p queues.QueueDeleteParams
	p.AccountID.Value = c.account
	_, err := call[struct{}](ctx, c, func(ctx context.Context, o option.RequestOption) error {
		_, err := c.service.Delete(ctx, id, p, o)
		return err
	})
	return err
}
