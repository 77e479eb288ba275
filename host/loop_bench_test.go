package host_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// BenchmarkBesideALoop measures how an endless loop slows down another handler of the same queue. It reports the
// 99th percentile of the time from sending a message to its settlement.
func BenchmarkBesideALoop(b *testing.B) {
	for _, loops := range []int{0, 1} {
		name := map[int]string{0: "alone", 1: "beside-a-loop"}[loops]
		b.Run(name, func(b *testing.B) {
			r := newRig(b, quick+"[handlers.bad]\ntimeout = \"5m\"\n")
			r.install("bad")
			r.install("puppet")
			h := r.start()
			for range loops {
				h.send("bad", "loop")
			}
			took := make([]time.Duration, 0, b.N)
			for b.Loop() {
				before := h.Settled()
				began := time.Now()
				h.send("puppet", "0")
				for h.Settled() == before {
					time.Sleep(20 * time.Microsecond)
				}
				took = append(took, time.Since(began))
			}
			slices.Sort(took)
			b.ReportMetric(float64(took[len(took)*99/100].Microseconds()), "p99-us")
		})
	}
}

// BenchmarkRate measures what waiting messages cost each second while their handler's rate lets few of them run.
func BenchmarkRate(b *testing.B) {
	for _, n := range []int{1000, 20_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			r := newRig(b, quick+"[handlers.puppet]\nrate = \"5/s\"\n")
			r.install("puppet")
			h := r.start()
			h.sendMany(n, "puppet", "0")
			hosttest.Eventually(b, patience, "the messages to be put back", func() bool {
				qs, err := h.Queues(b.Context())
				return err == nil && qs[0].Delayed > n-300
			})
			before := hosttest.CPUTime()
			for b.Loop() {
				time.Sleep(time.Second)
			}
			b.ReportMetric(float64((hosttest.CPUTime()-before).Milliseconds())/b.Elapsed().Seconds(), "cpu-ms/s")
		})
	}
}
