package fleet_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/admin"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/trees"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

const ordersConfig = `
[queues.q]
broker = "b"
[handlers.order]
send = ["q"]
[ledger]
payloads = "4KiB"
`

func historyAt(url string) string { return fmt.Sprintf("[history]\nurl = %q\n", url) }

func ordersSite(t testing.TB, config string) *sitetest.Site {
	s := sitetest.New(t, config)
	s.Effects("order", "bill", "ship")
	return s
}

// order returns a message that sends two more.
func order(n int) drivers.Message {
	number := fmt.Sprintf("No.%07d", n)
	return drivers.Message{ID: fmt.Sprint("order-", n), Job: "order", Headers: drivers.Header{abi.HeaderResult: {"none"}},
		Payload: []byte(hosttest.Op('s', "q bill", 0, hosttest.Op('r', number, 0, "")) + hosttest.Op('s', "q ship", 0, ""))}
}

func counted(s *sitetest.Site) (successes int) {
	s.T.Helper()
	text, err := s.Get("/v1/history?step=hour&by=queue")
	if err != nil {
		s.T.Fatal(err)
	}
	for _, p := range sitetest.Lines[struct{ Items []ledger.Period }](s.T, text)[0].Items {
		successes += p.Outcomes["success"]
	}
	return successes
}

func TestHistoryOutlivesAllHosts(t *testing.T) {
	t.Parallel()
	const rounds, n = 4, 4000
	database := pgtest.Start(t)
	redis := redistest.Start(t, "appendonly no") // on a busy disk, its log can hold up a send for longer than the driver waits
	config := fmt.Sprintf("[brokers.b]\ndriver = 'redis'\nurl = %q\n", redis.URL) + ordersConfig + historyAt(database.URL) + noListener
	ordersSite(t, config).Must("migrate")
	var sites [3]*sitetest.Site
	var hosts [3]*sitetest.Process
	stop := func() {
		var stopping sync.WaitGroup
		for _, h := range hosts {
			stopping.Go(h.Stop)
		}
		stopping.Wait()
	}
	for round := range rounds {
		if round == 1 {
			database.Restart()
		} else {
			if round > 0 {
				stop() // while messages run
			}
			for i := range sites {
				sites[i] = ordersSite(t, config)
				hosts[i] = sites[i].Start()
			}
		}
		for first := round * n / rounds; first < (round+1)*n/rounds; first += 1000 {
			var ms []drivers.Message
			for i := range 1000 {
				ms = append(ms, order(first+i))
			}
			sites[0].SendAll("q", ms)
		}
	}
	hosttest.Eventually(t, 5*sitetest.Patience, "the queue to drain", func() bool { return sites[0].Depth("q") == 0 })
	stop()

	const sums = `SELECT count(*), count(DISTINCT id), count(DISTINCT tree), (SELECT count(*) FROM guesthand_history.runs) -
		(SELECT count(DISTINCT (id, attempt)) FROM guesthand_history.runs) FROM guesthand_history.runs WHERE outcome = 'success'`
	if got, want := database.Query(sums), fmt.Sprintf("%d|%[1]d|%d|0", 3*n, n); got != want {
		t.Errorf("the successes, their messages, their trees and the repeated runs are %s, want %s", got, want)
	}
	s := ordersSite(t, config)
	s.Says("runs --id order-7", 0, "success", "follow-up: order-7.0  q/bill  success") // without a host
	s.Start()
	for i := 0; i < n; i += 499 {
		tree, err := s.Client().Tree(t.Context(), trees.Query{ID: fmt.Sprintf("order-%d.1", i)})
		if err != nil || tree.Succeeded != 3 || tree.Total != 3 || len(tree.Missing) > 0 {
			t.Fatalf("the tree of order %d is %+v, %v", i, tree, err)
		}
	}
	if out, notes, _ := s.Do("runs", "--search", "no.0000711"); strings.Count(out, "order-711") != 2 || notes != "" {
		t.Errorf("the search prints\n%s%s", out, notes)
	}
	s.Must("resend", "order-711")
	hosttest.Eventually(t, sitetest.Patience, "the history to have the copy", func() bool {
		return database.Query("SELECT count(*) FROM guesthand_history.runs WHERE outcome = 'success'") == fmt.Sprint(3*n+3)
	})
	if got, rows := counted(s), s.Runs("--search", "no.0000711"); got != 3*n+3 || len(rows) != 4 {
		t.Errorf("the charts count %d successes, and the search finds %d runs", got, len(rows))
	}
}

