package shipping_test

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/base/wasmsection"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

func benchHosts(b *testing.B, broker string, n int) []*sitetest.Site {
	all := make([]*sitetest.Site, n)
	for i := range all {
		all[i] = sitetest.New(b, broker+"[admin]\nlisten = 'none'\n[store]\nhandlers = true\nkey = 'file:key'\n[queues.q]\nbroker = 'b'\n")
		all[i].Write("key", "sixteen or more random characters")
		all[i].Start()
	}
	all[0].AwaitHosts(n)
	return all
}

// buildScript builds job.wasm. Each version has another length.
func buildScript(s *sitetest.Site, version int) {
	s.Write("job.js", fmt.Sprintf("export default (message) => ({ text: message.text, version: %q });", bytes.Repeat([]byte("v"), version)))
	s.Must("build", "job.js", "-o", "job.wasm")
}

func timeOf(f func()) float64 {
	began := time.Now()
	f()
	return time.Since(began).Seconds()
}

func median(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }

func BenchmarkShipping(b *testing.B) {
	for _, broker := range []string{"nats", "redis", "postgres"} {
		b.Run("three-hosts/"+broker, func(b *testing.B) { benchThreeHosts(b, broker) })
	}
	b.Run("room", benchRoom)
	b.Run("canary", benchCanary)
}

// benchThreeHosts times the whole commands, which end when all hosts serve the version.
func benchThreeHosts(b *testing.B, broker string) {
	s := benchHosts(b, sitetest.EveryBroker[broker].Start(b), 3)[0]
	buildScript(s, 0)
	s.Must("deploy", "job.wasm") // compiles the interpreter, if no test has done that
	var deploys, rollbacks []float64
	for b.Loop() {
		buildScript(s, len(deploys)+1)
		deploys = append(deploys, timeOf(func() { s.Must("deploy", "job.wasm") }))
		rollbacks = append(rollbacks, timeOf(func() { s.Must("rollback", "job") }))
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(median(deploys), "s-deploy")
	b.ReportMetric(slices.Max(deploys), "s-slowest-deploy")
	b.ReportMetric(median(rollbacks), "s-rollback")
	b.ReportMetric(slices.Max(rollbacks), "s-slowest-rollback")
}

// benchRoom deploys ten versions in each round, and compares all keys and values that deploys have left in the store.
func benchRoom(b *testing.B) {
	server := pgtest.Start(b)
	s := benchHosts(b, fmt.Sprintf("[brokers.b]\ndriver = 'postgres'\nurl = %q\n", server.URL), 1)[0]
	room := func() float64 {
		const in = " FROM guesthand.bucket_values WHERE bucket IN ('guesthand.modules', 'guesthand.handlers')"
		hosttest.Eventually(b, sitetest.Patience, "the old versions to be collected", func() bool {
			return server.Query("SELECT length(value)"+in+" AND key = 'loose'") == strconv.Itoa(len("[]"))
		})
		n, err := strconv.ParseFloat(server.Query("SELECT sum(length(key) + length(value))"+in), 64)
		if err != nil {
			b.Fatal(err)
		}
		return n
	}
	var one float64
	versions := 0
	for b.Loop() {
		for range 10 {
			versions++
			buildScript(s, versions)
			s.Must("deploy", "job.wasm")
			if versions == 1 {
				one = room()
			}
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(one/1024, "KiB-one")
	b.ReportMetric(room()/one, fmt.Sprintf("times-for-%d", versions))
}

// benchCanary drains a backlog without and with a canary, in turns. The handler does nothing, so the host's share is the largest.
func benchCanary(b *testing.B) {
	const backlog = 50_000
	s := benchHosts(b, sitetest.EveryBroker["nats"].Start(b)+"[results]\nkeep = 'off'\n", 1)[0]
	s.Write("job.wasm", string(hosttest.Noop(b)))
	s.Must("deploy", "job.wasm")
	drain := func() float64 {
		s.Must("pause", "q")
		for range backlog / 1000 {
			s.SendAll("q", slices.Repeat([]drivers.Message{{Job: "job"}}, 1000))
		}
		s.Must("resume", "q")
		first := s.Depth("q")
		return float64(first) / timeOf(func() {
			for s.Depth("q") > 0 { // Eventually asks too rarely for a measurement
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	var plain, ratios []float64
	for b.Loop() {
		plain = append(plain, drain())
		_, err := s.Client().Shipping().Deploy(b.Context(), shipping.Upload{Job: "job", Canary: &record.Rules{Percent: 10},
			Module: bytes.NewReader(wasmsection.Append(hosttest.Noop(b), "canary", nil))})
		if err != nil {
			b.Fatal(err)
		}
		awaitCanary(s, "job")
		ratios = append(ratios, drain()/plain[len(plain)-1])
		if got := versionsIn(s, "job").Canary.Succeeded; got < backlog/20 {
			b.Fatalf("the canary has had %d of %d messages, want about a tenth", got, backlog)
		}
		s.Must("rollback", "job")
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(median(plain), "messages/s-without")
	b.ReportMetric(median(ratios), "of-that-with-canary")
}
