package queuetest

import (
	"os"
	"runtime"
	"strconv"
	"testing"

	"github.com/guesthand/guesthand/drivers"
)

// soak is the environment variable with the number of messages of a long run.
const soak = "GUESTHAND_SOAK"

// SoakTotal returns how many messages a test of memory sends: GUESTHAND_SOAK's value, and at least minimum.
func SoakTotal(t testing.TB, minimum int) int {
	t.Helper()
	v := os.Getenv(soak)
	if v == "" {
		return minimum
	}
	n, err := strconv.Atoi(v)
	if err != nil {
		t.Fatalf("%s=%q: want how many messages", soak, v)
	}
	return max(minimum, n)
}

// MemoryFlat sends and finishes messages. It fails if the memory use grows after the first fifth of them. others
// return the bytes that other processes use, such as the broker.
func MemoryFlat(t testing.TB, q drivers.Queue, total int, others ...func() int64) {
	t.Helper()
	const steps, size, slack = 10, 500, 4 << 10
	ms := make([]drivers.Message, size)
	for i := range ms {
		ms[i] = drivers.Message{Payload: make([]byte, 1<<10), Headers: drivers.Header{"X-A": {"a"}}}
	}
	held := append([]func() int64{heap}, others...)
	early, now := make([]int64, len(held)), make([]int64, len(held))
	for step := 1; step <= steps; step++ {
		for range total / steps / size {
			Send(t, q, ms...)
			ds := Take(t, q, size)
			SettleAll(t, q, drivers.Requeue, ds[:size/10]...)
			SettleAll(t, q, drivers.Ack, ds[size/10:]...)
			SettleAll(t, q, drivers.Ack, Take(t, q, size/10)...)
		}
		for i, bytes := range held {
			now[i] = bytes() >> 10
		}
		t.Logf("after %d messages: %d KiB", total/steps*step, now)
		if step <= 2 {
			copy(early, now)
		}
		for i := range now {
			if now[i] > early[i]+slack {
				t.Fatalf("it was %d KiB after the first fifth", early)
			}
		}
	}
	HasDepth(t, q, 0)
}

// heap returns the bytes on this process's heap.
func heap() int64 {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
