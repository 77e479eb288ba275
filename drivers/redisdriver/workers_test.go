package redisdriver_test

import (
	"strconv"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

// leased is the queue that both processes of TestKilledWorker use.
var leased = drivers.QueueOptions{Lease: queuetest.ShortLease}

func TestWorkerProcess(t *testing.T) {
	queuetest.WorkerProcess(t, func(url string) drivers.Queue {
		return openQueue(t, open(t, nil, redisdriver.Options{URL: url, Worker: "doomed"}), leased)
	})
}

func TestKilledWorker(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	queuetest.KilledWorker(t, s.URL, worker(t, s, redisdriver.Options{}, leased))
}

// Neither the worker nor the server uses more and more memory.
func TestMemoryFlat(t *testing.T) {
	s := redistest.Start(t, "auto-aof-rewrite-min-size 256mb")
	c := client(t, s)
	serverMemory := func() int64 {
		info, err := c.Info(t.Context(), "memory").Result()
		if err != nil {
			t.Fatal(err)
		}
		_, used, _ := strings.Cut(info, "used_memory:")
		used, _, _ = strings.Cut(used, "\r\n")
		n, err := strconv.ParseInt(used, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	queuetest.MemoryFlat(t, worker(t, s, redisdriver.Options{}, drivers.QueueOptions{}), queuetest.SoakTotal(t, 20_000), serverMemory)
	if n, ok := raw(t, c, "dbsize").(int64); !ok || n > 10 {
		t.Errorf("%d keys are left", n)
	}
}
