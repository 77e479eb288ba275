package queuetest

import (
	"bytes"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

// Fill sends n messages of 1 KiB.
func Fill(t testing.TB, q drivers.Queue, n int) {
	t.Helper()
	ms := make([]drivers.Message, 500)
	for i := range ms {
		ms[i] = drivers.Message{Payload: bytes.Repeat([]byte("x"), 1<<10)}
	}
	for ; n > 0; n -= len(ms) {
		Send(t, q, ms[:min(n, len(ms))]...)
	}
}

// Drain receives n messages, at most that many at once, and acknowledges them in settlers goroutines. It returns how
// often it received.
func Drain(b *testing.B, q drivers.Queue, n, maximum, settlers int) (receives int) {
	b.Helper()
	batches := make(chan []*drivers.Delivery)
	var wg sync.WaitGroup
	for range settlers {
		wg.Go(func() {
			for ds := range batches {
				acknowledge(b, q, ds)
			}
		})
	}
	for n > 0 {
		ds, err := q.Receive(b.Context(), min(n, maximum))
		if err != nil {
			b.Error(err)
			break
		}
		n -= len(ds)
		receives++
		batches <- ds
	}
	close(batches)
	wg.Wait()
	return receives
}

// DrainBeside fills the queue with b.N messages and drains it as Drain does. Before that, plain does the same with
// the broker's own library. It reports the driver's rate as a fraction of plain's.
func DrainBeside(b *testing.B, q drivers.Queue, maximum, settlers int, plain func()) {
	b.Helper()
	rate := func(drain func()) float64 {
		Fill(b, q, b.N)
		b.ResetTimer()
		drain()
		return float64(b.N) / b.Elapsed().Seconds()
	}
	theirs := rate(plain)
	ours := rate(func() { Drain(b, q, b.N, maximum, settlers) })
	b.StopTimer()
	b.ReportMetric(ours, "msg/s")
	b.ReportMetric(theirs, "plain-msg/s")
	b.ReportMetric(ours/theirs, "ratio")
}

// Work drains a queue of n messages like the host: handlers, which do nothing here, take them one by one, and
// finished messages are acknowledged together. room is how many messages may wait for a handler, and how many for
// their settlement. It returns the time that this took.
func Work(b *testing.B, q drivers.Queue, n, handlers, room int) time.Duration {
	b.Helper()
	begun := time.Now()
	run, ended := make(chan *drivers.Delivery, room), make(chan *drivers.Delivery, room)
	var running, settling sync.WaitGroup
	for range handlers {
		running.Go(func() {
			for d := range run {
				ended <- d
			}
		})
	}
	for range 2 {
		settling.Go(func() { settleEnded(b, q, ended) })
	}
	for n > 0 {
		ds, err := q.Receive(b.Context(), 256)
		if err != nil {
			b.Fatal(err)
		}
		n -= len(ds)
		for _, d := range ds {
			run <- d
		}
	}
	close(run)
	running.Wait()
	close(ended)
	settling.Wait()
	return time.Since(begun)
}

func settleEnded(b *testing.B, q drivers.Queue, ended <-chan *drivers.Delivery) {
	for d := range ended {
		ds := []*drivers.Delivery{d}
		for more := true; more && len(ds) < 256; {
			select {
			case d, ok := <-ended:
				if more = ok; ok {
					ds = append(ds, d)
				}
			default:
				more = false
			}
		}
		acknowledge(b, q, ds)
	}
}

func acknowledge(b *testing.B, q drivers.Queue, ds []*drivers.Delivery) {
	ss := make([]drivers.Settlement, len(ds))
	for i, d := range ds {
		ss[i] = drivers.Settlement{Delivery: d, Verdict: drivers.Ack}
	}
	for _, err := range q.Settle(b.Context(), ss) {
		if err != nil {
			b.Error(err)
		}
	}
}
