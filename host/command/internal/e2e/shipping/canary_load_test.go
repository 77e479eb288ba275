package shipping_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// Three hosts whose slots are all busy get canaries of 10 % that are broken in different ways, and at last one that adds a step.
// `make soak-deploys` runs it on all stores, and compares the job's rate with and without each canary.
func TestCanariesUnderLoad(t *testing.T) {
	if sitetest.Soak() { // otherwise each of the three hosts would give its canary a tenth of the whole machine
		t.Setenv("GOMAXPROCS", fmt.Sprint(max(1, runtime.GOMAXPROCS(0)/3)))
	} else {
		t.Parallel()
	}
	for name, start := range everyStore {
		if name == "redis" || sitetest.Soak() {
			t.Run(name, func(t *testing.T) { canariesUnderLoad(t, start(t)) })
		}
	}
}

func canariesUnderLoad(t *testing.T, store storeServer) {
	orders := newOrderBook(t)
	in := newInstallation(t, store)
	in.startThree(`"5s"`, `"30s"`, "[handlers.work]", fmt.Sprintf("[plans.basic]\nconcurrency = 16\ntimeout = '10m'\nmemory = '64MiB'\nsend = ['q']\n"+
		"http = { allow = [%q], allow_private = ['127.0.0.1'] }\n[handlers.work]", orders.URL))
	s := in.members[0].Site
	s.Write("right", "right")
	s.Write("wrong", "wrong")
	s.Write("job.toml", fmt.Sprintf("send = ['q']\nconfig = { url = %[1]q }\nhttp = { allow = [%[1]q] }", orders.URL))
	s.Must("deploy", writeVersion(s, "steps.js", "old"), "--job", "job", "--plan", "basic", "--sidecar", "job.toml", "--secret-file", "KEY=right")
	stopLoad := orders.keepWaiting(s)
	window := 100
	if sitetest.Soak() {
		window = 5000
		orders.rateOver(window / 4) // the hosts start their instances
	}
	for _, version := range []string{"hangs", "pauses", "crashes", "swells", "mistyped"} {
		without := orders.rateOver(window / 4)
		var flags []string
		if version == "mistyped" {
			flags = []string{"--secret-file", "KEY=wrong"}
		}
		command := beginCanary(s, writeVersion(s, "steps.js", version), "10%", flags...)
		with := orders.rateOver(window)
		s.Must("canary", "job", "--reject")
		command.Wait()
		c := versionsIn(s, "job").Canary
		t.Logf("%s: %.0f messages a second, %.2f of the rate before; %d failures", version, with, with/without, c.Failed)
		if c.Succeeded > 0 || (sitetest.Soak() && (with < 0.7*without || c.Failed == 0)) {
			t.Errorf("the canary %s has %+v and leaves %.2f of the rate, want only failures and at least 0.7", version, c.Counts, with/without)
		}
	}
	s.Must("deploy", writeVersion(s, "steps.js", "adds"), "--job", "job", "--canary", "10%", "--successes", fmt.Sprint(window/10))
	sent := stopLoad()
	hosttest.Eventually(t, 2*sitetest.Patience, "an empty queue", func() bool { return s.Drained("q") })
	if lost := orders.lost(sent); len(lost) > 0 || len(s.Dead("q")) > 0 {
		t.Errorf("of %d orders, these are lost: %v, and there are %d dead letters; want none", sent, lost, len(s.Dead("q")))
	}
	t.Logf("%d orders", sent)
}

// orderBook is the server to which steps.js reports. Each request takes a while, so the hosts' slots bound the job's rate.
type orderBook struct {
	*httptest.Server
	t    *testing.T
	mu   sync.Mutex
	done map[string]string // the version, by step and order
}

func newOrderBook(t *testing.T) *orderBook {
	const answerTime = 150 * time.Millisecond
	b := &orderBook{t: t, done: map[string]string{}}
	b.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		words := strings.Fields(string(body))
		if err != nil || len(words) != 3 {
			http.Error(w, "the request is cut off", http.StatusBadRequest)
			return
		}
		time.Sleep(answerTime)
		b.mu.Lock()
		defer b.mu.Unlock()
		b.done[words[0]+" "+words[1]] = words[2]
	}))
	t.Cleanup(b.Close)
	return b
}

func (b *orderBook) count() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.done)
}

// keepWaiting sends orders, so that some always wait. stop returns how many it has sent.
func (b *orderBook) keepWaiting(s *sitetest.Site) (stop func() int) {
	const waiting, batch = 150, 25
	ctx, cancel := context.WithCancel(b.t.Context())
	var sender sync.WaitGroup
	sent := 0
	client := s.Client()
	sender.Go(func() {
		pace := time.NewTicker(10 * time.Millisecond)
		defer pace.Stop()
		for ; ctx.Err() == nil; <-pace.C {
			if sent-b.count() > waiting {
				continue
			}
			var orders []drivers.Message
			for range batch {
				orders = append(orders, drivers.Message{Job: "job", Payload: fmt.Append(nil, "order ", sent)})
				sent++
			}
			if answers, err := client.Send(context.WithoutCancel(ctx), "q", orders); err != nil || drivers.FirstError(answers) != nil {
				b.t.Errorf("sending orders: %v, %v", err, drivers.FirstError(answers))
				return
			}
		}
	})
	stop = func() int {
		cancel()
		sender.Wait()
		return sent
	}
	b.t.Cleanup(func() { stop() })
	return stop
}

// rateOver returns how many messages a second end, over the next n.
func (b *orderBook) rateOver(n int) float64 {
	b.t.Helper()
	first := b.count()
	took := timeOf(func() {
		hosttest.Eventually(b.t, 2*sitetest.Patience, "the job to go on", func() bool { return b.count() >= first+n })
	})
	return float64(b.count()-first) / took
}

// lost returns the orders that have not run, and those that lack the receipt which their version sends.
func (b *orderBook) lost(sent int) (orders []int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for n := range sent {
		version := b.done[fmt.Sprint("order ", n)]
		if version == "" || (version == "adds" && b.done[fmt.Sprint("receipt ", n)] == "") {
			orders = append(orders, n)
		}
	}
	return orders
}
