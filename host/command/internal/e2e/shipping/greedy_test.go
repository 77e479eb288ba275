package shipping_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/features/quota"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

const platformConfig = `
drain = "300ms"
admin.listen = "none"
store.handlers = true
store.key = "file:store.key"
queues.q.broker = "b"
queues.q.fair = "header:Customer"
plans.basic.send = ["q"]
plans.basic.start_timeout = "5m"
%s
[brokers.b]
%s
`

// platform is two hosts for the handlers of customers. Each handler is testdata/customer/greedy.js.
type platform struct {
	*installation
	module    []byte
	quietRuns int // how many messages quiet has sent
}

func startPlatform(t *testing.T, store storeServer, settings string) *platform {
	p := &platform{installation: &installation{t: t, store: store}}
	for i := range 2 {
		m := &member{Site: sitetest.New(t, fmt.Sprintf(platformConfig, settings, store.settings(i)))}
		m.Write("store.key", "the key of all hosts in this test")
		if i == 0 && strings.Contains(settings, "history.url") {
			m.Must("migrate")
		}
		m.start()
		p.members = append(p.members, m)
	}
	m := p.members[0]
	m.Write("greedy.js", string(sitetest.Testdata(t, "customer/greedy.js")))
	m.Must("build", "greedy.js", "--no-start")
	p.module = checktest.Must(os.ReadFile(filepath.Join(m.Dir, "greedy.wasm")))(t)
	return p
}

// uploadOf describes a version. The customer is the part of the job's name before a hyphen. Its plan is basic, unless its name
// begins with free.
func uploadOf(job string, module []byte, sidecar string) shipping.Upload {
	customer, _, _ := strings.Cut(job, "-")
	u := shipping.Upload{Job: job, Module: bytes.NewReader(module), Sidecar: []byte(sidecar), Plan: "basic", Customer: customer}
	if strings.HasPrefix(customer, "free") {
		u.Plan = "free"
	}
	return u
}

// try deploys a module.
func (p *platform) try(job string, module []byte, sidecar string) error {
	_, err := p.members[0].Client().Shipping().Deploy(p.t.Context(), uploadOf(job, module, sidecar))
	return err
}

// ship deploys the usual module as some jobs, and waits until both hosts serve them.
func (p *platform) ship(sidecar string, jobs ...string) {
	p.t.Helper()
	for _, job := range jobs {
		checktest.OK(p.t, "deploying "+job, p.try(job, p.module, sidecar))
	}
	for _, job := range jobs {
		hosttest.Eventually(p.t, 10*sitetest.Patience, "both hosts to serve "+job, func() bool {
			hosts := checktest.Must(p.members[0].Client().Shipping().Versions(p.t.Context(), job))(p.t).Hosts
			return len(hosts) == 2 && hosts[0].State == shipping.Ready && hosts[1].State == shipping.Ready
		})
	}
}

// send sends one message through a host.
func (p *platform) send(through int, m drivers.Message) (host.Ref, error) {
	customer, _, _ := strings.Cut(m.Job, "-")
	m.Headers = drivers.Header{"Customer": {customer}}
	sent, err := p.members[through%2].Client().Send(p.t.Context(), "q", []drivers.Message{m})
	if err != nil {
		return host.Ref{}, err
	}
	return host.Ref{Queue: "q", Job: m.Job, ID: sent[0].ID, Ticket: sent[0].Ticket}, sent[0].Err
}

func (p *platform) runs(f ledger.Filter) []ledger.Row {
	return checktest.Must(p.members[0].Client().AllRuns(p.t.Context(), f))(p.t).Items
}

