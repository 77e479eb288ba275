package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/host/hosttest"
)

const durableConfig = `
drain = "300ms"
%[1]s
[store]
key = "file:store.key"
[queues.q]
broker = "b"
concurrency = 4
lease = "10s"
retry = { max_attempts = 3, base = "20ms", max_stalls = 100000 }
[handlers.order]
durable = true
start_timeout = "2m"
kv = {}
config = { shop = "%[2]s", steps = "%[3]s" }
http = { allow = ["%[2]s"], allow_private = ["127.0.0.1"] }
[admin]
listen = "none"
`

// newDurableSite returns a site with the handler order. changes are pairs of old and new text for its configuration.
func newDurableSite(t *testing.T, broker string, shop *shop, changes ...string) *site {
	s := newSite(t, "")
	s.write("store.key", "sixteen or more random characters")
	s.write("config.toml", fmt.Sprintf(strings.NewReplacer(changes...).Replace(durableConfig), broker, shop.URL, strings.Join(shop.steps, " ")))
	hosttest.Install(t, filepath.Join(s.dir, "plugins"), "order", orderGuest(t))
	return s
}

var buildOrder = struct {
	sync.Mutex
	wasm []byte
}{}

func orderGuest(t *testing.T) []byte {
	buildOrder.Lock()
	defer buildOrder.Unlock()
	if buildOrder.wasm == nil {
		buildOrder.wasm = buildGuest(t, "order")
	}
	return buildOrder.wasm
}

// shop remembers the requests for each order.
type shop struct {
	*httptest.Server
	steps []string
	// answer decides about a request. If it is nil, the answer is 200.
	answer func(w http.ResponseWriter, r *http.Request)

	mu    sync.Mutex
	calls map[string][]string // paths by order
	first map[string]string   // key and body of the first request, by order and path
	wrong []string
}

func newShop(t *testing.T, steps string, answer func(http.ResponseWriter, *http.Request)) *shop {
	s := &shop{steps: strings.Fields(steps), answer: answer, calls: map[string][]string{}, first: map[string]string{}}
	s.Server = httptest.NewServer(s)
	t.Cleanup(s.Close)
	return s
}

func (s *shop) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the host was killed during the request
	}
	s.note(strings.TrimPrefix(r.URL.Path, "/"), r.Header.Get("Idempotency-Key"), string(body))
	if s.answer != nil {
		s.answer(w, r)
	}
}

// note checks a request. It may only repeat the latest one for the order, with the same key and body.
func (s *shop) note(step, key, body string) {
	order, _, _ := strings.Cut(body, " ")
	s.mu.Lock()
	defer s.mu.Unlock()
	calls := s.calls[order]
	if slices.Contains(calls, step) && calls[len(calls)-1] != step {
		s.wrong = append(s.wrong, fmt.Sprintf("%s: %s was asked for again after %v", order, step, calls))
	}
	request := key + " " + body
	if first, again := s.first[order+step]; again && first != request || key == "" {
		s.wrong = append(s.wrong, fmt.Sprintf("%s: %s was %q and is %q", order, step, first, request))
	} else {
		s.first[order+step] = request
	}
	s.calls[order] = append(calls, step)
}

func (s *shop) called(order string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.calls[order], " ")
}

func (s *shop) check(t *testing.T) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, text := range s.wrong {
		t.Error(text)
	}
}

// A host is killed while it waits for the label. The next one asks only for the label, with the same key and body.
func TestDurableRunGoesOn(t *testing.T) {
	t.Parallel()
	eachBroker(t, func(t *testing.T, broker string) {
		killed := make(chan struct{})
		shop := newShop(t, "charge save label", func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/label" {
				<-killed
			}
		})
		s := newDurableSite(t, broker, shop)
		p := s.start()
		id := s.sendTo("q", "order", "7")
		hosttest.Eventually(t, 5*patience, "the label to be asked for", func() bool { return shop.called("7") == "charge label" })
		p.kill()
		close(killed)
		p = s.start()
		hosttest.Eventually(t, 5*patience, "the queue to be empty", func() bool { return s.drained("q") })
		if got := shop.called("7"); got != "charge label label" {
			t.Errorf("calls: %s", got)
		}
		shop.check(t)
		if got := history(s.runs("--id", id), 0); got != "1 stalled/none, 2 success/acked" {
			t.Errorf("runs: %s", got)
		}
		if p.count("charge: ") != 0 || p.count("label: ") != 1 {
			t.Error("the second run logged what the first one did")
		}
	})
}

