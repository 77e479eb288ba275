package fleet_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// orders returns messages for a job, each with 1 KiB of JSON of which about a third is random.
func orders(job string, n int) []drivers.Message {
	all := make([]drivers.Message, n)
	for i := range all {
		p := fmt.Appendf(nil, `{"order":%d,"session":"%016x%016x","items":[`, rand.IntN(1e8), rand.Uint64(), rand.Uint64())
		for len(p) < 1024 {
			p = fmt.Appendf(p, `{"sku":"%012x","name":"Article %d","quantity":%d,"price":%d},`, rand.Uint64()>>16, rand.IntN(1e4), rand.IntN(9), rand.IntN(1e5))
		}
		all[i] = drivers.Message{Job: job, Payload: p[:1024], Headers: drivers.Header{abi.HeaderResult: {"none"}}}
	}
	return all
}

// BenchmarkKeptDrain drains messages of 1 KiB with a handler that only logs 1 KiB. x-rate is the rate of a host that keeps both,
// as a share of the rate of a host that keeps neither. One op is a drain by each host, and the fastest drains count. It fails if the
// ledger drops runs, or stays above its max.
func BenchmarkKeptDrain(b *testing.B) {
	const n, ledgerMax = 60_000, 16 << 20
	talker, err := os.ReadFile(filepath.Join(hosttest.Root(), "host", "internal", "sandbox", "engine", "testdata", "talker.wasm"))
	if err != nil {
		b.Fatal(err)
	}
	drain := func(b *testing.B, broker, keeps string) (perSecond float64) {
		s := sitetest.New(b, fmt.Sprintf("%s[admin]\nlisten = 'none'\n[queues.q]\nbroker = 'b'\n[ledger]\nmax = %d\n%s", broker, ledgerMax, keeps))
		s.Put("talker.wasm", talker)
		defer s.Start().Stop()
		s.Must("pause", "q")
		for range n / 1000 {
			s.SendAll("q", orders("talker", 1000))
		}
		s.Must("resume", "q")
		began := time.Now()
		left := s.Depth("q")
		for s.Depth("q") > 0 {
			time.Sleep(20 * time.Millisecond)
		}
		perSecond = float64(left) / time.Since(began).Seconds()
		if dropped := s.Metric("guesthand_ledger_dropped_total"); dropped > 0 {
			b.Errorf("the ledger has dropped %v runs", dropped)
		}
		hosttest.Eventually(b, sitetest.Patience, "the ledger to be within its max", func() bool {
			file, err := os.Stat(filepath.Join(s.Dir, "data", "ledger.db"))
			return err == nil && file.Size() <= ledgerMax*5/4 // the file shrinks only at the next checkpoint
		})
		return perSecond
	}
	for _, name := range []string{"embedded", "redis"} {
		b.Run(name, func(b *testing.B) {
			broker := sitetest.EveryBroker[name].Start(b)
			var with, without []float64
			for b.Loop() {
				with = append(with, drain(b, broker, "payloads = '4KiB'\n"))
				without = append(without, drain(b, broker, "logs = 'off'\n"))
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(slices.Max(with), "msgs/s")
			b.ReportMetric(slices.Max(with)/slices.Max(without), "x-rate")
		})
	}
}

// BenchmarkFullDrain sends and drains messages with results, of which one in twenty becomes a dead letter. x-rate is the rate of a host
// whose results, ledger and dead letters are full, as a share of the rate of a host with room. One op is a drain by each host, and
// the fastest drains count.
func BenchmarkFullDrain(b *testing.B) {
	const n = 20_000
	drain := func(s *sitetest.Site) (perSecond float64) {
		began := time.Now()
		for range n / 1000 {
			ms := orders("noop", 1000)
			for i := range ms {
				ms[i].Headers = nil
				if i%20 == 0 {
					ms[i] = drivers.Message{Job: "effects", Payload: []byte(hosttest.Op('r', "", int64(abi.CodePermanent), ""))}
				}
			}
			s.SendAll("q", ms)
		}
		for s.Depth("q") > 0 {
			time.Sleep(20 * time.Millisecond)
		}
		return n / time.Since(began).Seconds()
	}
	for _, name := range []string{"embedded", "nats", "redis", "postgres"} {
		b.Run(name, func(b *testing.B) {
			start := func(letters int, room string) *sitetest.Site {
				s := sitetest.New(b, fmt.Sprintf("%s[admin]\nlisten = 'none'\n[queues.q]\nbroker = 'b'\ndead = { max = %d }\n"+
					"[results]\nmax = %[3]q\n[ledger]\npayloads = '4KiB'\nmax = %[3]q\n", sitetest.EveryBroker[name].Start(b), letters, room))
				s.Put("noop.wasm", hosttest.Noop(b))
				s.Effects("effects")
				s.Start()
				drain(s)
				return s
			}
			full, roomy := start(500, "4MiB"), start(100_000, "1GiB")
			var with, without []float64
			for b.Loop() {
				with = append(with, drain(full))
				without = append(without, drain(roomy))
			}
			full.Says("status", sitetest.ExitNotFine, "the store of results", "the store of ledger", "the store of dead letters")
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(slices.Max(with), "msgs/s")
			b.ReportMetric(slices.Max(with)/slices.Max(without), "x-rate")
		})
	}
}
