package shipping_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// The rooms are small, so that the greedy customers fill them within a minute.
const smallRooms = `
memory = "1GiB"
loaded = 520
queues.q.dead.max = 1000
results.max = "16MiB"
ledger.max = "16MiB"
store.handlers_max = "32MiB"
plans.basic.cpu = "1s"
plans.basic.limits = [{ running = 2 }]
plans.basic.customer.waiting = "16MiB"
plans.pro = { cpu = "2s", customer.limits = [{ cpu = "1h/h" }] }
`

const (
	quietCustomers = 500
	quietRate      = 12 // messages a second, over all quiet customers
)

// greed is what one greedy customer does again and again to fill a room.
type greed struct {
	customer string
	handlers int
	sidecar  string
	every    time.Duration
	payload  string                         // of a message for each handler
	deploy   func(p *platform, n int) error // beside the messages
}

var greeds = []greed{
	{customer: "slots", handlers: 10, every: time.Second, payload: "work 9000"},
	{customer: "broker", handlers: 1, every: 2 * time.Second, payload: "fan 20 later 900000"},
	{customer: "dead", handlers: 1, every: time.Second, payload: "fan 50 fail"},
	{customer: "heavy", handlers: 1, every: time.Second, payload: "fan 8 heavy 900000"},
	{customer: "results", handlers: 1, every: 500 * time.Millisecond, payload: "result 900000"},
	{customer: "ledger", handlers: 1, every: time.Second, payload: "fan 50 log 4"},
	{customer: "loaded", handlers: 30, sidecar: "config.table = '40000000'", every: 10 * time.Second, payload: "work 10"},
	{customer: "modules", every: 2 * time.Second, deploy: func(p *platform, n int) error {
		return p.try(fmt.Sprint("modules-", n), withRandomSection(bytes.Clone(hosttest.Puppet(p.t)), 3<<20), "")
	}},
	{customer: "limits", every: 2 * time.Second, deploy: func(p *platform, n int) error {
		return p.try(fmt.Sprint("limits-", n), p.module, `limits = [{ rate = "1/d", key = "json:/id" }]`)
	}},
	{customer: "plans", handlers: 3, every: 2 * time.Second, payload: "work 10", deploy: func(p *platform, n int) error {
		var moved struct{ Notes []string }
		err := p.members[n%2].Client().Customers().Customer(p.t.Context(), http.MethodPut, "plans", "/plans/"+[]string{"basic", "pro"}[n%2], &moved)
		if err != nil || moved.Notes != nil {
			p.t.Errorf("a change of plan has the notes %q: %v", moved.Notes, err)
		}
		return err
	}},
	{customer: "compiler", every: 250 * time.Millisecond, deploy: func(p *platform, n int) error {
		return p.try(fmt.Sprint("compiler-", n%8), numbered(p.t, succeeds, n%10000), "")
	}},
}

// deploys numbers the modules, so that no host has compiled one before.
var deploys atomic.Int64

func (g greed) jobs() (all []string) {
	for i := range g.handlers {
		all = append(all, fmt.Sprint(g.customer, "-", i))
	}
	return all
}

// act goes on until ctx ends, and then says how often the hosts have refused it.
func (g greed) act(ctx context.Context, p *platform) {
	tries, refused := 0, 0
	count := func(err error) {
		if tries++; err != nil {
			refused++
		}
	}
	for tick := time.Tick(g.every); ctx.Err() == nil; {
		if g.deploy != nil {
			count(g.deploy(p, int(deploys.Add(1))))
		}
		for _, job := range g.jobs() {
			_, err := p.send(tries, drivers.Message{Job: job, Payload: []byte(g.payload)})
			count(err)
		}
		select {
		case <-tick:
		case <-ctx.Done():
		}
	}
	p.t.Logf("%s: %d of %d tries were refused", g.customer, refused, tries)
}

// quiet sends each job a message, at an even rate. It returns the 95th percentile of their times, and the bill of all quiet customers.
func (p *platform) quiet(jobs []string) (slow time.Duration, billMS float64) {
	before := p.quietBill()
	times := make([]time.Duration, len(jobs))
	var waiting sync.WaitGroup
	tick := time.Tick(time.Second / quietRate)
	for i := range times {
		<-tick
		waiting.Go(func() {
			began, job := time.Now(), jobs[i]
			ref, err := p.send(i, drivers.Message{Job: job, Payload: []byte("work 200")})
			if err != nil {
				p.t.Errorf("a send of %s: %v", job, err)
				return
			}
			row, err := p.members[i%2].Client().Await(p.t.Context(), ref)
			if err != nil || row.Outcome != "success" {
				p.t.Errorf("a message of %s has ended with %+v: %v", job, row, err)
				return
			}
			times[i] = row.Finished.Sub(began)
		})
	}
	waiting.Wait()
	slices.Sort(times)
	p.t.Logf("the median is %s, and the longest time %s", times[len(times)/2], times[len(times)-1])
	return times[len(times)*95/100], p.quietBill() - before
}

