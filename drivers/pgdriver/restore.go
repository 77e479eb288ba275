package pgdriver

import (
	"context"
	"log/slog"
	"slices"
	"time"
)

// A database can be restored from a backup, or replaced by an empty one, while hosts run. This file makes again what the
// database then lacks. See also token.enqueued and lookEvery.

// restoreRounds is for how many rounds of the maintenance a host leaves a database without the schema. An operator who has
// just created the database may be about to restore the schema into it.
const restoreRounds = 5

// recreate creates the schema again if it has been missing for a while. Only the maintenance calls it.
func (d *Driver) recreate(ctx context.Context) error {
	forbids := func(q *queue) bool { return !q.o.Create && !q.o.SendOnly }
	if d.o.visit || slices.ContainsFunc(d.queues.All(), forbids) {
		return nil
	}
	var there bool // a schema without its tables is being restored
	if err := d.row(ctx, sqlHasSchema, []any{`"` + d.o.Schema + `"`}, &there); err != nil || there {
		d.missing = time.Time{}
		return err
	}
	if d.missing.IsZero() {
		d.missing = time.Now()
		d.log.Warn("the schema is gone; unless it is restored, this host creates an empty one", slog.String("schema", d.o.Schema))
	}
	if time.Since(d.missing) < restoreRounds*d.o.MaintainEvery {
		return nil
	}
	_, err := d.ready(ctx, true)
	return err
}

// register creates the queue's row again if it is missing, because the clients refuse to send to a queue without one.
func (q *queue) register(ctx context.Context) error {
	if q.o.SendOnly || !q.o.Create {
		return nil
	}
	var there bool
	if err := q.d.row(ctx, q.d.sql.hasQueue, []any{q.name}, &there); err != nil || there {
		return err
	}
	if _, err := q.d.exec(ctx, q.d.sql.makeQueue, q.name); err != nil {
		return err
	}
	if priorities := q.described.Load(); priorities != nil {
		return q.describe(ctx, *priorities)
	}
	return nil
}