// The label is refused until the message is dead. After a replay, the card is not charged again.
func TestDurableDeadLetterGoesOn(t *testing.T) {
	t.Parallel()
	eachBroker(t, func(t *testing.T, broker string) {
		var open atomic.Bool
		shop := newShop(t, "charge save label", func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/label" && !open.Load() {
				w.WriteHeader(http.StatusUnprocessableEntity)
			}
		})
		s := newDurableSite(t, broker, shop)
		s.start()
		id := s.sendTo("q", "order", "7")
		hosttest.Eventually(t, 5*patience, "the dead letter", func() bool { return len(s.dead("q")) == 1 })
		open.Store(true)
		s.must("dead", "replay", "q", id)
		hosttest.Eventually(t, patience, "the queue to be empty", func() bool { return s.drained("q") })
		if got := shop.called("7"); got != "charge label label label label" {
			t.Errorf("calls: %s", got)
		}
		if rows := s.runs("--id", id); rows[0].Outcome != "success" || len(rows) != 4 {
			t.Errorf("runs: %s", history(rows, 0))
		}
	})
}

// A host is suspended during a request for longer than its leases. When it continues, another host has gone on, and it
// asks for nothing more.
func TestDurableHostThatWasSuspended(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"nats", "redis", "postgres"} { // other brokers take minutes to notice
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var charges atomic.Int32
			suspended := make(chan struct{})
			shop := newShop(t, "charge save label mail", func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/charge" && charges.Add(1) == 1 {
					<-suspended
				}
			})
			broker := everyBroker[name].start(t)
			one, other := newDurableSite(t, broker, shop), newDurableSite(t, broker, shop)
			p := one.start()
			one.sendTo("q", "order", "7")
			hosttest.Eventually(t, 5*patience, "the charge", func() bool { return charges.Load() == 1 })
			p.signal(syscall.SIGSTOP)
			hosttest.Eventually(t, patience, "the host to stand still", p.suspended)
			close(suspended)
			other.start()
			hosttest.Eventually(t, 5*patience, "the other host to finish", func() bool { return other.drained("q") })
			p.signal(syscall.SIGCONT)
			hosttest.Eventually(t, patience, "the first host to notice", func() bool { return len(one.runs("--here")) == 1 })
			if got := shop.called("7"); got != "charge charge label mail" {
				t.Errorf("calls: %s", got)
			}
			shop.check(t)
		})
	}
}

// suspended reports whether all threads stand still. After SIGSTOP, a busy machine may let some of them run for a while.
func (p *process) suspended() bool {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.cmd.Process.Pid))
	if err != nil || len(threads) == 0 {
		p.t.Fatalf("no threads in /proc: %v", err)
	}
	for _, file := range threads {
		stat, err := os.ReadFile(file)
		if _, state, _ := strings.Cut(string(stat), ") "); err == nil && !strings.HasPrefix(state, "T") {
			return false
		}
	}
	return true
}