func TestHistoryIsAway(t *testing.T) {
	t.Parallel()
	database, address := pgtest.Start(t), drivertest.FreeAddress(t)
	config := sitetest.EveryBroker["nats"].Start(t) + ordersConfig + historyAt(database.URL)
	a := ordersSite(t, config+noListener)
	a.Write("pay.js", `export default (m) => console.warn("paid with " + m.text)`)
	a.BuildFor("pay.js", "pay")
	a.Put("pay.toml", []byte(`redact = ["card"]`))
	host := a.Start()
	a.AwaitLoaded("pay")
	says := func(s *sitetest.Site, command, text string) {
		t.Helper()
		hosttest.Eventually(t, sitetest.Patience, command+" to say "+text, func() bool {
			out, notes, _ := s.Do(strings.Fields(command)...)
			return strings.Contains(out+notes, text)
		})
	}
	paid := a.SendTo("q", "pay", `{"card":"4242424242424242"}`)
	a.Ran(paid)
	says(a, "status", "run guesthand migrate")
	a.Says("check", sitetest.ExitNotFine, "run guesthand migrate")
	a.Says("migrate history", 0, "made the tables")
	says(a, "status", "no problems")
	hosttest.Eventually(t, sitetest.Patience, "the run in the history", func() bool {
		return database.Query("SELECT count(*) FROM guesthand_history.runs") == "1"
	})
	if rows := a.Runs(); len(rows) != 1 {
		t.Errorf("a run that both the ledger and the history have is listed %d times", len(rows))
	}

	database.Kill()
	a.SendAll("q", []drivers.Message{order(1)})
	endedTree(a, "order-1")
	says(a, "status", "the history takes no runs")
	a.Says("runs", 0, "order-1.0", "the history cannot be read now")
	host.Kill()
	database.Restart()

	b := ordersSite(t, config+fmt.Sprintf("[admin]\nlisten = %q\ntokens.bill = { token = 'env:BILL', roles = ['inspect'], queues = ['q/bill'] }\n", address))
	b.Write(".env", "BILL=bill-token")
	b.Start()
	says(b, "runs --search No.0000001", "their host is gone")
	b.Says("logs pay", 0, "paid with")
	if got := database.Query("SELECT count(*) FROM guesthand_history.stored_runs AS r WHERE r::text LIKE '%4242424242%'"); got != "0" {
		t.Errorf("%s runs in the history have the redacted card", got)
	}
	a.Start().Stop()
	if rows := b.Runs(); len(rows) != 4 || counted(b) != 4 {
		t.Errorf("after the ledger's next host, there are %d runs, and the charts count %d", len(rows), counted(b))
	}
	limited, err := admin.NewClient("http://"+address, "bill-token")
	if err != nil {
		t.Fatal(err)
	}
	own, err := limited.AllRuns(t.Context(), ledger.Filter{Text: "No.0000001", Deep: true})
	if err != nil || len(own.Items) != 1 || own.Items[0].Job != "bill" || strings.Contains(fmt.Sprint(own.Missing), "gone") {
		t.Errorf("a token for one job finds %+v, %v", own, err)
	}
}

func TestIncompleteAnswersSaySo(t *testing.T) {
	t.Parallel()
	config := sitetest.EveryBroker["redis"].Start(t) + ordersConfig + "max = '1MiB'\n" + noListener
	a, b := ordersSite(t, config), ordersSite(t, config)
	host := a.Start()
	a.SendAll("q", []drivers.Message{order(1)})
	endedTree(a, "order-1")
	name := a.One("order-1").Worker
	b.Start()
	b.AwaitHosts(2)
	if _, notes, _ := b.Do("runs", "--search", "No.0000001"); notes != "" {
		t.Errorf("a complete answer has the notes %q", notes)
	}
	host.Stop()
	gone := "their host is gone: " + name
	b.Says("runs --search No.0000001", 0, gone)
	b.Says("logs", 0, gone)
	b.Says("resend order-1", sitetest.ExitNotFine, gone)
	b.Says("runs --tree order-1", sitetest.ExitNotFine, gone)
	for _, path := range []string{"/v1/runs", "/v1/logs", "/v1/history", "/v1/messages/order-1"} {
		if text, err := b.Get(path); !strings.Contains(text, gone) {
			t.Errorf("%s answers %s, %v", path, text, err)
		}
	}
	if _, notes, _ := b.Do("runs", "--since", time.Now().Format(time.RFC3339Nano)); notes != "" {
		t.Errorf("an answer about a later time has the notes %q", notes)
	}

	large := drivers.Message{Job: "ship", Payload: []byte(hosttest.Op('r', "", 0, strings.Repeat("x", 5000)))}
	hosttest.Eventually(t, sitetest.Patience, "a full ledger", func() bool {
		b.SendAll("q", slices.Repeat([]drivers.Message{large}, 30))
		_, notes, _ := b.Do("runs", "--search", "nothing")
		return strings.Contains(notes, "a full ledger has deleted them") && strings.Contains(notes, "were cut")
	})
}

