package fleet_test

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// usageOf returns the sum of `guesthand usage` for a filter.
func usageOf(s *sitetest.Site, filter ...string) (sum meter.Sum) {
	s.T.Helper()
	for _, item := range sitetest.Lines[meter.Item](s.T, s.Must(append([]string{"usage", "--json", "--since", "1h"}, filter...)...)) {
		sum.Runs += item.Runs
		sum.CPUMS += item.CPUMS
		sum.OutsideMS += item.OutsideMS
	}
	return sum
}

func forTenant(tenant, job, payload string, n int) []drivers.Message {
	return slices.Repeat([]drivers.Message{{Job: job, Payload: []byte(payload), Headers: drivers.Header{"Tenant": {tenant}}}}, n)
}

// The test's own threads overload the machine, so that the host's threads are often descheduled in the middle of a run.
func TestUsageIsTheProcessorTimeOfTheProcess(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the test reads the host's processor time as Linux reports it")
	}
	s := sitetest.New(t, `[brokers.b]
driver = "embedded"
[queues.q]
broker = "b"
retry = { max_attempts = 1 }
[admin]
listen = "none"
[handlers.computes]
cpu = "250ms"
timeout = "5m"
`)
	s.Puppet("computes")
	s.Puppet("sleeps")
	host := s.Start()
	s.AwaitLoaded("computes")
	s.AwaitLoaded("sleeps")
	var calm atomic.Bool
	var overloading sync.WaitGroup
	defer overloading.Wait()
	defer calm.Store(true)
	for range runtime.GOMAXPROCS(0) {
		overloading.Go(func() {
			for !calm.Load() {
			}
		})
	}
	const computing = 12
	before := s.Metric("process_cpu_seconds_total")
	s.SendAll("q", append(forTenant("", "sleeps", "sleep 500", 4), forTenant("", "computes", "loop", computing)...))
	// The test reads the log, because answers cost the host processor time too.
	for ended := range computing {
		host.WaitForCount("dead-lettered", ended+1)
	}
	calm.Store(true)
	hosttest.Eventually(t, sitetest.Patience, "the ledger to have all runs", func() bool { return len(s.Runs()) == 4+computing })
	process := 1000 * (s.Metric("process_cpu_seconds_total") - before)

	computed := usageOf(s, "--job", "computes")
	t.Logf("usage: %.0f ms; process: %.0f ms", computed.CPUMS, process)
	if math.Abs(computed.CPUMS-process) > 0.15*process || computed.OutsideMS == 0 {
		t.Errorf("usage of a job that computes = %+v, want within 15 %% of the process's %.0f ms, with a start", computed, process)
	}
	if slept := usageOf(s, "--job", "sleeps"); slept.CPUMS > 50 {
		t.Errorf("usage of 2 s of sleep = %+v, want nearly no time", slept)
	}
	if got := 1000 * s.Metric(`guesthand_cpu_seconds_total{handler="computes",job="computes"}`); math.Abs(got-computed.CPUMS) > 1 {
		t.Errorf("the metric has %.3f ms, want %.3f as in usage", got, computed.CPUMS)
	}
	inRuns := computed.OutsideMS
	for _, r := range s.Runs("--job", "computes") {
		inRuns += 1000 * r.CPU.Seconds()
		if !strings.Contains(r.Error, "processor time of 250ms exceeded (cpu)") {
			t.Errorf("a loop has the error %q, want the limit cpu", r.Error)
		}
	}
	if math.Abs(inRuns-computed.CPUMS) > 1 {
		t.Errorf("runs and start have %.3f ms, want %.3f as in usage", inRuns, computed.CPUMS)
	}
}

// Each run of the job costs about 30 ms, which is the budget of ten periods. So one tenant's messages wait, however late in a period
// the test begins.
const budgetConfig = `[queues.q]
broker = "b"
concurrency = 2
retry = { max_attempts = 1 }
%s
[admin]
listen = "none"
[ledger]
driver = "none"
[handlers.report]
cpu = "30ms"
limits = [{ cpu = "3ms/h", key = "header:Tenant" }]
`

func TestUsageAndBudgetOfSeveralHosts(t *testing.T) {
	t.Parallel()
	for driver, queue := range map[string]string{"redis": `fair = "header:Tenant"`, "nats": "", "postgres": ""} {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			config := "customer = 'header:Tenant'\n" + sitetest.EveryBroker[driver].Start(t) + fmt.Sprintf(budgetConfig, queue)
			start := func() (*sitetest.Site, *sitetest.Process) {
				s := sitetest.New(t, config)
				s.Puppet("report")
				return s, s.Start()
			}
			awaitRuns := func(s *sitetest.Site, tenant string, n int64) {
				t.Helper()
				hosttest.Eventually(t, sitetest.Patience, "the runs of "+tenant, func() bool { return usageOf(s, "--customer", tenant).Runs == n })
			}
			gone, process := start()
			gone.SendAll("q", forTenant("acme", "report", "loop", 1))
			awaitRuns(gone, "acme", 1)
			process.Stop()

			s, _ := start()
			s.Restless("messages wait for their budget")
			s.SendAll("q", append(forTenant("acme", "report", "0", 5), forTenant("globex", "report", "0", 1)...))
			awaitRuns(s, "globex", 1)
			hosttest.Eventually(t, sitetest.Patience, "messages that wait for the budget", func() bool {
				return slices.ContainsFunc(s.Waiting(), func(w worker.Waiting) bool {
					return w.Why == worker.WhyBudget && w.Customer == "acme" && w.Failures == 0
				})
			})
			if got := usageOf(s, "--customer", "acme"); got.Runs != 1 || got.CPUMS < 30 {
				t.Errorf("usage of the tenant that is over its budget = %+v, want only the run of 30 ms on the host that is gone", got)
			}

			if driver != "redis" {
				return
			}
			_, frozen := start()
			s.AwaitHosts(2)
			frozen.Signal(syscall.SIGSTOP)
			hosttest.Eventually(t, sitetest.Patience, "the frozen host", frozen.Suspended)
			s.Says("usage", 1, "acme", fmt.Sprintf("-%d", frozen.Cmd.Process.Pid))
			frozen.Kill()
		})
	}
}

func TestMessagesRunInTheNextPeriodOfTheirBudget(t *testing.T) {
	t.Parallel()
	for name, queue := range map[string]string{"plain": "", "fair": `fair = "header:Tenant"`, "one handler": `handler = "report"`} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			config := strings.Replace(fmt.Sprintf(budgetConfig, queue), `"3ms/h", key = "header:Tenant"`, `"40ms/s"`, 1)
			s := sitetest.New(t, "[brokers.b]\ndriver = 'embedded'\n"+strings.Replace(config, `driver = "none"`, "", 1))
			s.Puppet("report")
			s.Start()
			const n = 8
			s.SendAll("q", forTenant("acme", "report", "loop", n))
			hosttest.Eventually(t, sitetest.Patience, "all runs", func() bool { return len(s.Runs()) == n })
			periods := map[int64]bool{}
			for _, r := range s.Runs() {
				periods[r.Started.Unix()] = true
			}
			if len(periods) < 3 {
				t.Errorf("%d runs of 30 ms have begun in %d different seconds, want at least 3 with a budget of 40ms/s", n, len(periods))
			}
		})
	}
}