// A handler is replaced while a message waits for its label. The new version would have charged something else, so the old
// one finishes the message. Without the old one, the message dies.
func TestDurableRunAndNewVersion(t *testing.T) {
	t.Parallel()
	next := buildGuest(t, "order", "-ldflags=-X main.version=two")
	for _, old := range []string{"kept", "unreadable at first", "gone"} {
		t.Run(old, func(t *testing.T) {
			t.Parallel()
			kept := old != "gone"
			killed := make(chan struct{})
			shop := newShop(t, "charge save label", func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/label" {
					<-killed
				}
			})
			s := newDurableSite(t, embedded, shop)
			p := s.start()
			s.sendTo("q", "order", "7")
			hosttest.Eventually(t, 5*patience, "the label to be asked for", func() bool { return shop.called("7") == "charge label" })
			p.kill()
			close(killed)
			hosttest.Install(t, filepath.Join(s.dir, "plugins"), "order", next)
			modules := filepath.Join(s.dir, "data", "modules")
			if old != "kept" {
				if err := os.Rename(modules, modules+".away"); err != nil {
					t.Fatal(err)
				}
			}
			if old == "unreadable at first" {
				s.write("data/modules", "not a directory")
				p = s.start()
				p.waitFor("could not load the version of the message's earlier runs")
				if err := errors.Join(os.Symlink(modules+".away", modules+".link"), os.Rename(modules+".link", modules)); err != nil {
					t.Fatal(err)
				}
			} else {
				p = s.start()
			}
			hosttest.Eventually(t, 5*patience, "the queue to be empty", func() bool { return s.drained("q") })
			shop.check(t)
			if hints := p.find(1, "durable.reads"); len(hints) > 0 {
				t.Errorf("no answer was at fault, but the host logged %s", hints[0])
			}
			calls, letters := shop.called("7"), s.dead("q")
			if kept && (calls != "charge label label" || len(letters) != 0) {
				t.Errorf("calls: %s; %d dead letters", calls, len(letters))
			}
			if !kept && (calls != "charge label" || len(letters) != 1 || !strings.Contains(letters[0].Reason, "this host does not have that version") ||
				strings.Count(letters[0].Reason, "POST "+shop.URL+"/charge [") != 2) {
				t.Errorf("calls: %s; dead letters %+v", calls, letters)
			}
		})
	}
}

// A handler sleeps for three days. Meanwhile it needs no worker, and even its host may die. The test does not wait that long.
func TestDurableSleep(t *testing.T) {
	t.Parallel()
	eachBroker(t, func(t *testing.T, broker string) {
		shop := newShop(t, "charge sleep=72h mail", nil)
		s := newDurableSite(t, broker, shop)
		p := s.start()
		id := s.sendTo("q", "order", "7")
		hosttest.Eventually(t, 5*patience, "the message to be put back", func() bool { return len(s.runs("--id", id)) == 1 })
		p.kill()
		s.start()
		s.must("promote", "q", id)
		hosttest.Eventually(t, 5*patience, "the queue to be empty", func() bool { return s.drained("q") })
		if got := shop.called("7"); got != "charge mail" {
			t.Errorf("calls: %s", got)
		}
		if got := history(s.runs("--id", id), 0); got != "1 delay/delayed, 2 success/acked" {
			t.Errorf("runs: %s", got)
		}
	})
}

// awaitCalls waits until the queue is empty, and checks the requests for an order.
func (s *shop) awaitCalls(t *testing.T, host *site, order, want string) {
	t.Helper()
	hosttest.Eventually(t, 5*patience, "the queue to be empty", func() bool { return host.drained("q") })
	if got := s.called(order); got != want {
		t.Errorf("calls for %s: %s, want %s", order, got, want)
	}
}

// A sleep of a minute outlives its host, and ends on another one.
func TestDurableSleepOfAMinute(t *testing.T) {
	if !soak() {
		t.Skip("GUESTHAND_SOAK is not set: make soak-durable runs this")
	}
	t.Parallel()
	shop, broker := newShop(t, "charge sleep=1m mail", nil), everyBroker["nats"].start(t)
	one, other := newDurableSite(t, broker, shop), newDurableSite(t, broker, shop)
	p, began := one.start(), time.Now()
	id := one.sendTo("q", "order", "7")
	hosttest.Eventually(t, 5*patience, "the sleep", func() bool { return len(one.runs("--id", id)) == 1 })
	p.kill()
	other.start()
	shop.awaitCalls(t, other, "7", "charge mail")
	if took := time.Since(began); took < time.Minute {
		t.Errorf("it took only %s", took)
	}
}