func TestLimitsOfAWholeCustomer(t *testing.T) {
	t.Parallel()
	p := startPlatform(t, everyStore["redis"](t), `plans.basic.customer = { limits = [{ running = 1 }], waiting = "256KiB" }`)
	p.ship("", "eve-a", "eve-b", "acme-a")
	send := func(through int, job, payload string) host.Ref {
		return checktest.Must(p.send(through, drivers.Message{Job: job, Payload: []byte(payload)}))(t)
	}
	for i := range 6 {
		send(i, []string{"eve-a", "eve-b"}[i/3], "work 100")
	}
	var runs []ledger.Row
	hosttest.Eventually(t, sitetest.Patience, "the runs", func() bool { runs = p.runs(ledger.Filter{Customer: "eve"}); return len(runs) == 6 })
	slices.SortFunc(runs, func(a, b ledger.Row) int { return a.Started.Compare(b.Started) })
	for i, run := range runs[1:] {
		if gap := run.Started.Sub(runs[i].Started); gap < 95*time.Millisecond {
			t.Errorf("%s has begun %s after %s, which was still running", run.Job, gap, runs[i].Job)
		}
	}

	send(0, "eve-a", "fan 10 later 200000")
	hosttest.Eventually(t, sitetest.Patience, "a run that must wait", func() bool {
		return slices.ContainsFunc(p.runs(ledger.Filter{Customer: "eve"}), func(r ledger.Row) bool { return strings.Contains(r.Error, "bytes waiting") })
	})
	for i := range 2 {
		hosttest.Eventually(t, sitetest.Patience, "a refusal", func() bool {
			_, err := p.send(i, drivers.Message{Job: "eve-b"})
			return errors.Is(err, quota.ErrFull)
		})
	}
	m := p.members[1]
	m.Restless("delayed messages stay")
	m.Says("send q eve-a", sitetest.ExitNotFine, "raise waiting under [plans.basic.customer]")
	m.Says("status --customer eve", sitetest.ExitNotFine, "the customer eve has over 256KiB")
	m.Must("send", "q", "acme-a", "--payload", "later 200000", "--wait")

	for _, m := range p.members {
		m.Write("config.toml", fmt.Sprintf(platformConfig, "", p.store.settings(0)))
		m.Must("reload")
	}
	hosttest.Eventually(t, sitetest.Patience, "all messages of the runs that have waited", func() bool {
		q := m.Queue("q")
		return q.Depth == 11 && len(p.runs(ledger.Filter{Job: "eve-a", Outcome: "success"})) == 3+1+10
	})
	checktest.Equal(t, "the dead letters", len(m.Dead("q")), 0)
}

func TestOneCustomerCannotFillTheRoomForModules(t *testing.T) {
	t.Parallel()
	p := startPlatform(t, everyStore["redis"](t), `store.handlers_max = "16MiB"`)
	padded := func() []byte { return withRandomSection(bytes.Clone(hosttest.Puppet(t)), 3<<20) }
	for _, job := range []string{"eve-a", "eve-b"} {
		checktest.OK(t, "deploying "+job, p.try(job, padded(), ""))
	}
	if err := p.try("eve-c", padded(), ""); !errors.Is(err, drivers.ErrQuota) || !strings.Contains(err.Error(), "modules of the customer eve") {
		t.Errorf("a third large module: %v", err)
	}
	checktest.OK(t, "deploying for another customer", p.try("acme-a", padded(), ""))
}

func TestLargeHandlersOfOneCustomerAreUnloaded(t *testing.T) {
	t.Parallel()
	p := startPlatform(t, everyStore["redis"](t), `memory = "400MiB"`)
	var jobs []string
	for i := range 9 {
		jobs = append(jobs, fmt.Sprint("eve-", i))
	}
	p.ship("config.table = '45000000'", jobs...)
	for _, job := range jobs {
		p.members[0].Must("send", "q", job, "--payload", "work 0", "--wait")
	}
	for _, m := range p.members {
		hosttest.Eventually(t, sitetest.Patience, "an idle handler", func() bool {
			return slices.ContainsFunc(jobs, func(job string) bool { return m.Handler(job).Idle })
		})
	}
}
