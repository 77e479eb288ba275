package shipping_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const sharedRoomsConfig = `
[brokers.b]
%s
[store]
handlers = true
key = "file:store.key"
[queues.q]
broker = "b"
fair = "header:Customer"
dead = { max = 100 }
[results]
max = "1MiB"
[plans.basic]
[admin]
listen = "none"
`

// dies is the payload that makes the puppet's message a dead letter.
var dies = fmt.Sprintf("%d;bad row", abi.Permanent)

// withTwoCustomers starts hosts that have the puppet as the handlers acme-sync and eve-sync.
func withTwoCustomers(t *testing.T, hosts int, config string) (sites []*member) {
	for range hosts {
		m := &member{Site: sitetest.New(t, config)}
		m.Write("store.key", "the key of all hosts in this test")
		m.Puppet("own")
		m.start()
		sites = append(sites, m)
	}
	sites[0].AwaitHosts(hosts)
	sites[0].Write("m.wasm", string(hosttest.Puppet(t)))
	for _, customer := range []string{"acme", "eve"} {
		sites[0].Must("deploy", "m.wasm", "--job", customer+"-sync", "--plan", "basic", "--customer", customer, "--timeout", "1m")
	}
	return sites
}

// jobsIn returns the different jobs of the items in an answer, or in the lines of a command.
func jobsIn(t *testing.T, text string) string {
	type item struct{ Job string }
	var page struct{ Items []item }
	if json.Unmarshal([]byte(text), &page) != nil || page.Items == nil {
		page.Items = sitetest.Lines[item](t, text)
	}
	var jobs []string
	for _, item := range page.Items {
		jobs = append(jobs, item.Job)
	}
	slices.Sort(jobs)
	return strings.Join(slices.Compact(jobs), " ")
}

func TestGreedyCustomerGivesWay(t *testing.T) {
	t.Parallel()
	for name, broker := range map[string]func(*testing.T) (settings string, hosts int){
		"embedded": func(*testing.T) (string, int) { return "driver = 'embedded'", 1 },
		"nats":     func(t *testing.T) (string, int) { return everyStore["nats"](t).settings(0), 2 },
		"redis":    func(t *testing.T) (string, int) { return everyStore["redis"](t).settings(0), 2 },
		"postgres": func(t *testing.T) (string, int) { return everyStore["postgres"](t).settings(0), 2 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			settings, hosts := broker(t)
			sites := withTwoCustomers(t, hosts, fmt.Sprintf(sharedRoomsConfig, settings))
			quiet, greedy := sites[0], sites[hosts-1]
			quiet.SendAll("q", []drivers.Message{{Job: "acme-sync", Payload: []byte(dies)}, {Job: "own", Payload: []byte(dies)},
				{ID: "kept", Job: "acme-sync", Payload: []byte("headers"), Headers: drivers.Header{"X-Price": {"7.70"}}}})
			quiet.Idle()
			large := drivers.Message{Job: "eve-sync", Payload: []byte("headers"),
				Headers: drivers.Header{"X-Bulk": {strings.Repeat("x", 8000)}}}
			greedy.SendAll("q", slices.Repeat([]drivers.Message{{Job: "eve-sync", Payload: []byte(dies)}, large}, 400))
			hosttest.Eventually(t, 3*sitetest.Patience, "the dead letters to be within dead.max", func() bool {
				return quiet.Drained("q") && greedy.Drained("q") && quiet.Queue("q").Dead <= 100
			})
			if got, want := jobsIn(t, quiet.Must("dead", "list", "q", "--json")), "acme-sync eve-sync own"; got != want {
				t.Errorf("the dead letters are of %q, want %q", got, want)
			}
			// The ledgers have the run too, so only a host without one shows that the store has its result.
			for _, m := range sites {
				m.process.Stop()
			}
			greedy.Write("config.toml", fmt.Sprintf(sharedRoomsConfig, settings)+"[ledger]\ndriver = 'none'")
			greedy.start()
			if got, err := greedy.Get("/v1/messages/kept?queue=q&job=acme-sync"); err != nil || !strings.Contains(got, "7.70") {
				t.Errorf("the quiet customer's message is %s (%v), want its result", got, err)
			}
		})
	}
}

func TestListsSelectCustomersAndJobs(t *testing.T) {
	t.Parallel()
	config := "customer = 'json:/customer'" + fmt.Sprintf(sharedRoomsConfig, "driver = 'embedded'")
	m := withTwoCustomers(t, 1, config)[0]
	m.Write("large.json", `{"text":"`+strings.Repeat("x", 100<<10)+`","customer":"globex"}`)
	m.Must("send", "q", "own", "--payload", "@large.json", "--delay", "1h")
	for _, job := range []string{"acme-sync", "eve-sync", "own"} {
		m.SendAll("q", []drivers.Message{{Job: job, Payload: []byte(dies)}})
		m.Must("send", "q", job, "--delay", "1h")
	}
	get := func(path string) string {
		text, err := m.Get("/v1/" + path)
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	for _, list := range []string{"queues/q/dead?", "queues/q/messages?", "causes?", "handlers?", "history?by=job&", "runs?", "problems?all=true&"} {
		hosttest.Eventually(t, sitetest.Patience, "all jobs in "+list, func() bool {
			return strings.HasSuffix(jobsIn(t, get(list)), "acme-sync eve-sync own")
		})
		for filter, want := range map[string]string{"customer=acme": "acme-sync", "job=own": "own", "customer=acme&job=own": ""} {
			if got := jobsIn(t, get(list+filter)); got != want {
				t.Errorf("%s has the jobs %q, want %q", list+filter, got, want)
			}
		}
	}
	for path, want := range map[string]string{
		"queues?customer=acme": "cannot select by customer", "overview?job=own": "cannot select by job",
		"cohorts?customer=acme": "cannot select by customer", "history?customer=globex": "only a customer with handlers",
	} {
		if got := get(path); !strings.Contains(got, want) {
			t.Errorf("%s answers %.200s, want the error %q", path, got, want)
		}
	}
	commands := func() {
		t.Helper()
		for command, want := range map[string]string{
			"dead list q --customer acme": "acme-sync", "dead list --by-cause --customer acme": "acme-sync", "dead list q --job own": "own",
			"messages q --customer acme": "acme-sync", "messages q --customer globex": "own",
		} {
			if got := jobsIn(t, m.Must(strings.Fields(command+" --json")...)); got != want {
				t.Errorf("%s lists the jobs %q, want %q", command, got, want)
			}
		}
	}
	commands()
	m.Says("dead drop q --customer eve", 0, "dropped 1 of 1")
	m.process.Stop()
	commands() // without a host, they read the owners from the disk
	m.Says("dead drop q --job own", 0, "dropped 1 of 1")
	if got := jobsIn(t, m.Must("dead", "list", "q", "--json")); got != "acme-sync" {
		t.Errorf("the dead letters of %q are left, want those of acme-sync", got)
	}
}
