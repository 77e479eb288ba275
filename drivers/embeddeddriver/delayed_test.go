//go:build unix

package embeddeddriver_test

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// delay sends n messages and puts them back, each for its own time from minimum to spread more.
func delay(tb testing.TB, q drivers.Queue, n int, minimum, spread time.Duration) {
	tb.Helper()
	queuetest.Fill(tb, q, n)
	for n > 0 {
		ds, err := q.Receive(tb.Context(), min(n, 2000))
		if err != nil {
			tb.Fatal(err)
		}
		ss := make([]drivers.Settlement, len(ds))
		for i, d := range ds {
			ss[i] = drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Delay: minimum + rand.N(spread)}
		}
		queuetest.Settle(tb, q, ss...)
		n -= len(ds)
	}
}

// TestManyDelayed: the counts of many delayed messages are exact, and follow what happens to one more.
func TestManyDelayed(t *testing.T) {
	const many = 10_500
	q := queuetest.Open(t, openBroker(t, t.TempDir()), drivers.QueueOptions{})
	delay(t, q, many, time.Hour, 2*time.Minute)
	send(t, q, drivers.Message{Job: "job"})
	d := receive(t, q, 1)[0]
	queuetest.HasCounts(t, q, drivers.Counts{Depth: many + 1, Delayed: many, InFlight: 1})
	queuetest.Settle(t, q, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Delay: time.Hour})
	queuetest.HasCounts(t, q, drivers.Counts{Depth: many + 1, Delayed: many + 1})
	if _, err := q.(drivers.Finder).DropWaiting(t.Context(), d.ID); err != nil {
		t.Fatal(err)
	}
	queuetest.HasCounts(t, q, drivers.Counts{Depth: many, Delayed: many})
}

// BenchmarkDelayed measures the processor time that messages cost while they wait. Each second some of them are due,
// and all are counted.
func BenchmarkDelayed(b *testing.B) {
	for _, n := range []int{1000, 20_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			q := queuetest.Open(b, openBroker(b, b.TempDir()), drivers.QueueOptions{})
			delay(b, q, n, 5*time.Second, 2*time.Minute)
			queuetest.HasDepth(b, q, n)
			before := cpuTime(b)
			for b.Loop() {
				time.Sleep(time.Second)
				queuetest.HasDepth(b, q, n)
			}
			b.ReportMetric(float64((cpuTime(b)-before).Milliseconds())/b.Elapsed().Seconds(), "cpu-ms/s")
		})
	}
}

// BenchmarkCountDelayed measures how long it takes to count delayed messages. The counts must be right.
func BenchmarkCountDelayed(b *testing.B) {
	for _, n := range []int{1000, 20_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			q := queuetest.Open(b, openBroker(b, b.TempDir()), drivers.QueueOptions{})
			delay(b, q, n, time.Hour, time.Minute)
			for b.Loop() {
				queuetest.HasCounts(b, q, drivers.Counts{Depth: n, Delayed: n})
			}
		})
	}
}

// BenchmarkBehindDelayed measures how long a new message waits behind retries that are due together.
func BenchmarkBehindDelayed(b *testing.B) {
	const due = 10 * time.Second // longer than it takes to put all of them back
	for _, n := range []int{1000, 20_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			q := queuetest.Open(b, openBroker(b, b.TempDir()), drivers.QueueOptions{})
			var waited time.Duration
			for b.Loop() {
				delay(b, q, n, due, time.Millisecond)
				time.Sleep(due + time.Second)
				queuetest.Fill(b, q, 1)
				waited += untilNew(b, q, n+1)
			}
			b.ReportMetric(float64(waited.Microseconds())/float64(b.N*n), "us/retry")
		})
	}
}

// untilNew acknowledges n messages. It returns the time until one of them came that was not delivered before.
func untilNew(b *testing.B, q drivers.Queue, n int) (waited time.Duration) {
	for began := time.Now(); n > 0; {
		ds, err := q.Receive(b.Context(), min(n, 256))
		if err != nil {
			b.Fatal(err)
		}
		ss := make([]drivers.Settlement, len(ds))
		for i, d := range ds {
			ss[i] = drivers.Settlement{Delivery: d, Verdict: drivers.Ack}
			if !d.Redelivered {
				waited = time.Since(began)
			}
		}
		queuetest.Settle(b, q, ss...)
		n -= len(ds)
	}
	return waited
}

func cpuTime(tb testing.TB) time.Duration {
	tb.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		tb.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
