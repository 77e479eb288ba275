package engine_test

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// slowServer answers only when the run has ended.
type slowServer struct{}

func (slowServer) Do(ctx context.Context, _ egress.Request) (*egress.Response, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// slowBucket answers only when the run has ended.
type slowBucket struct{ drivers.Bucket }

func (slowBucket) Get(ctx context.Context, _ []byte) ([]byte, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// chase makes a handler with a loop of a thousand loads. Each load reads the address of the next one. The
// addresses are spread over 32 MiB, so hardly any load finds its data in a cache.
func chase() []byte {
	const slot, at, slots = 0, 1, 1 << 19 // two locals, and the number of places of 64 bytes
	place := func(code ...byte) []byte { return append(code, opI32Const, 6, opI32Shl) }
	next := slices.Concat([]byte{opLocalGet, slot, opI32Const}, sleb(1103515245), []byte{opI32Mul, opI32Const}, sleb(12345),
		[]byte{opI32Add, opI32Const}, sleb(slots-1), []byte{opI32And})
	code := slices.Concat([]byte{opLoop, typeVoid}, place(opLocalGet, slot), place(next...), []byte{opI32Store, 2, 0},
		[]byte{opLocalGet, slot, opI32Const, 1, opI32Add, opLocalSet, slot, opLocalGet, slot, opI32Const}, sleb(slots),
		[]byte{opI32LtU, opBrIf, 0, opEnd, opLoop, typeVoid, opLocalGet, at}, many(1000, opI32Load, 2, 0),
		[]byte{opLocalSet, at, opBr, 0, opEnd, opI64Const, 0})
	return assemble(section(1, signature(nil, []byte{typeI64})), section(3, []byte{0}), section(5, append([]byte{0}, leb(512)...)),
		section(7, exported("memory", 2, 0), exported("handle", 0, 0)), section(10, function([][]byte{locals(2, typeI32)}, code)))
}

// BenchmarkDeadlineOver measures how long after their deadline of 20 ms endless runs end: the median, the 99th
// percentile and the worst of 200.
func BenchmarkDeadlineOver(b *testing.B) {
	const timeout = 20 * time.Millisecond
	e := newEngine(b, engine.Options{})
	cfg := engine.Config{Job: "hazard", Timeout: timeout, Instances: engine.Reuse, HTTP: slowServer{}}
	hazard := started(b, e, wat(b, "hazard"), cfg)
	conform := load(b, e, guestNamed(b, "c").module(b), cfg)
	for _, tt := range []struct {
		name, payload string
		m             func(testing.TB) *engine.Module
	}{
		{"loop", "l", nil}, {"recursion", "f", nil}, {"loop-free chain", "c", nil}, {"memory.fill", "m", nil},
		{"sleep", "s", nil},
		{"loads", "", func(tb testing.TB) *engine.Module {
			cfg.Timeout = 100 * time.Millisecond // preparing the memory takes a part of it
			return started(tb, e, chase(), cfg)
		}},
		{"http", "http\nhttps://example.com/", func(testing.TB) *engine.Module { return conform }},
		{"kv", "kv", func(testing.TB) *engine.Module { return conform }},
		{"go for {}", "loop", func(tb testing.TB) *engine.Module {
			cfg.Timeout = 100 * time.Millisecond // on a busy machine a Go guest takes long to start
			return started(tb, e, goGuest(tb, "native"), cfg)
		}},
	} {
		b.Run(tt.name, func(b *testing.B) {
			m := hazard
			if tt.m != nil {
				m = tt.m(b)
			}
			limit := engine.Timeout(m)
			over := make([]time.Duration, 200)
			for b.Loop() {
				for i := range over {
					c := engine.Call{Input: engine.Input{Payload: []byte(tt.payload), Bucket: slowBucket{}}}
					began := time.Now()
					if r := m.Run(&c); r.End.Cause != abi.Timeout {
						b.Fatalf("%+v", r.End)
					}
					over[i] = time.Since(began) - limit
				}
			}
			slices.Sort(over)
			ms := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
			b.ReportMetric(ms(over[100]), "p50-ms")
			b.ReportMetric(ms(over[197]), "p99-ms")
			b.ReportMetric(ms(over[199]), "worst-ms")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// BenchmarkTicker measures a ticker of 1 ms during a second in which guests compute on every core and garbage
// is collected. It reports the longest gap and the number of ticks.
func BenchmarkTicker(b *testing.B) {
	e := newEngine(b, engine.Options{})
	m := started(b, e, wat(b, "hazard"), engine.Config{Timeout: time.Second})
	for _, payload := range []string{"l", "f", "m"} {
		b.Run(map[string]string{"l": "loop", "f": "recursion", "m": "memory.fill"}[payload], func(b *testing.B) {
			var worst time.Duration
			ticks := 0
			for b.Loop() {
				var computing atomic.Int32
				var wg sync.WaitGroup
				for range 2 * runtime.GOMAXPROCS(0) {
					computing.Add(1)
					wg.Go(func() { run(m, payload); computing.Add(-1) })
				}
				ticker := time.NewTicker(time.Millisecond)
				last := time.Now()
				for computing.Load() > 0 {
					<-ticker.C
					now := time.Now()
					worst, last = max(worst, now.Sub(last)), now
					if ticks++; ticks%100 == 0 {
						runtime.GC()
					}
				}
				ticker.Stop()
				wg.Wait()
			}
			b.ReportMetric(float64(worst.Microseconds())/1000, "worst-gap-ms")
			b.ReportMetric(float64(ticks)/float64(b.N), "ticks")
			b.ReportMetric(0, "ns/op")
		})
	}
}