// beside is quiet while some greedy customers act.
func (p *platform) beside(jobs []string, all ...greed) (slow time.Duration, billMS float64) {
	var greedy sync.WaitGroup
	defer greedy.Wait()
	ctx, stop := context.WithCancel(p.t.Context())
	defer stop()
	for _, g := range all {
		greedy.Go(func() { g.act(ctx, p) })
	}
	return p.quiet(jobs)
}

// awaitRest waits until some greedy customers have worked off what they can of their backlogs.
func (p *platform) awaitRest(all []greed) {
	hosttest.Eventually(p.t, 10*sitetest.Patience, "the greedy customers to rest", func() bool {
		return !slices.ContainsFunc(all, func(g greed) bool {
			return len(p.runs(ledger.Filter{Customer: g.customer, Since: time.Now().Add(-3 * time.Second), Limit: 1})) > 0
		})
	})
}

func (p *platform) quietBill() (ms float64) {
	for _, item := range checktest.Must(p.members[0].Client().Usage(p.t.Context(), meter.Query{By: "customer"}))(p.t).Items {
		if strings.HasPrefix(item.Customer, "quiet") {
			ms += item.CPUMS
		}
	}
	return ms
}

// expectKept checks that each quiet customer still has its first result and log, and its dead letter.
func (p *platform) expectKept(first []host.Ref) {
	letters := map[string]int{}
	for _, letter := range p.members[0].Dead("q") {
		letters[letter.Job]++
	}
	for _, ref := range first {
		fate := checktest.Must(p.members[0].Client().FateOf(p.t.Context(), ref))(p.t)
		runs := p.runs(ledger.Filter{ID: ref.ID})
		if logged := len(runs) == 1 && strings.Contains(runs[0].Log, "worked"); letters[ref.Job] != 1 || fate.State != "succeeded" || !logged {
			p.t.Errorf("%s has %d dead letters, its first message is %s, and has its log: %t", ref.Job, letters[ref.Job], fate.State, logged)
		}
	}
}

// `make soak-customers` runs this.
func TestQuietBesideGreedyCustomers(t *testing.T) {
	if !sitetest.Soak() {
		t.Skip("a soak; make soak-customers runs it")
	}
	stores := map[string]func(*testing.T) storeServer{"nats": everyStore["nats"], "postgres": everyStore["postgres"],
		"redis": func(t *testing.T) storeServer { return redisStore(redistest.Start(t, "maxmemory 256mb")) }}
	for name, start := range stores {
		t.Run(name, func(t *testing.T) {
			p := startPlatform(t, start(t), smallRooms)
			p.members[0].ExpectError("plugin refused")
			p.members[0].Restless("the backlogs of the greedy customers stay")
			var jobs []string
			for i := range quietCustomers {
				jobs = append(jobs, fmt.Sprintf("quiet%03d-sync", i))
			}
			p.ship("", jobs...)
			var first []host.Ref
			for i, job := range jobs {
				first = append(first, checktest.Must(p.send(i, drivers.Message{Job: job, Payload: []byte("work 0")}))(t))
				checktest.Must(p.send(i, drivers.Message{Job: job, Payload: []byte("fail")}))(t)
			}
			hosttest.Eventually(t, 10*sitetest.Patience, "the first messages", func() bool { return p.members[0].Drained("q") })
			slowAlone, billAlone := p.quiet(jobs)

			for _, g := range greeds {
				p.ship(g.sidecar, g.jobs()...)
			}
			// Together, the greedy customers keep two processors busy, so only a stall is an error here. They fill the rooms for what follows.
			slow, bill := p.beside(jobs, greeds...)
			t.Logf("the 95th percentile is %s alone, and %s beside all greedy customers; the bills are %.0f and %.0f ms",
				slowAlone, slow, billAlone, bill)
			if slow > 10*slowAlone || bill > 1.2*billAlone || bill < 0.8*billAlone {
				t.Error("the percentile may be ten times as high, and the bills must change by less than a fifth")
			}
			p.awaitRest(greeds[1:]) // the first one comes next
			for _, g := range greeds {
				slow, _ := p.beside(jobs[:quietCustomers/4], g)
				t.Logf("the 95th percentile is %s beside %s", slow, g.customer)
				if slow > 2*slowAlone {
					t.Error("the percentile may at most double")
				}
			}
			p.expectKept(first)
		})
	}
}
