package operating_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

const statusConfig = `customer = "header:X-Customer"
[brokers.b]
driver = "embedded"
[queues.q]
broker = "b"
retry = {}
[admin]
listen = "none"
`

// problems runs the command status, whose exit status must fit its answer.
func problems(s *sitetest.Site) []host.Problem {
	s.T.Helper()
	out, stderr, status := s.Do("status", "--json")
	all := sitetest.Lines[host.Problem](s.T, out)
	if want := min(1, len(all)); status != want {
		s.T.Fatalf("exit status %d with %d problems: %s", status, len(all), stderr)
	}
	return all
}

// An incident from its discovery to its end: the cause is named, one message is tried, then the others are replayed.
func TestStatus(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, statusConfig)
	s.ExpectError("plugin refused")
	s.Puppet("orders")
	p := s.Start()
	if out := s.Must("status"); out != "no problems\n" {
		t.Errorf("%s", out)
	}
	for payload, customer := range map[string]string{"12;quantity 1|0": "acme", "12;quantity 2|0": "acme", "12;quantity 3|0": "contoso",
		"12;quantity 4": "acme", "12;quantity 5": "tea"} {
		s.Must("send", "q", "orders", "--payload", payload, "--header", "X-Customer="+customer)
	}
	s.Must("send", "q", "orders", "--payload", "12;\x1b[2Jno stock")
	hosttest.Eventually(t, sitetest.Patience, "the dead letters", func() bool { return s.Queue("q").Dead == 6 })
	s.Write("plugins/mail.wasm", "garbage")
	var all []host.Problem
	hosttest.Eventually(t, sitetest.Patience, "the broken module", func() bool {
		all = problems(s)
		return len(all) == 3 && !all[0].First.IsZero()
	})
	broken, quantity := all[0], all[1]
	if broken.Kind != host.Broken || broken.Job != "mail" || len(broken.Workers) != 1 ||
		!strings.Contains(broken.Text, "WebAssembly module") {
		t.Errorf("%+v", broken)
	}
	if quantity.Kind != host.DeadLetter || quantity.Text != "quantity …" || quantity.Count != 5 || quantity.Digest != s.Digest("orders") ||
		quantity.First.IsZero() || len(quantity.Customers) != 3 || quantity.Customers[0] != (causes.Customer{Name: "acme", Count: 3}) {
		t.Errorf("%+v", quantity)
	}
	out, _, status := s.Do("status")
	for _, want := range []string{"mail: its module", "orders on q: quantity …", "5 dead letters, since ", "customers: acme 3, contoso 1, tea 1",
		"guesthand dead replay q --cause " + quantity.ID + " --limit 1", "·[2Jno stock"} {
		if !strings.Contains(out, want) || status != sitetest.ExitNotFine {
			t.Errorf("exit status %d, without %q:\n%s", status, want, out)
		}
	}
	if out := s.Must("dead", "list", "--by-cause"); !strings.Contains(out, quantity.ID) || strings.Count(out, "\n") != 3 {
		t.Errorf("%s", out)
	}

	counts := map[string]int{}
	for _, args := range [][]string{{"--limit", "1"}, {}} {
		out, stderr, status := s.Do(append([]string{"dead", "replay", "q", "--json", "--cause", quantity.ID}, args...)...)
		b := sitetest.Lines[host.Batch](t, out)
		if len(b) != 1 || b[0].State != host.BatchEnded || b[0].Left != 0 || status != min(1, b[0].Died) {
			t.Fatalf("exit status %d, %+v\n%s", status, b, stderr)
		}
		counts["total"] += b[0].Total
		counts["succeeded"] += b[0].Succeeded
		counts["died"] += b[0].Died
	}
	// A message that died when it was tried was replayed twice.
	if counts["succeeded"] != 3 || counts["total"] != 3+counts["died"] || counts["died"] < 2 {
		t.Errorf("%v", counts)
	}
	_, stderr, _ := s.Do("dead", "replay", "q", "--cause", quantity.ID)
	if !strings.Contains(stderr, "replayed 2 of 2: 2 died again") {
		t.Errorf("%s", stderr)
	}
	hosttest.Eventually(t, sitetest.Patience, "the time of the first death", func() bool { return problems(s)[1].First.Equal(quantity.First) })
	if _, stderr, _ := s.Do("dead", "drop", "q", "--cause", quantity.ID, "--customer", "tea"); !strings.Contains(stderr, "dropped 1 of 1") {
		t.Errorf("%s", stderr)
	}
	s.Must("dead", "drop", "q", "--cause", quantity.ID)
	if _, stderr, status := s.Do("dead", "drop", "q", "--cause", quantity.ID); status != sitetest.ExitNotFine || !strings.Contains(stderr, "no such dead letters") {
		t.Errorf("exit status %d, %s", status, stderr)
	}
	hosttest.Eventually(t, sitetest.Patience, "the cause to be gone", func() bool { return len(problems(s)) == 2 })

	// If the cause comes back, that is a new incident.
	s.Must("send", "q", "orders", "--payload", "12;quantity 6", "--count", "2")
	hosttest.Eventually(t, sitetest.Patience, "new dead letters", func() bool { return s.Queue("q").Dead == 3 })
	if again := problems(s)[1]; again.ID != quantity.ID || again.Count != 2 || !again.First.After(quantity.Last) {
		t.Errorf("%+v", again)
	}

	s.Must("dead", "drop", "q", "--all")
	p.Stop()
	if all := problems(s); len(all) != 1 || all[0].Kind != host.NoHost {
		t.Errorf("without a host: %+v", all)
	}
}

