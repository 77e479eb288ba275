package pgdriver

import (
	"context"

	"github.com/guesthand/guesthand/drivers"
)

var _ drivers.Remover = (*Driver)(nil)

// RemoveQueue implements drivers.Remover. The schema stays, because other queues use it.
func (d *Driver) RemoveQueue(ctx context.Context, name string) error {
	found, err := d.versions(ctx)
	if err != nil || found.latest == 0 {
		return d.wrap("remove queue "+name, err)
	}
	for _, table := range []string{"messages", "dead_letters", "keys", "workers", "queues"} {
		if _, err := d.exec(ctx, inSchema("DELETE FROM guesthand."+table+" WHERE queue = $1", d.o.Schema), name); err != nil {
			return d.wrap("remove queue "+name, err)
		}
	}
	return nil
}
