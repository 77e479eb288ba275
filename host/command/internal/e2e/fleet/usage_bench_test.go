package fleet_test

import (
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// bystanders is how many handlers BenchmarkOthersWait has beside the one that loops.
const bystanders = 20

// BenchmarkOthersWait reports the median time from send to result of other handlers: alone, beside a handler with 200
// messages that never return, and the ratio x-alone. One op sends each of the others five messages in both states.
func BenchmarkOthersWait(b *testing.B) {
	const fair = "fair = 'header:Tenant'"
	for _, tt := range []struct{ name, queue, handler, script string }{
		{"fair", fair, "timeout = '2s'", ""},
		{"fair-running", fair, "timeout = '2s'\nlimits = [{ running = 2 }]", ""},
		{"plain", "", "timeout = '2s'", ""},
		{"plain-running", "", "timeout = '2s'\nlimits = [{ running = 2 }]", ""},
		{"plain-cpu", "", "cpu = '20ms'", ""},
		{"allocates", fair, "timeout = '2s'", "export default () => { for (let a = []; ; a.push(new Array(999).fill(1))) if (a.length > 999) a = []; }"},
		{"start", "", "start_timeout = '10m'", "for (;;); export default () => {}"},
	} {
		b.Run(tt.name, func(b *testing.B) {
			s := sitetest.New(b, sitetest.EveryBroker["redis"].Start(b)+fmt.Sprintf(
				"[admin]\nlisten = 'none'\n[queues.q]\nbroker = 'b'\nretry = { max_attempts = 1 }\n%s\n[handlers.bad]\n%s\n", tt.queue, tt.handler))
			for i := range bystanders {
				s.Puppet(fmt.Sprint("good", i))
			}
			bad := hosttest.Puppet(b)
			if tt.script != "" {
				s.Write("bad.js", tt.script)
				s.Must("build", "bad.js", "--no-start", "-o", "bad.wasm")
				var err error
				if bad, err = os.ReadFile(s.Dir + "/bad.wasm"); err != nil {
					b.Fatal(err)
				}
			}
			s.Start()
			medianWait(s, 1)
			alone := medianWait(s, 5*b.N)
			s.Rename("bad.wasm", bad)
			if tt.name != "start" {
				s.AwaitLoaded("bad")
			}
			s.SendAll("q", forTenant("bad", "bad", "loop", 200))
			for before := s.Metric("process_cpu_seconds_total"); s.Metric("process_cpu_seconds_total") < before+1; {
				time.Sleep(100 * time.Millisecond)
			}
			beside := medianWait(s, 5*b.N)
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(1000*alone.Seconds(), "ms-alone")
			b.ReportMetric(1000*beside.Seconds(), "ms-beside")
			b.ReportMetric(float64(beside)/float64(alone), "x-alone")
		})
	}
}

// medianWait sends each bystander so many messages, one at a time.
func medianWait(s *sitetest.Site, each int) time.Duration {
	var waits []time.Duration
	for i := range each * bystanders {
		job := fmt.Sprint("good", i%bystanders)
		time.Sleep(10 * time.Millisecond)
		began := time.Now()
		sent, err := s.Client().Send(s.T.Context(), "q", forTenant(job, job, "0", 1))
		if err == nil {
			_, err = s.Client().End(s.T.Context(), "q", sent[0].ID)
		}
		if err != nil {
			s.T.Fatal(err)
		}
		waits = append(waits, time.Since(began))
	}
	slices.Sort(waits)
	return waits[len(waits)/2]
}

// BenchmarkMeteredDrain compares the processor time for a drained message with that of the last release, for a handler of the
// operator and for one of a plan. One op is a drain by each host, and the cheapest drains count.
func BenchmarkMeteredDrain(b *testing.B) {
	b.Run("own", func(b *testing.B) { compareDrains(b, "") })
	b.Run("plan", func(b *testing.B) { // with fewer places than slots, the last release drains only 20 messages a second
		compareDrains(b, "[store]\nhandlers = true\nkey = 'file:key'\n[plans.basic]\nconcurrency = 16\n")
	})
}

func compareDrains(b *testing.B, plan string) {
	released, current := os.Getenv("GUESTHAND_BENCH_RELEASED"), os.Getenv("GUESTHAND_BENCH_CURRENT")
	if released == "" || current == "" {
		b.Skip("GUESTHAND_BENCH_RELEASED and GUESTHAND_BENCH_CURRENT must name two programs that were built alike; use .make/bench meter")
	}
	const n = 50_000
	unwaited := drivers.Header{abi.HeaderResult: {"none"}} // the last release keeps no results
	config := sitetest.EveryBroker["redis"].Start(b) + "[admin]\nlisten = 'none'\n[queues.q]\nbroker = 'b'\n" + plan
	drain := func(program string) float64 {
		s := sitetest.New(b, config)
		s.Write("key", "the key of all hosts in this benchmark")
		s.Write("noop.wasm", string(hosttest.Noop(b)))
		if plan == "" {
			s.Put("noop.wasm", hosttest.Noop(b))
		}
		c := s.Command("run")
		c.Path = program
		p := s.StartWith(c)
		defer p.Stop()
		p.WaitFor("ready")
		if plan != "" {
			s.Must("deploy", "noop.wasm", "--plan", "basic")
		}
		s.Must("pause", "q")
		for range n / 1000 {
			s.SendAll("q", slices.Repeat([]drivers.Message{{Job: "noop", Payload: make([]byte, 1024), Headers: unwaited}}, 1000))
		}
		before := s.Metric("process_cpu_seconds_total")
		s.Must("resume", "q")
		for s.Depth("q") > 0 {
			time.Sleep(200 * time.Millisecond)
		}
		return 1e6 * (s.Metric("process_cpu_seconds_total") - before) / n
	}
	var ours, theirs []float64
	for b.Loop() {
		ours = append(ours, drain(current))
		theirs = append(theirs, drain(released))
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(slices.Min(ours), "cpu-us")
	b.ReportMetric(slices.Min(ours)/slices.Min(theirs), "x-released")
}