// answerOf asks the API of a site's host.
func answerOf[T any](s *sitetest.Site, path string) T {
	s.T.Helper()
	text, err := s.Get(path)
	if err != nil {
		s.T.Fatal(err)
	}
	return sitetest.Lines[T](s.T, text)[0]
}

// One host knows the problems, the history and the batches of another, and how its own replays ended there.
func TestStatusOfAllHosts(t *testing.T) {
	t.Parallel()
	sites := sitetest.ThreeSites(t, "nats")
	a, b := sites[0], sites[1]
	a.ExpectError("plugin refused")
	a.Restless("delayed messages stay")
	a.Must("pause", "q", "--here") // so that b runs all messages
	a.Write("plugins/mail.wasm", "garbage")
	b.Write("plugins/mail.wasm", "garbage")
	a.Start()
	other := b.Start()
	a.AwaitHosts(2)
	awaitProblem := func(s *sitetest.Site, kind host.ProblemKind, hosts int) (found host.Problem) {
		t.Helper()
		hosttest.Eventually(t, sitetest.Patience, fmt.Sprintf("the problem %s on %d hosts", kind, hosts), func() bool {
			return slices.ContainsFunc(problems(s), func(p host.Problem) bool { found = p; return p.Kind == kind && len(p.Workers) == hosts })
		})
		return found
	}
	awaitProblem(a, host.Broken, 2)
	awaitProblem(b, host.Paused, 1)
	for _, payload := range []string{"12;no stock|0", "12;no stock|0", "12;no stock"} {
		a.Must("send", "q", "slow", "--payload", payload, "--header", "Guesthand-Id=same")
	}
	hosttest.Eventually(t, sitetest.Patience, "the dead letters", func() bool { return a.Queue("q").Dead == 3 })
	cause := awaitProblem(a, host.DeadLetter, 0)

	drop, err := b.Client().StartBatch(t.Context(), host.Drop, host.Selection{Queue: "q"}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, sitetest.Patience, "the other host's drop to be undone", func() bool {
		all := answerOf[host.Overview](a, "/v1/overview").Batches
		return a.Client().StopBatch(t.Context(), drop.ID) == nil && len(all) == 1 && all[0].State == host.BatchStopped &&
			all[0].Begins.Before(drop.Begins)
	})
	if _, stderr, _ := a.Do("dead", "replay", "q", "--cause", cause.ID); !strings.Contains(stderr, "3 of 3: 2 succeeded, 1 died again\n") {
		t.Errorf("%s", stderr)
	}
	hosttest.Eventually(t, sitetest.Patience, "the other host's history", func() bool {
		h := answerOf[host.History](a, "/v1/history?by=job")
		return len(h.Items) == 1 && h.Items[0].Dead == 4 && h.Items[0].P95MS > 0 && len(h.Versions) == 1
	})

	a.Must("send", "q", "slow", "--payload", "10 3600000;upstream said 503", "--count", "40")
	if p := awaitProblem(a, host.Failing, 1); !strings.Contains(p.Text, "upstream said 503") {
		t.Errorf("%+v", p)
	}
	other.Kill()
	hosttest.Eventually(t, sitetest.Patience, "the problems of the dead host to go", func() bool {
		return !slices.ContainsFunc(problems(a), func(p host.Problem) bool { return p.Kind == host.Failing })
	})
}

// The API shows what recorded and durable runs asked and were answered, without passwords.
func TestCallsOfAMessage(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string]string{
		"durable = true":      "1 charge 200, 1 label 503, 2 label 503, 3 label 503",
		`record = "failures"`: "1 charge 200, 1 label 503, 2 charge 200, 2 label 503, 3 charge 200, 3 label 503",
	} {
		shop := sitetest.NewShop(t, "charge label", func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/label" {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
			fmt.Fprint(w, `{"access_token":"sesame"}`)
		})
		broker := sitetest.EveryBroker["embedded"].Start(t)
		s := sitetest.NewDurableSite(t, broker, shop)
		s.Write("config.toml", fmt.Sprintf(strings.Replace(sitetest.DurableConfig, "durable = true", setting, 1), broker, shop.URL, "charge label"))
		s.Start()
		id := s.SendTo("q", "order", "7")
		hosttest.Eventually(t, 5*sitetest.Patience, "the dead letter", func() bool { return s.Queue("q").Dead == 1 })
		hosttest.Eventually(t, sitetest.Patience, want, func() bool {
			var calls []string
			for _, run := range answerOf[host.Gathered[records.Transcript]](s, "/v1/messages/"+id+"/calls?queue=q&job=order").Items {
				for _, c := range run.Calls {
					calls = append(calls, fmt.Sprint(run.Attempt, " ", strings.TrimPrefix(c.Target, shop.URL+"/"), " ", c.Status))
					if c.Answer != `{"access_token":"redacted"}` {
						t.Fatalf("%+v", c)
					}
				}
			}
			return strings.Join(calls, ", ") == want
		})
	}
}
