package embeddeddriver_test

import (
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// These tests measure the heap, so they must not run beside others. They fail if a new version of the server has other internals.

func heapMiB() int {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc >> 20)
}

func liveMiB() int {
	for range 3 { // a buffer passes through a cleanup and a pool
		runtime.GC()
	}
	return heapMiB()
}

func TestBlocksThatWereReadEarlyLeaveTheMemory(t *testing.T) {
	q := queuetest.Open(t, openBroker(t, t.TempDir()), drivers.QueueOptions{})
	before := liveMiB()
	payload := make([]byte, 256<<10)
	for range 512 {
		queuetest.Send(t, q, drivers.Message{Payload: payload})
		queuetest.Settle(t, q, drivers.Settlement{Delivery: queuetest.Take(t, q, 1)[0], Verdict: drivers.Requeue, Delay: time.Hour})
	}
	// The server frees the blocks by itself after ten seconds, so the test counts its tries instead of waiting.
	grown := 0
	for range 20 {
		if grown = liveMiB() - before; grown < 32 {
			return
		}
	}
	t.Errorf("a backlog of 128 MiB keeps %d MiB in memory", grown)
}

func TestRetriesStayWithinCacheBytes(t *testing.T) {
	t.Cleanup(embeddeddriver.ForgetCacheBytes)
	d, err := embeddeddriver.Open(t.Context(), embeddeddriver.Options{Dir: t.TempDir(), CacheBytes: 16 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer closeAll(t, d)
	q := queuetest.Open(t, d, drivers.QueueOptions{})
	const count = 512
	payload := make([]byte, 256<<10)
	for range count {
		queuetest.Send(t, q, drivers.Message{Payload: payload})
	}
	ds := queuetest.Take(t, q, count)
	for _, d := range ds {
		d.Payload = nil
	}
	rand.New(rand.NewPCG(1, 2)).Shuffle(count, func(i, j int) { ds[i], ds[j] = ds[j], ds[i] })
	before := liveMiB()
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // the garbage of the retries is small beside their blocks
	for i, d := range ds[:40] {
		queuetest.Settle(t, q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue})
		queuetest.SettleAll(t, q, drivers.Ack, queuetest.Take(t, q, 1)...)
		if grown := heapMiB() - before; grown > 64 {
			t.Fatalf("after %d retries, the heap has grown by %d MiB", i+1, grown)
		}
	}
}
