package engine_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// BenchmarkFresh compares the ways to give a message the memory of a newly started instance. For each language it
// reports the best of several rounds, in microseconds per run:
//
//	restored-us  the written pages and the globals are restored
//	mapped-us    a new instance is made from the memory image
//	started-us   the module is instantiated and started
//	reused-us    nothing is done: messages share the memory
//	x-started    the ratio of started-us to restored-us
func BenchmarkFresh(b *testing.B) {
	if !images() {
		b.Skip("no memory images here")
	}
	cases := []struct {
		name    string
		wasm    func(testing.TB) []byte
		payload string
	}{
		{"noop", func(tb testing.TB) []byte { return wat(tb, "noop") }, string(make([]byte, 1024))},
		{"c", guestNamed(b, "c").module, string(summed)},
		{"rust", guestNamed(b, "rust").module, string(summed)},
		{"rust-nostd", guestNamed(b, "rust-nostd").module, string(summed)},
		{"assemblyscript", guestNamed(b, "assemblyscript").module, string(summed)},
		{"zig", guestNamed(b, "zig").module, string(summed)},
		{"javascript", guestNamed(b, "javascript").module, string(summed)},
		{"go", guestNamed(b, "go/native").module, string(summed)},
		{"c-command", guestNamed(b, "c-command").module, string(summed)},
		{"rust-command", guestNamed(b, "rust-command").module, string(summed)},
		{"go-command", guestNamed(b, "go/command").module, string(summed)},
	}
	for _, tt := range cases {
		b.Run(tt.name, func(b *testing.B) {
			e := newEngine(b, engine.Options{})
			wasm := tt.wasm(b)
			best := map[string]time.Duration{}
			ways := []string{"restored", "mapped", "started", "reused"}
			calls := map[string]func(){}
			for _, way := range ways {
				cfg := engine.Config{Job: "conform", Instances: engine.Fresh}
				switch way {
				case "mapped":
					cfg.Recycle = 1 // each instance serves one message
				case "reused":
					cfg.Instances = engine.Reuse
				}
				m := load(b, e, wasm, cfg)
				if way != "started" {
					if err := m.Start(b.Context()); err != nil {
						b.Fatal(err)
					}
				}
				var c engine.Call
				calls[way] = func() {
					c.Reset(engine.Input{Payload: []byte(tt.payload)})
					if r := m.Run(&c); r.End.Cause != abi.Returned {
						b.Fatal(r.End)
					}
				}
				best[way] = time.Hour
			}
			for b.Loop() {
				for range 20 { // they take turns, so that a busy moment affects all of them
					for _, way := range ways {
						best[way] = min(best[way], bestOf3(calls[way]))
					}
				}
			}
			for _, way := range ways {
				b.ReportMetric(float64(best[way].Nanoseconds())/1000, way+"-us")
			}
			b.ReportMetric(float64(best["started"])/float64(best["restored"]), "x-started")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// bestOf3 returns the shortest time of a call in three short rounds.
func bestOf3(call func()) time.Duration {
	best := time.Hour
	for range 3 {
		start, n := time.Now(), 0
		for ; n == 0 || time.Since(start) < time.Millisecond; n++ {
			call()
		}
		best = min(best, time.Since(start)/time.Duration(n))
	}
	return best
}