func TestCheckRefusesTheRoleOfHandlers(t *testing.T) {
	t.Parallel()
	database := pgtest.Start(t)
	database.Exec("CREATE ROLE past LOGIN; CREATE ROLE app LOGIN; CREATE SCHEMA guesthand_history AUTHORIZATION past")
	site := func(handlers string) *sitetest.Site {
		return sitetest.New(t, sitetest.PlainConfig+historyAt(database.As("past", "x"))+fmt.Sprintf("[databases.main]\nurl = %q\n", handlers))
	}
	apart := site(database.As("app", "x"))
	apart.Says("migrate history --print", 0, "CREATE VIEW")
	apart.Says("migrate history", 0, "made the tables")
	apart.Says("migrate history --json", 0, `"applied":false`)
	if out := apart.Must("check"); !strings.Contains(out, "keeps runs for 30d") || strings.Contains(out, "payloads and logs") {
		t.Errorf("with two roles, check prints\n%s", out)
	}
	site(database.As("past", "x")).Says("check --offline", sitetest.ExitNotFine, "a role of its own")
	site(strings.Replace(database.As("past", "x"), "127.0.0.1", "localhost", 1)).Says("check", sitetest.ExitNotFine, "a role of its own")
	site(database.URL).Says("check", 0, "the role of [databases.main] can read it")
	sitetest.New(t, sitetest.PlainConfig+historyAt(database.URL)+"[ledger]\ndriver = 'none'").Says("check", sitetest.ExitUsage, "needs the ledger")
}

// BenchmarkHistoryDrain sends 5,000 messages of 1 KiB a second, whose payloads are kept. x-cpu is the processor time of a host with
// a history, as a multiple of that of a host without. One op is 10 seconds with each host, and the cheapest count.
func BenchmarkHistoryDrain(b *testing.B) {
	const perSecond, n = 5000, 50_000
	database, broker := pgtest.Start(b), sitetest.EveryBroker["redis"].Start(b)
	sender := sitetest.New(b, broker+"[queues.q]\nbroker = 'b'\nhandler = 'absent'\n"+noListener) // so that sending costs the others nothing
	sender.Start()
	batch := orders("noop", perSecond/20)
	var slowest time.Duration
	drain := func(history string) (cpu float64) {
		s := sitetest.New(b, broker+ordersConfig+noListener+history)
		s.Put("noop.wasm", hosttest.Noop(b))
		if history != "" {
			database.Exec("DROP SCHEMA IF EXISTS guesthand_history CASCADE")
			s.Must("migrate")
		}
		defer s.Start().Stop()
		began, before := time.Now(), s.Metric("process_cpu_seconds_total")
		for sent := 0; sent < n; sent += len(batch) {
			time.Sleep(time.Until(began.Add(time.Duration(sent) * time.Second / perSecond)))
			sender.SendAll("q", batch)
		}
		for s.Depth("q") > 0 || (history != "" && database.Query("SELECT count(*) FROM guesthand_history.runs") != fmt.Sprint(n)) {
			if time.Sleep(200 * time.Millisecond); time.Since(began) > 2*sitetest.Patience {
				b.Fatal("the history lacks runs")
			}
		}
		slowest = max(slowest, time.Since(began))
		return 1e6 * (s.Metric("process_cpu_seconds_total") - before) / n
	}
	var with, without []float64
	for b.Loop() {
		with, without = append(with, drain(historyAt(database.URL))), append(without, drain(""))
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(slowest.Seconds(), "s-slowest")
	b.ReportMetric(slices.Min(with), "cpu-us")
	b.ReportMetric(slices.Min(with)/slices.Min(without), "x-cpu")
}
