package pgdriver_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// However many handlers wait to write, the host can renew and settle their messages.
func TestWritersLeaveAConnection(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	d := open(t, s, pgdriver.Options{AnswerTimeout: time.Hour})
	t.Cleanup(func() { closeAll(t, d) })
	q := openQueue(t, d, drivers.QueueOptions{Lease: time.Hour})
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"})
	if err != nil {
		t.Fatal(err)
	}
	send(t, q, drivers.Message{ID: "m"})
	ds := receive(t, q, 1)
	tx, err := client(t, s.URL).Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	sql(t, tx, "INSERT INTO guesthand.buckets (bucket) VALUES ('b')") // writers wait for the end of the transaction
	var writers sync.WaitGroup
	for i := range 200 {
		writers.Go(func() {
			if err := b.Put(t.Context(), fmt.Append(nil, i), nil, 0); err != nil {
				t.Error(err)
			}
		})
	}
	watcher := client(t, s.URL)
	eventually(t, "writers to wait for the lock", func() bool {
		return value[int](t, watcher, `SELECT count(*) FROM pg_stat_activity
WHERE datname = current_database() AND wait_event_type = 'Lock'`) >= 3
	})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := q.Renew(ctx, ds)[0]; err != nil {
		t.Error(err)
	}
	if err := q.Settle(ctx, []drivers.Settlement{{Delivery: ds[0], Verdict: drivers.Ack}})[0]; err != nil {
		t.Error(err)
	}
	if err := tx.Rollback(t.Context()); err != nil {
		t.Error(err)
	}
	writers.Wait()
}

// A host may have an old and a new delivery of the same message in one batch. Only the new one has the lease.
func TestTwoDeliveriesInOneBatch(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	q := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{Lease: time.Hour})
	for _, verdict := range []drivers.Verdict{drivers.Ack, drivers.Reject, drivers.Requeue} {
		send(t, q, drivers.Message{ID: "m"})
		old := receive(t, q, 1)[0]
		sql(t, client(t, s.URL), "UPDATE guesthand.messages SET worker = NULL")
		current := receive(t, q, 1)[0]
		renewed := q.Renew(t.Context(), []*drivers.Delivery{old, current})
		settled := q.Settle(t.Context(), []drivers.Settlement{{Delivery: old, Verdict: verdict}, {Delivery: current, Verdict: verdict}})
		for what, errs := range map[string][]error{"renew": renewed, verdict.String(): settled} {
			if !errors.Is(errs[0], drivers.ErrLeaseLost) || errs[1] != nil {
				t.Errorf("%s: %v, want that only the old delivery has lost its lease", what, errs)
			}
		}
	}
	if n := value[int](t, client(t, s.URL), "SELECT count(*) FROM guesthand.dead_letters"); n != 1 {
		t.Errorf("the rejected message was stored %d times", n)
	}
}
