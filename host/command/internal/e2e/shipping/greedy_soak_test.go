package shipping_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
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

// freePlan is for the greedy customers that only the shares of a plan keep from the quiet ones, who pay. It needs the URLs of the
// history and of a slow server.
const freePlan = `
history.url = %q
history.max = "16MiB"
plans.free.send = ["q"]
plans.free.start_timeout = "5m"
plans.free.max_module = "8MiB"
plans.free.customer = { waiting = "16MiB", dead = "4MiB" }
plans.free.http = { allow = [%q], allow_private = ["127.0.0.1"] }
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
	deploy   func(p *platform, n int) error // or another call, beside the messages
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

// freeGreeds returns the greedy customers of the free plan by their kind. The slow peers are last, because their backlog stays.
func freeGreeds(slowServer string) (kinds [][]greed) {
	sidecar := fmt.Sprintf("http.allow = [%q]\nconfig.url = %[1]q", slowServer)
	var peers []greed
	for i := range 20 {
		g := greed{customer: fmt.Sprint("freepeer", i), handlers: 1, sidecar: sidecar, every: 2 * time.Second, payload: "call"}
		if i < 8 {
			g.deploy = func(p *platform, _ int) error { return p.draft(g.customer+"-0", sidecar, "call") }
		}
		peers = append(peers, g)
	}
	return [][]greed{
		{{customer: "freestorm", handlers: 1, every: time.Second, payload: "work 0", deploy: func(p *platform, n int) error {
			until := time.Now().Add(2 * time.Second).UnixMilli()
			_, err := p.send(n, drivers.Message{Job: "freestorm-0", Payload: fmt.Append(nil, "fan 50 poll ", until)})
			return err
		}}},
		{{customer: "freeletters", handlers: 1, every: time.Second, payload: "fan 8 heavy 900000"}},
		{{customer: "freemodules", every: time.Second, deploy: func(p *platform, _ int) error {
			padded := func(size int) []byte { return withRandomSection(bytes.Clone(hosttest.Puppet(p.t)), size) }
			if err := p.try("freemodules-0", padded(8<<20), ""); !errors.Is(err, shipping.ErrRefused) {
				p.t.Errorf("a module over max_module has got %v, want a refusal", err)
			}
			return p.try("freemodules-0", padded(3<<20), "")
		}}},
		peers,
	}
}

// draft tries the usual module as a job, on the first host.
func (p *platform) draft(job, sidecar, payload string) error {
	message := fmt.Appendf(nil, `{"payload":%q}`, payload)
	report, err := p.members[0].Client().Shipping().Try(p.t.Context(), uploadOf(job, p.module, sidecar), message)
	if err == nil && report.Outcome != "success" {
		return fmt.Errorf("the draft has ended as %s: %s", report.Outcome, report.Error)
	}
	return err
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
	p.quietRuns += len(jobs)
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
	defer p.unleash(all)()
	return p.quiet(jobs)
}

// unleash lets some greedy customers act until stop is called.
func (p *platform) unleash(all []greed) (stop func()) {
	var greedy sync.WaitGroup
	ctx, cancel := context.WithCancel(p.t.Context())
	for _, g := range all {
		greedy.Go(func() { g.act(ctx, p) })
	}
	return func() { cancel(); greedy.Wait() }
}

// besideFree is beside for customers of the free plan. While they still act, a quiet customer must be able to try and deploy a script.
func (p *platform) besideFree(jobs []string, all []greed) (slow time.Duration) {
	defer p.unleash(all)()
	slow, _ = p.quiet(jobs)
	checktest.OK(p.t, "the draft of a quiet customer", p.draft(jobs[0], "", "work 0"))
	checktest.OK(p.t, "the deploy of a quiet customer", p.try(jobs[0], p.module, fmt.Sprintf("config.release = '%d'", deploys.Add(1))))
	return slow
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

// expectShares checks that the history has each run of the quiet customers, and that the free ones have kept to their shares.
func (p *platform) expectShares(history *pgtest.Server, quietRuns int) {
	runsOf := func(customers string) int {
		return checktest.Must(strconv.Atoi(history.Query("SELECT count(*) FROM guesthand_history.runs WHERE customer LIKE '" + customers + "'")))(p.t)
	}
	hosttest.Eventually(p.t, sitetest.Patience, "the quiet runs in the history", func() bool { return runsOf("quiet%") >= quietRuns })
	// A day's share is 132 KiB, and a run takes more than 128 bytes.
	if n := runsOf("freestorm"); n == 0 || n > 1056 {
		p.t.Errorf("the history has %d runs of the storm, want some, and no more than its share", n)
	}
	hosttest.Eventually(p.t, 2*sitetest.Patience, "the large dead letters to give way", func() bool {
		n := 0
		for _, letter := range p.members[0].Dead("q") {
			if letter.Job == "freeletters-0" {
				n++
			}
		}
		return n > 0 && n <= 4
	})
	checktest.OK(p.t, "the fix of a customer with large modules", p.try("freemodules-0", hosttest.Puppet(p.t), ""))
}

// `make soak-customers` runs this in full. Otherwise a few quiet customers meet the free plan's greedy ones, and no time is checked.
func TestQuietBesideGreedyCustomers(t *testing.T) {
	stores := map[string]func(*testing.T) storeServer{"redis": func(t *testing.T) storeServer { return redisStore(redistest.Start(t, "maxmemory 256mb")) }}
	customers := 24
	if sitetest.Soak() {
		stores["nats"], stores["postgres"] = everyStore["nats"], everyStore["postgres"]
		customers = quietCustomers
	} else {
		t.Parallel()
	}
	for name, start := range stores {
		t.Run(name, func(t *testing.T) {
			slowServer := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { clock.Sleep(r.Context(), 3*time.Second) }))
			t.Cleanup(slowServer.Close)
			history := pgtest.Start(t)
			p := startPlatform(t, start(t), smallRooms+fmt.Sprintf(freePlan, history.URL, slowServer.URL))
			p.members[0].ExpectError("plugin refused")
			p.members[0].Restless("the backlogs of the greedy customers stay")
			var jobs []string
			for i := range customers {
				jobs = append(jobs, fmt.Sprintf("quiet%03d-sync", i))
			}
			p.ship("", jobs...)
			var first []host.Ref
			for i, job := range jobs {
				first = append(first, checktest.Must(p.send(i, drivers.Message{Job: job, Payload: []byte("work 0")}))(t))
				checktest.Must(p.send(i, drivers.Message{Job: job, Payload: []byte("fail")}))(t)
			}
			hosttest.Eventually(t, 10*sitetest.Patience, "the first messages", func() bool { return p.members[0].Drained("q") })

			kinds := freeGreeds(slowServer.URL)
			free := slices.Concat(kinds...)
			for _, g := range free { // without a wait for each, which would add up
				for _, job := range g.jobs() {
					checktest.OK(t, "deploying "+job, p.try(job, p.module, g.sidecar))
				}
			}
			if sitetest.Soak() {
				p.compareTimes(jobs, kinds)
			} else {
				p.besideFree(jobs, free)
			}
			p.expectKept(first)
			p.expectShares(history, 2*len(jobs)+p.quietRuns)
		})
	}
}

// compareTimes checks the times of the quiet customers beside all greedy ones of their own plan, beside each of these, and beside
// each kind of the free plan.
func (p *platform) compareTimes(jobs []string, kinds [][]greed) {
	t := p.t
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
	check := func(greedy string, slow time.Duration) {
		t.Logf("the 95th percentile is %s beside %s", slow, greedy)
		if slow > max(2*slowAlone, slowAlone+100*time.Millisecond) {
			t.Error("the percentile may double, or grow by 100 ms")
		}
	}
	some := jobs[:len(jobs)/5]
	for _, g := range greeds {
		slow, _ := p.beside(some, g)
		check(g.customer, slow)
	}
	// The backlog of the first greedy customer would go on holding most of the paying plan's own slots.
	checktest.OK(t, "erasing a greedy customer", p.members[0].Client().Customers().Customer(t.Context(), http.MethodDelete, greeds[0].customer, "", new(any)))
	for _, kind := range kinds {
		check(kind[0].customer, p.besideFree(some, kind))
	}
}
