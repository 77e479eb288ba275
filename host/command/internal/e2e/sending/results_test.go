package sending_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/abi/guest/go/client"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const resultsConfig = `%s
[queues.q]
broker = "b"
retry = { max_attempts = 1 }
[handlers.newest]
debounce = { key = "header:Topic", wait = "2s" }
[admin]
listen = %q
%s`

// The handler answers with its job and payload. It fails for "bad" until that is replayed, and repeats a text for a number.
const resultsHandler = `export default (m) => {
  if (m.text === "bad" && !m.header("Guesthand-Replays")) throw new Error("bad input");
  return Number(m.text) ? "x".repeat(Number(m.text)) : m.job + " " + m.text;
};`

// resultsHost is a running host with the jobs alpha, beta and newest.
type resultsHost struct {
	*sitetest.Site
	process *sitetest.Process
	url     string
}

func startResultsHost(t *testing.T, broker, more string) *resultsHost {
	address := drivertest.FreeAddress(t)
	h := &resultsHost{Site: sitetest.New(t, fmt.Sprintf(resultsConfig, broker, address, more)), url: "http://" + address}
	module := guest.JavaScript("handler.js", []byte(resultsHandler))
	for _, job := range []string{"alpha", "beta", "newest"} {
		h.Put(job+".wasm", module)
	}
	h.process = h.Start()
	return h
}

func (h *resultsHost) restart() {
	h.process.Stop()
	h.process = h.Start()
}

func (a application) isIn(sent client.Sent, want string) {
	a.t.Helper()
	if got, err := a.Status(a.ctx, sent); err != nil || got.State != want {
		a.t.Errorf("Status(%+v) = %+v, %v, want the state %s", sent, got, err, want)
	}
}

// 2,000 clients use ten ids for two jobs, while three hosts stop in turn.
func TestEachWaitGetsItsOwnResult(t *testing.T) {
	const clients = 2000
	for _, name := range []string{"redis", "nats", "postgres"} {
		t.Run(name, func(t *testing.T) {
			broker := sitetest.EveryBroker[name].Start(t)
			var hosts []*resultsHost
			var urls []string
			for range 3 {
				hosts = append(hosts, startResultsHost(t, broker, ""))
				urls = append(urls, hosts[len(hosts)-1].url)
			}
			var answered atomic.Int64
			var waiting sync.WaitGroup
			defer waiting.Wait()
			for round, h := range hosts {
				for i := round; i < clients; i += len(hosts) {
					a := connect(t, client.Options{URLs: append(urls[i/3%3:3:3], urls[:i/3%3]...), RetryFor: 2 * sitetest.Patience})
					waiting.Go(func() {
						defer answered.Add(1)
						job, payload := []string{"alpha", "beta"}[i/10%2], fmt.Sprint("client ", i)
						sent, err := a.Send(a.ctx, "q", client.Message{Job: job, ID: fmt.Sprint("id-", i%10), Payload: payload,
							Delay: time.Duration(i%5) * 500 * time.Millisecond})
						if err != nil {
							t.Errorf("Send() of client %d: %v", i, err)
							return
						}
						a.gets(sent, job+" "+payload)
					})
				}
				hosttest.Eventually(t, 2*sitetest.Patience, "the first answers of a round", func() bool {
					return answered.Load() > int64(round*clients/len(hosts)+50)
				})
				h.restart()
			}
		})
	}
}

// Results are there without a ledger, after a restart, and on a broker that has no store.
func TestResultsAreKept(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"embedded", "redis", "postgres", "cloudflare"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			broker := sitetest.EveryBroker[name].Start(t)
			config := "[ledger]\ndriver = 'none'\n[results]\nmax = '3MiB'\n"
			if name == "cloudflare" {
				testResultsWithoutStore(t, broker, config)
				return
			}
			h := startResultsHost(t, broker, config)
			a := connect(t, client.Options{URLs: []string{h.url}})

			died := a.send("q", client.Message{Job: "alpha", ID: "7", Payload: "bad"})
			a.fails(errorOf(a.Wait(a.ctx, died, nil)), client.ErrFailed, "bad input")
			later := a.send("q", client.Message{Job: "alpha", ID: "7", Payload: "later", Delay: time.Hour})
			byID := client.Sent{Queue: "q", ID: "7"}
			a.isIn(byID, "waiting")
			earlier := a.send("q", client.Message{Job: "alpha", ID: "8", Delay: time.Hour})
			a.gets(a.send("q", client.Message{Job: "alpha", ID: "8", Payload: "twin"}), "alpha twin")
			a.isIn(earlier, "waiting")
			check(t, a.Cancel(a.ctx, earlier))
			a.isIn(earlier, "cancelled")
			h.Must("promote", "q", "7")
			a.gets(byID, "alpha later")
			a.isIn(died, "dead")

			h.Must("pause", "q")
			h.Must("dead", "replay", "q", h.Dead("q")[0].Entry)
			a.isIn(later, "succeeded")
			h.Must("resume", "q")
			hosttest.Eventually(t, sitetest.Patience, "the replay's success", func() bool {
				now, err := a.Status(a.ctx, died)
				return err == nil && now.State == "succeeded"
			})

			first := a.send("q", client.Message{Job: "beta", Key: "k", Payload: "first"})
			duplicate := a.send("q", client.Message{Job: "beta", Headers: map[string]string{"guesthand-key": "k"}, Payload: "second"})
			if first.Duplicate || !duplicate.Duplicate {
				t.Errorf("two sends with one key are %+v and %+v, want the second to be a duplicate", first, duplicate)
			}
			large := a.send("q", client.Message{Job: "beta", Payload: "400000"})
			a.gets(large, strings.Repeat("x", 400_000))
			a.fails(errorOf(a.Wait(a.ctx, a.send("q", client.Message{Job: "beta", Payload: "900000"}), nil)), client.ErrTooLarge, "[results]")

			h.restart()
			a.gets(duplicate, "beta first")
			a.gets(died, "alpha bad")
			if out := h.Must("send", "q", "beta", "--key", "k", "--wait"); out != "beta first" {
				t.Errorf("send --wait of a duplicate printed %q, want the first message's result", out)
			}
			for range 10 {
				a.gets(a.send("q", client.Message{Job: "beta", Payload: "400000"}), strings.Repeat("x", 400_000))
			}
			if now, err := a.Status(a.ctx, large); err == nil && now.State == "succeeded" {
				t.Errorf("the oldest of results with 4 MB is still kept within 3 MiB")
			}
		})
	}
}

// A sender can use an id again that guesthand has made.
func TestGeneratedIDIsSentAgain(t *testing.T) {
	t.Parallel()
	h := startResultsHost(t, sitetest.EveryBroker["embedded"].Start(t), "")
	a := connect(t, client.Options{URLs: []string{h.url}})
	first := a.send("q", client.Message{Job: "alpha", Payload: "first", Delay: time.Hour})
	a.gets(a.send("q", client.Message{Job: "alpha", ID: first.ID, Payload: "second"}), "alpha second")
	a.isIn(first, "waiting")
	h.Must("promote", "q", first.ID)
	a.gets(first, "alpha first")

	h.Must("pause", "q")
	topic := map[string]string{"Topic": "t"}
	old := a.send("q", client.Message{Job: "newest", Headers: topic, Payload: "old"})
	a.send("q", client.Message{Job: "newest", ID: old.ID, Headers: topic, Payload: "new"})
	h.Must("resume", "q")
	a.gets(old, "newest new")
	a.isIn(old, "merged")
}

func testResultsWithoutStore(t *testing.T, broker, config string) {
	s := sitetest.New(t, broker+"[queues.q]\nbroker = 'b'\nlease = '10m'\n[admin]\nlisten = 'none'\n"+config)
	s.Put("alpha.wasm", guest.JavaScript("handler.js", []byte(resultsHandler)))
	if out, stderr, _ := s.Do("check"); !strings.Contains(out+stderr, "only on the host that ran") {
		t.Errorf("check does not say where results are kept:\n%s%s", out, stderr)
	}
	p := s.Start()
	if out := s.Must("send", "q", "alpha", "--header", "Guesthand-Id=7", "--payload", "tea", "--wait"); out != "alpha tea" {
		t.Errorf("send --wait printed %q, want alpha tea", out)
	}
	p.Stop()
	s.Start()
	if row, err := s.Client().End(t.Context(), "q", "7"); err != nil || string(row.Result) != "alpha tea" {
		t.Errorf("after a restart, End() = %+v, %v, want the result alpha tea", row, err)
	}
}

// Merged messages get the result of the one that ran, also if all have the same id.
func TestMergedMessagesGetTheResult(t *testing.T) {
	t.Parallel()
	h := startResultsHost(t, sitetest.EveryBroker["redis"].Start(t), "")
	a := connect(t, client.Options{URLs: []string{h.url}})
	h.Must("pause", "q")
	command := h.Command("send", "q", "newest", "--header", "Topic=t", "--payload", "old", "--wait")
	printed := make(chan string)
	go func() {
		out, err := command.Output()
		printed <- fmt.Sprintf("%s %v", out, err)
	}()
	hosttest.Eventually(t, sitetest.Patience, "the command's message", func() bool { return h.Depth("q") == 1 })
	var all []client.Sent
	for _, payload := range []string{"a", "b", "c"} {
		all = append(all, a.send("q", client.Message{Job: "newest", ID: "doc", Headers: map[string]string{"Topic": "t"}, Payload: payload}))
	}
	h.Must("resume", "q")
	for _, sent := range all {
		a.gets(sent, "newest c")
	}
	a.isIn(all[0], "merged")
	if got := <-printed; got != "newest c <nil>" {
		t.Errorf("send --wait ended with %q, want the result newest c and no error", got)
	}
}

// More clients wait than the host has connections for other requests, and those are still answered.
func TestThousandClientsWait(t *testing.T) {
	t.Parallel()
	h := startResultsHost(t, sitetest.EveryBroker["embedded"].Start(t), "")
	a := connect(t, client.Options{URLs: []string{h.url}})
	h.Must("pause", "q")
	ms := make([]client.Message, 1000)
	for i := range ms {
		ms[i] = client.Message{Job: "alpha", Payload: fmt.Sprint("n", i)}
	}
	sent, err := a.SendMany(a.ctx, "q", ms)
	check(t, err)
	var asked, answered sync.WaitGroup
	for i, one := range sent {
		asked.Add(1)
		answered.Go(func() {
			hasAsked := sync.OnceFunc(asked.Done)
			defer hasAsked()
			ctx := httptrace.WithClientTrace(a.ctx, &httptrace.ClientTrace{WroteHeaders: hasAsked})
			var status int
			var body string
			// While others wait, the host closes a connection that is silent for a second, as on a busy machine.
			for try := 0; status == 0 && try < 5; try++ {
				status, body = get(ctx, h.url+"/v1/messages/"+one.ID+"?queue=q&wait=1m")
			}
			if want := fmt.Sprintf(`"result":"alpha n%d"`, i); status != http.StatusOK || !strings.Contains(body, want) {
				t.Errorf("waiter %d got the status %d and %.300s, want %s", i, status, body, want)
			}
		})
	}
	asked.Wait()
	if status, body := get(a.ctx, h.url+"/healthz"); status != http.StatusOK {
		t.Errorf("/healthz has the status %d beside the waiters: %s", status, body)
	}
	h.Must("resume", "q")
	answered.Wait()
}

// get returns the status 0 and the error if the request fails.
func get(ctx context.Context, address string) (status int, body string) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return 0, err.Error()
	}
	answer, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err != nil {
		return 0, err.Error()
	}
	return answer.StatusCode, string(text)
}

// A proxy loses the first answer to a send with a key, and gives up on the first wait.
func TestResultsBehindABadProxy(t *testing.T) {
	t.Parallel()
	h := startResultsHost(t, sitetest.EveryBroker["embedded"].Start(t), "")
	target, err := url.Parse(h.url)
	check(t, err)
	var sends, waits atomic.Int64
	forward := httputil.NewSingleHostReverseProxy(target)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPost && sends.Add(1) == 1:
			forward.ServeHTTP(httptest.NewRecorder(), r)
			w.WriteHeader(http.StatusBadGateway)
		case r.URL.Query().Has("wait") && waits.Add(1) == 1:
			w.WriteHeader(http.StatusGatewayTimeout)
		default:
			forward.ServeHTTP(w, r)
		}
	}))
	defer proxy.Close()
	a := connect(t, client.Options{URLs: []string{proxy.URL}})
	sent := a.send("q", client.Message{Job: "alpha", ID: "7", Key: "k", Payload: "tea"})
	if sent.Duplicate || sends.Load() != 2 {
		t.Errorf("Send() = %+v after %d tries, want 2 tries and no duplicate", sent, sends.Load())
	}
	if out := h.Must("send", "q", "alpha", "--payload", "cake", "--wait", "--host", proxy.URL); out != "alpha cake" {
		t.Errorf("send --wait printed %q, want alpha cake", out)
	}
	a.gets(sent, "alpha tea")
}

// The time for which a host may hold a wait back does not use up the time for repeats.
func TestWaitLeavesAFrozenHost(t *testing.T) {
	t.Parallel()
	frozen := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer frozen.Close()
	h := startResultsHost(t, sitetest.EveryBroker["embedded"].Start(t), "")
	sent := connect(t, client.Options{URLs: []string{h.url}}).send("q", client.Message{Job: "alpha", Payload: "tea"})
	connect(t, client.Options{URLs: []string{frozen.URL, h.url}, Timeout: 5 * time.Second, RetryFor: 20 * time.Second}).gets(sent, "alpha tea")
}
