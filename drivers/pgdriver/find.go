package pgdriver

import (
	"context"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/finding"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// findStep is how many messages one statement of a search reads.
const findStep = 20_000

// finder looks up, drops and promotes the waiting messages of a queue.
type finder struct {
	*scope
	rows func(ctx context.Context, sql string, args ...any) ([]*drivers.Delivery, error)
}

var _ drivers.Finder = (*queue)(nil)

// Narrow implements drivers.Narrower.
func (q *queue) Narrow(match func(*drivers.Delivery) bool) drivers.Finder {
	return finding.Func(func(ctx context.Context, action finding.Action, id string) ([]*drivers.Delivery, error) {
		return q.finder.find(ctx, action, id, match)
	})
}

// find searches all waiting messages for an id, findStep at a time, and acts on them. The table has no index of ids,
// because it would slow every message down. match may be nil.
func (fd *finder) find(ctx context.Context, action finding.Action, id string,
	match func(*drivers.Delivery) bool) (ds []*drivers.Delivery, err error) {
	for last := int64(0); ; {
		if fd.closing.Load() {
			return ds, drivers.ErrClosed
		}
		found, next, err := fd.withID(ctx, id, last)
		for len(found) > 0 && err == nil {
			n := min(len(found), batch)
			var some []*drivers.Delivery
			some, err = fd.act(ctx, action, found[:n], match)
			ds, found = append(ds, some...), found[n:]
		}
		if err != nil {
			return ds, fd.d.wrap(string(action)+" "+id, err)
		}
		if next == last {
			break
		}
		last = next
	}
	return fd.acted(action, ds)
}

// acted turns what act has returned into the result of a drivers.Finder, and wakes the workers for promoted messages.
func (fd *finder) acted(action finding.Action, ds []*drivers.Delivery) ([]*drivers.Delivery, error) {
	if len(ds) == 0 {
		return nil, drivers.ErrNotFound
	}
	if action == finding.Promote {
		fd.d.wakeLocal(fd.name)
		fd.d.announce(fd.name)
	}
	for _, d := range ds {
		t := d.Token.(*token)
		if d.Redelivered, d.Token = t.claims > 0, nil; t.due.After(time.Now()) {
			d.NotBefore = t.due
		}
	}
	return ds, nil
}

// act looks up, drops or promotes the entries that still wait and that match accepts.
func (fd *finder) act(ctx context.Context, action finding.Action, entries []int64,
	match func(*drivers.Delivery) bool) ([]*drivers.Delivery, error) {
	if match != nil {
		all, err := fd.rows(ctx, fd.d.sql.found, entries)
		if err != nil {
			return nil, err
		}
		entries = []int64{}
		for _, d := range all {
			if match(d) {
				entries = append(entries, d.Token.(*token).entry)
			}
		}
	}
	sql := map[finding.Action]string{finding.Look: fd.d.sql.found, finding.Drop: fd.d.sql.cancel, finding.Promote: fd.d.sql.promote}
	return fd.rows(ctx, sql[action], entries)
}

// withID returns the messages with this id among the next findStep waiting ones. last is the last message that it
// read, or after if there were none.
func (fd *finder) withID(ctx context.Context, id string, after int64) (found []int64, last int64, err error) {
	last = after
	err = fd.d.each(ctx, fd.d.sql.named, []any{fd.name, clean(id), after, findStep}, func(rows pgx.Rows) error {
		d := &drivers.Delivery{}
		var headers string
		if err := rows.Scan(&last, &d.ID, &headers); err != nil {
			return err
		}
		d.Headers, _ = records.DecodeHeaders(headers) // broken headers have no id
		if records.Steer(d, strconv.FormatInt(last, 10)); d.ID == id {
			found = append(found, last)
		}
		return nil
	})
	return found, last, err
}
