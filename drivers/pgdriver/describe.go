package pgdriver

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"

	"github.com/guesthand/guesthand/drivers"
)

var _ drivers.Describer = (*queue)(nil)

// Most hosts have nothing to change, and so need no right to. $2 is the name, and $3 the priorities.
const (
	sqlDiffers = `SELECT EXISTS (SELECT FROM guesthand.queues WHERE queue = $1
	AND (name IS DISTINCT FROM nullif($2::text, queue) OR priorities IS DISTINCT FROM nullif($3::text::jsonb, '{}')))`
	sqlDescribe = `UPDATE guesthand.queues SET name = nullif($2::text, queue), priorities = nullif($3::text::jsonb, '{}') WHERE queue = $1`
)

// Describe implements drivers.Describer.
func (q *queue) Describe(ctx context.Context, priorities map[string]string) error {
	renamed := q.name != q.o.Name
	if q.version < sendersSince {
		if renamed || len(priorities) > 0 {
			return fmt.Errorf("schema %s has version %d, so send_tx knows neither the configured name of the queue nor the "+
				"priorities of its jobs: run guesthand migrate, and restart the hosts", q.d.o.Schema, q.version)
		}
		return nil
	}
	q.described.Store(new(maps.Clone(priorities)))
	if err := q.describe(ctx, priorities); err != nil {
		return q.d.wrap("store the name and the priorities of queue "+q.o.Name+" for send_tx", err)
	}
	if !renamed {
		return nil
	}
	var taken bool
	if err := q.d.row(ctx, q.d.sql.hasQueue, []any{q.o.Name}, &taken); err != nil || !taken {
		return q.d.wrap("look for queue "+q.o.Name, err)
	}
	return fmt.Errorf("%s.queues also has a queue %q, which gets what send_tx sends to that name: "+
		"send to %q, or delete the other row", q.d.o.Schema, q.o.Name, q.name)
}

func (q *queue) describe(ctx context.Context, priorities map[string]string) error {
	text := []byte("{}")
	if len(priorities) > 0 {
		var err error
		if text, err = json.Marshal(priorities); err != nil {
			return err
		}
	}
	args := []any{q.name, q.o.Name, string(text)}
	var differs bool
	if err := q.d.row(ctx, inSchema(sqlDiffers, q.d.o.Schema), args, &differs); err != nil || !differs {
		return err
	}
	_, err := q.d.exec(ctx, inSchema(sqlDescribe, q.d.o.Schema), args...)
	return err
}
