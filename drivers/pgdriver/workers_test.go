package pgdriver_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// leased are the options of TestKilledWorker's queue in both processes.
var leased = drivers.QueueOptions{Lease: queuetest.ShortLease}

func TestWorkerProcess(t *testing.T) {
	queuetest.WorkerProcess(t, func(url string) drivers.Queue {
		return openQueue(t, open(t, nil, pgdriver.Options{URL: url, Worker: "doomed"}), leased)
	})
}

func TestKilledWorker(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	queuetest.KilledWorker(t, s.URL, worker(t, s, pgdriver.Options{}, leased))
}

// TestMemoryFlat: neither the driver's memory nor the tables grow with the number of messages.
func TestMemoryFlat(t *testing.T) {
	total := queuetest.SoakTotal(t, 20_000)
	s := pgtest.Start(t, "autovacuum_naptime=1s")
	queuetest.MemoryFlat(t, worker(t, s, pgdriver.Options{}, drivers.QueueOptions{}), total)
	// The space of finished messages is used again, so the table is much smaller than all messages together.
	c := client(t, s.URL)
	table := value[int64](t, c, "SELECT pg_total_relation_size('guesthand.messages')")
	t.Logf("the table has %d KiB", table>>10)
	if through := int64(total) << 10; total >= 500_000 && table > through/4 {
		t.Errorf("%d bytes went through a table that now has %d", through, table)
	}
	if n := value[int](t, c, "SELECT count(*) FROM guesthand.messages"); n != 0 {
		t.Errorf("%d messages are left", n)
	}
}