// A version with a bug charges the cards and crashes. After the fix, its dead letters go on. Only one that is replayed
// with --from-start is charged again.
func TestDurableBadVersion(t *testing.T) {
	t.Parallel()
	shop := newShop(t, "charge save label mail", nil)
	s := newDurableSite(t, embedded, shop)
	plugins := filepath.Join(s.dir, "plugins")
	hosttest.Install(t, plugins, "order", buildGuest(t, "order", "-ldflags=-X main.broken=label"))
	p := s.start()
	s.sendTo("q", "order", "1")
	again := s.sendTo("q", "order", "2")
	hosttest.Eventually(t, 5*patience, "the dead letters", func() bool { return len(s.dead("q")) == 2 })
	p.stop()
	if _, talk, status := s.do("dead", "replay", "q", again, "typo", "--from-start"); status == 0 || !strings.Contains(talk, "no dead letter typo") {
		t.Errorf("an unknown id: status %d, %s", status, talk)
	}
	hosttest.Install(t, plugins, "order", orderGuest(t))
	s.start()
	s.must("dead", "replay", "q", again, "--from-start")
	s.must("dead", "replay", "q", "--all")
	shop.awaitCalls(t, s, "1", "charge label mail")
	shop.awaitCalls(t, s, "2", "charge charge label mail")
}

// A handler waits for a signal, whose payload is its next step. The signal may also come first, or while no host runs.
func TestSignal(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"embedded", "nats", "redis", "postgres"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			shop := newShop(t, "charge await=168h", nil)
			s := newDurableSite(t, everyBroker[name].start(t), shop)
			p := s.start()
			s.must("signal", "q", "approval/early", "--payload", "label")
			early := s.sendTo("q", "order", "early")
			id := s.sendTo("q", "order", "7")
			s.sendTo("q", "order", "offline")
			hosttest.Eventually(t, 5*patience, "both to wait", func() bool { return len(s.runs("--outcome", "delay")) == 2 })
			s.ran(early)
			hosttest.Eventually(t, patience, "a signal's name", func() bool { // it is missing during a check
				return strings.Contains(s.must("runs", "--waiting"), "approval/")
			})
			p.stop()
			s.must("signal", "q", "approval/offline", "--payload", "mail")
			s.start()
			if out := s.must("signal", "q", "approval/7", "--payload", "refund", "--json"); !strings.Contains(out, id) {
				t.Errorf("the signal went to %s", out)
			}
			shop.awaitCalls(t, s, "7", "charge refund")
			shop.awaitCalls(t, s, "early", "charge label")
			shop.awaitCalls(t, s, "offline", "charge mail")
		})
	}
}

// The wait ends without a signal, and so does the message. Checks for the signal are not runs, and retries do not wait
// again. A replay of the dead letter gets a signal that came late.
func TestSignalThatComesLate(t *testing.T) {
	t.Parallel()
	shop := newShop(t, "charge await=5s", nil)
	s := newDurableSite(t, embedded, shop)
	s.start()
	id := s.sendTo("q", "order", "7")
	shop.awaitCalls(t, s, "7", "charge")
	letters := s.dead("q")
	if len(letters) != 1 || letters[0].Tally.Delays > 1 || !strings.Contains(letters[0].Reason, "await approval/7: timed out") {
		t.Fatalf("dead letters: %+v", letters)
	}
	s.must("signal", "q", "approval/7", "--payload", "label")
	s.must("dead", "replay", "q", id)
	shop.awaitCalls(t, s, "7", "charge label")
}

// Another program sends a message without an id and a time to RabbitMQ. It finds its journal after a crash. It also finds
// its signal, although this broker cannot wake a message.
func TestDurableOnRabbitMQ(t *testing.T) {
	t.Parallel()
	url := rabbitURL(t)
	killed := make(chan struct{})
	shop := newShop(t, "charge label await=1h", func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/label" {
			<-killed
		}
	})
	s := newDurableSite(t, fmt.Sprintf("[brokers.b]\ndriver = 'rabbitmq'\nurl = %q\n[brokers.s]\ndriver = 'embedded'", url), shop,
		"[store]", "[store]\nbroker = 's'")
	p := s.start()
	conn, err := amqp.Dial(url)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Publish("", "guesthand.q", false, false, amqp.Publishing{Type: "order", Body: []byte("7")})
	}
	if err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, 5*patience, "the label to be asked for", func() bool { return shop.called("7") == "charge label" })
	p.kill()
	close(killed)
	s.start()
	hosttest.Eventually(t, 5*patience, "the wait", func() bool { return len(s.runs("--outcome", "delay")) == 1 })
	s.must("signal", "q", "approval/7", "--payload", "mail")
	hosttest.Eventually(t, patience, "the mail", func() bool { return strings.HasSuffix(shop.called("7"), "mail") })
	shop.check(t)
}
