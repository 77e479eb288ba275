package pgdriver

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/drivers"
)

var _ drivers.Subqueues = (*queue)(nil)

// ListSubqueues implements drivers.Subqueues.
func (q *queue) ListSubqueues(ctx context.Context) (names []string, err error) {
	if q.version < subqueuesSince {
		return nil, nil
	}
	err = q.d.each(ctx, q.d.sql.subqueues, []any{q.name}, func(rows pgx.Rows) error {
		var name string
		err := rows.Scan(&name)
		names = append(names, name)
		return err
	})
	return names, q.d.wrap("subqueues of "+q.o.Name, err)
}

// ReceiveFrom implements drivers.Subqueues. If the answer is lost, Receive finds its messages.
func (q *queue) ReceiveFrom(ctx context.Context, want map[string]int) (map[string][]*drivers.Delivery, error) {
	q.intake.mu.Lock()
	defer q.intake.mu.Unlock()
	if q.closing.Load() {
		return nil, drivers.ErrClosed
	}
	got, err := q.claimFrom(ctx, want)
	if err != nil {
		if broken(err) {
			q.intake.unsure = time.Now().Add(2 * q.d.o.AnswerTimeout)
		}
		return nil, q.d.wrap("receive "+q.o.Name, err)
	}
	for _, ds := range got {
		slices.SortFunc(ds, func(a, b *drivers.Delivery) int {
			return cmp.Or(a.EnqueuedAt.Compare(b.EnqueuedAt), cmp.Compare(a.Token.(*token).entry, b.Token.(*token).entry))
		})
		q.holdings.hold(ds)
	}
	return got, nil
}

func (q *queue) claimFrom(ctx context.Context, want map[string]int) (map[string][]*drivers.Delivery, error) {
	if err := q.touch(ctx); err != nil {
		return nil, err
	}
	var names []string
	var counts []int32
	for name, n := range want {
		names = append(names, name)
		counts = append(counts, int32(min(n, batch)))
	}
	// Half a lease is enough here. With a whole one, a claim just before the next touch would find nothing, and the
	// caller would take the subqueue for empty.
	args := []any{q.worker, q.name, q.o.Lease.Microseconds() / 2, names, counts, int64(q.claimBytes() / max(1, len(want)))}
	got := map[string][]*drivers.Delivery{}
	begun := time.Now()
	return got, q.d.each(ctx, q.d.sql.claimFrom, args, func(rows pgx.Rows) error {
		var name string
		d, err := q.delivery(rows, begun, &name)
		got[name] = append(got[name], d)
		return err
	})
}
