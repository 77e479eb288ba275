package pgdriver

import (
	"context"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/finding"
	"github.com/guesthand/guesthand/drivers/internal/listing"
)

var _ drivers.Lister = (*queue)(nil)

// listStep is how many messages one statement of a list reads. It bounds the size of the answer.
const listStep = 128

// listed is the columns of returned with only the beginning of the payload, and then the payload's size.
const listed = beforePayload + `CASE WHEN m.body IS NULL THEN substring(m.payload FOR {cut})
	ELSE substring(convert_to(left(m.body, {cut}), 'UTF8') FOR {cut}) END` + afterPayload +
	`, coalesce(octet_length(m.body), octet_length(m.payload))`

// These statements read $2 messages after the time $3 and the entry $4, in the order of an index.
const (
	listByDue = `SELECT {listed}, m.run_at, '' FROM guesthand.messages m WHERE m.queue = $1 AND m.worker IS NULL AND m.subqueue IS NULL`
	listReady = listByDue + ` AND (m.run_at, m.entry) > ($3, $4) AND m.run_at <= now() ORDER BY m.run_at, m.entry LIMIT $2`
	// With two lower bounds, the scan of the index could begin at the earlier one.
	listDelayed = listByDue + ` AND (m.run_at, m.entry) > (greatest($3::timestamptz, now()),
	CASE WHEN $3 > now() THEN $4::bigint ELSE 9223372036854775807 END) ORDER BY m.run_at, m.entry LIMIT $2`
	listAside = `SELECT {listed}, m.enqueued_at, m.subqueue FROM guesthand.messages m WHERE m.queue = $1 AND m.subqueue IS NOT NULL
AND (m.subqueue, m.enqueued_at, m.entry) > ($5, $3, $4) ORDER BY m.subqueue, m.enqueued_at, m.entry LIMIT $2`
)

// position is a place in one of the indexes of waiting messages. The subqueues follow the other ready messages.
type position struct {
	Aside    bool                    `json:"a,omitempty"` // the position is in the index of subqueues
	Subqueue string                  `json:"s,omitempty"`
	Micros   int64                   `json:"t,omitempty"` // Unix time
	Infinity pgtype.InfinityModifier `json:"i,omitempty"`
	Entry    int64                   `json:"e,omitempty"` // 0 at the start of an index
}

func (p position) time() pgtype.Timestamptz {
	t := pgtype.Timestamptz{Time: time.UnixMicro(p.Micros), InfinityModifier: p.Infinity, Valid: true}
	if p.Entry == 0 {
		t.InfinityModifier = pgtype.NegativeInfinity
	}
	return t
}

// ListWaiting implements drivers.Lister.
func (q *queue) ListWaiting(ctx context.Context, o drivers.ListOptions) (drivers.Page, error) {
	page, err := listing.Begin[position](o)
	if err != nil {
		return drivers.Page{}, err
	}
	for page.Room() > 0 {
		if q.closing.Load() {
			return drivers.Page{}, drivers.ErrClosed
		}
		more, err := q.listStep(ctx, page, o.Delayed)
		if err != nil {
			return drivers.Page{}, q.d.wrap("list "+q.o.Name, err)
		}
		if more || page.Room() == 0 {
			continue
		}
		if o.Delayed || page.At.Aside || q.version < subqueuesSince {
			break
		}
		page.At = position{Aside: true}
	}
	return page.Result(), nil
}

// listStep adds the next messages of one index to a page, and reports whether the index may have more.
func (q *queue) listStep(ctx context.Context, page *listing.Page[position], delayed bool) (more bool, err error) {
	from := page.At
	left := min(page.Room(), listStep)
	args := []any{q.name, left, from.time(), from.Entry}
	sql := q.d.sql.at(q.version).listReady
	switch {
	case delayed:
		sql = q.d.sql.at(q.version).listDelayed
	case from.Aside:
		sql = q.d.sql.listAside
		args = append(args, clean(from.Subqueue))
	}
	begun := time.Now()
	err = q.d.each(ctx, sql, args, func(rows pgx.Rows) error {
		var m drivers.Listed
		var place pgtype.Timestamptz
		at := position{Aside: from.Aside}
		d, err := q.delivery(rows, begun, &m.Size, &place, &at.Subqueue)
		left--
		if err != nil || page.Room() == 0 {
			return err
		}
		t := d.Token.(*token)
		at.Micros = place.Time.UnixMicro()
		at.Infinity = place.InfinityModifier
		at.Entry = t.entry
		m.Delivery = *d
		m.Entry = strconv.FormatInt(t.entry, 10)
		m.Redelivered = t.claims > 0
		if delayed {
			m.NotBefore = t.due
		} else if t.notBefore.After(begun) {
			m.NotBefore = t.notBefore
		}
		page.Add(at, m)
		return nil
	})
	return left == 0, err
}

// At implements drivers.Lister.
func (q *queue) At(entry string, match func(*drivers.Delivery) bool) drivers.Finder {
	return finding.Func(func(ctx context.Context, action finding.Action, id string) ([]*drivers.Delivery, error) {
		number, err := strconv.ParseInt(entry, 10, 64)
		if err != nil {
			return nil, drivers.ErrNotFound
		}
		// The table has the messages of all queues, and act does not check the queue.
		own := false
		if err := q.d.row(ctx, q.d.sql.hasEntry, []any{q.name, number}, &own); err != nil {
			return nil, q.d.wrap(string(action)+" "+id, err)
		}
		if !own {
			return nil, drivers.ErrNotFound
		}
		ds, err := q.finder.act(ctx, action, []int64{number}, func(d *drivers.Delivery) bool { return d.ID == id && match(d) })
		if err != nil {
			return nil, q.d.wrap(string(action)+" "+id, err)
		}
		return q.finder.acted(action, ds)
	})
}
