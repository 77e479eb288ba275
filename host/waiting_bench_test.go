package host_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// wide is a queue for handlers that wait.
const wide = "[queues.q]\nbroker = \"b\"\nconcurrency = 1000\n"

// perTenant limits the runs of each tenant.
func perTenant(running int) string {
	return fmt.Sprintf("[handlers.puppet]\nlimits = [{ running = %d, key = \"header:Tenant\" }]\n", running)
}

// BenchmarkWaitingCustomers drains a backlog of runs that wait for 200 ms. It reports which share of the slots that
// the customers may use is used.
func BenchmarkWaitingCustomers(b *testing.B) {
	const rounds, length = 40, 200 * time.Millisecond
	for _, tt := range []struct {
		name, config   string
		tenants, slots int
	}{
		{"plain", "", 1, 1000},
		{"limit-50", perTenant(50), 1, 50},
		{"limit-200", perTenant(200), 1, 200},
		{"limit-800", perTenant(800), 1, 800},
		{"limit-10x50", perTenant(50), 10, 500},
		{"limit-150x5", perTenant(5), 150, 750},
		{"handler-200", "[handlers.puppet]\nconcurrency = 200\n", 1, 200},
		{"handler-350", "[handlers.puppet]\nconcurrency = 350\n", 1, 350},
		{"handler-800", "[handlers.puppet]\nconcurrency = 800\n", 1, 800},
		{"fair-1", fairByTenant, 1, 1000},
		{"fair-10", fairByTenant, 10, 1000},
		{"fair-5000", fairByTenant, 5000, 1000},
		{"fair-limit-200", fairByTenant + perTenant(200), 1, 200},
		{"fair-limit-800", fairByTenant + perTenant(800), 1, 800},
		{"fair-limit-10x50", fairByTenant + perTenant(50), 10, 500},
	} {
		b.Run(tt.name, func(b *testing.B) {
			r := newRig(b, wide+tt.config)
			r.install("puppet")
			n := rounds * tt.slots
			r.produce(n, tt.tenants, "puppet", fmt.Sprint("sleep ", length.Milliseconds()))
			h := r.start()
			hosttest.Eventually(b, patience, "the first run", func() bool { return runs(h) > 0 })
			began := time.Now()
			hosttest.Eventually(b, patience, "all runs", func() bool { return ended(h) >= n })
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(rounds*length)/float64(time.Since(began)), "used")
		})
	}
}

// ended returns how many runs have ended.
func ended(h *running) (n int) {
	for _, j := range h.Overview(h.t.Context()).Queues[0].Jobs {
		n += int(j.Runs)
	}
	return n
}
