package pgdriver_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// These statements do to the table of messages what a backup and its restore do.
const (
	backUp  = "CREATE TABLE backup AS SELECT * FROM guesthand.messages"
	restore = `TRUNCATE guesthand.messages; INSERT INTO guesthand.messages SELECT * FROM backup;
SELECT setval(pg_get_serial_sequence('guesthand.messages', 'entry'), coalesce(max(entry), 0) + 1, false) FROM backup`
)

// After a restore, new messages get the numbers of messages that still run. The ends of those must not settle the new ones.
func TestLateSettlementsSpareNewMessages(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	q := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{Lease: time.Hour})
	s.Exec(backUp)
	queuetest.SendIDs(t, q, "old 1", "old 2", "old 3")
	old := receive(t, q, 3)
	s.Exec(restore)
	queuetest.SendIDs(t, q, "new 1", "new 2", "new 3")
	fresh := receive(t, q, 3)
	for i, v := range []drivers.Verdict{drivers.Ack, drivers.Requeue, drivers.Reject} {
		err := queuetest.SettleResults(t, q, drivers.Settlement{Delivery: old[i], Verdict: v})[0]
		if !errors.Is(err, drivers.ErrLeaseLost) {
			t.Errorf("%s of %s: %v, want ErrLeaseLost", v, old[i].ID, err)
		}
	}
	hasCounts(t, q, drivers.Counts{Depth: 3, InFlight: 3})
	settle(t, q, drivers.Ack, fresh...)
}

// In the backup, a message belongs to a worker that is still alive, and that has long forgotten the message.
func TestRestoredMessageInFlightComesAgain(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	q := worker(t, s, pgdriver.Options{}, drivers.QueueOptions{Lease: time.Hour})
	queuetest.SendIDs(t, q, "finished", "running")
	ds := receive(t, q, 2)
	s.Exec(backUp)
	settle(t, q, drivers.Ack, ds[0])
	s.Exec(restore)
	settle(t, q, drivers.Ack, ds[1], receive(t, q, 1)[0])
	hasCounts(t, q, drivers.Counts{})
}

func TestEmptyDatabaseGetsItsSchema(t *testing.T) {
	t.Parallel()
	s, log := pgtest.Shared(t), &queuetest.Log{}
	d := open(t, s, pgdriver.Options{MaintainEvery: 50 * time.Millisecond, Logger: log.Logger()})
	t.Cleanup(func() { closeAll(t, d) })
	q := openQueue(t, d, drivers.QueueOptions{})
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b", MaxKeys: 1})
	if err == nil {
		err = errors.Join(b.Put(t.Context(), []byte("old"), nil, 0), q.(drivers.Describer).Describe(t.Context(), map[string]string{"": "low"}))
	}
	if err != nil {
		t.Fatal(err)
	}
	c := client(t, s.URL)
	eventually(t, "the schema is dropped", func() bool { // that can deadlock with the maintenance
		_, err := c.Exec(t.Context(), "DROP SCHEMA guesthand CASCADE")
		return err == nil
	})
	queuetest.Until(t, func() error { return b.Put(t.Context(), []byte("new"), nil, 0) })
	queuetest.SendIDs(t, q, "new")
	settle(t, q, drivers.Ack, receive(t, q, 1)...)
	eventually(t, "the queue has its row", func() bool { return s.Query("SELECT queue, priorities FROM guesthand.queues") == `q|{"": "low"}` })
	if !strings.Contains(log.String(), "the schema is gone") {
		t.Errorf("the log does not say that the schema was gone:\n%s", log)
	}
}

func TestClearLeavesNoRow(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	d := open(t, s, pgdriver.Options{})
	t.Cleanup(func() { closeAll(t, d) })
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"})
	if err == nil {
		err = errors.Join(b.Put(t.Context(), []byte("k"), nil, 0), b.(drivers.Clearer).Clear(t.Context()))
	}
	if rows := s.Query("SELECT bucket FROM guesthand.buckets UNION ALL SELECT bucket FROM guesthand.bucket_values"); err != nil || rows != "" {
		t.Errorf("Clear() = %v, and leaves the rows %q", err, rows)
	}
}
