package durable_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/signals"
)

// A host is killed while it waits for the label. The next one asks only for the label, with the same key and body.
func TestDurableRunGoesOn(t *testing.T) {
	t.Parallel()
	sitetest.EachBroker(t, func(t *testing.T, broker string) {
		killed := make(chan struct{})
		shop := sitetest.NewShop(t, "charge save label", func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/label" {
				<-killed
			}
		})
		s := sitetest.NewDurableSite(t, broker, shop)
		p := s.Start()
		id := s.SendTo("q", "order", "7")
		hosttest.Eventually(t, 5*sitetest.Patience, "the label to be asked for", func() bool { return shop.Called("7") == "charge label" })
		p.Kill()
		close(killed)
		p = s.Start()
		hosttest.Eventually(t, 5*sitetest.Patience, "the queue to be empty", func() bool { return s.Drained("q") })
		if got := shop.Called("7"); got != "charge label label" {
			t.Errorf("calls: %s", got)
		}
		shop.Check(t)
		if got := sitetest.History(s.Runs("--id", id), 0); got != "1 stalled/none, 2 success/acked" {
			t.Errorf("runs: %s", got)
		}
		if p.Count("charge: ") != 0 || p.Count("label: ") != 1 {
			t.Error("the second run logged what the first one did")
		}
	})
}

// The label is refused until the message is dead. After a replay, the card is not charged again.
func TestDurableDeadLetterGoesOn(t *testing.T) {
	t.Parallel()
	sitetest.EachBroker(t, func(t *testing.T, broker string) {
		var open atomic.Bool
		shop := sitetest.NewShop(t, "charge save label", func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/label" && !open.Load() {
				w.WriteHeader(http.StatusUnprocessableEntity)
			}
		})
		s := sitetest.NewDurableSite(t, broker, shop)
		s.Start()
		id := s.SendTo("q", "order", "7")
		hosttest.Eventually(t, 5*sitetest.Patience, "the dead letter", func() bool { return len(s.Dead("q")) == 1 })
		open.Store(true)
		s.Must("dead", "replay", "q", id)
		hosttest.Eventually(t, sitetest.Patience, "the queue to be empty", func() bool { return s.Drained("q") })
		if got := shop.Called("7"); got != "charge label label label label" {
			t.Errorf("calls: %s", got)
		}
		if rows := s.Runs("--id", id); rows[0].Outcome != "success" || len(rows) != 4 {
			t.Errorf("runs: %s", sitetest.History(rows, 0))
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
			shop := sitetest.NewShop(t, "charge save label mail", func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/charge" && charges.Add(1) == 1 {
					<-suspended
				}
			})
			broker := sitetest.EveryBroker[name].Start(t)
			one, other := sitetest.NewDurableSite(t, broker, shop), sitetest.NewDurableSite(t, broker, shop)
			p := one.Start()
			one.SendTo("q", "order", "7")
			hosttest.Eventually(t, 5*sitetest.Patience, "the charge", func() bool { return charges.Load() == 1 })
			p.Signal(syscall.SIGSTOP)
			hosttest.Eventually(t, sitetest.Patience, "the host to stand still", p.Suspended)
			close(suspended)
			other.Start()
			hosttest.Eventually(t, 5*sitetest.Patience, "the other host to finish", func() bool { return other.Drained("q") })
			p.Signal(syscall.SIGCONT)
			hosttest.Eventually(t, sitetest.Patience, "the first host to notice", func() bool { return len(one.Runs("--here")) == 1 })
			if got := shop.Called("7"); got != "charge charge label mail" {
				t.Errorf("calls: %s", got)
			}
			shop.Check(t)
		})
	}
}

// A handler is replaced while a message waits for its label. The new version would have charged something else, so the old
// one finishes the message. Without the old one, the message dies.
func TestDurableRunAndNewVersion(t *testing.T) {
	t.Parallel()
	next := sitetest.BuildGuest(t, "order", "-ldflags=-X main.version=two")
	for _, old := range []string{"kept", "unreadable at first", "gone"} {
		t.Run(old, func(t *testing.T) {
			t.Parallel()
			kept := old != "gone"
			killed := make(chan struct{})
			shop := sitetest.NewShop(t, "charge save label", func(_ http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/label" {
					<-killed
				}
			})
			s := sitetest.NewDurableSite(t, sitetest.Embedded, shop)
			p := s.Start()
			s.SendTo("q", "order", "7")
			hosttest.Eventually(t, 5*sitetest.Patience, "the label to be asked for", func() bool { return shop.Called("7") == "charge label" })
			p.Kill()
			close(killed)
			hosttest.Install(t, filepath.Join(s.Dir, "plugins"), "order", next)
			modules := filepath.Join(s.Dir, "data", "modules")
			if old != "kept" {
				if err := errors.Join(os.Rename(modules, modules+".away"), os.RemoveAll(filepath.Join(s.Dir, "data", "versions"))); err != nil {
					t.Fatal(err)
				}
			}
			if old == "unreadable at first" {
				s.Write("data/modules", "not a directory")
				p = s.Start()
				s.AwaitLoaded("order") // the new version may take minutes to compile
				p.WaitFor("could not load the version of the message's earlier runs")
				if err := errors.Join(os.Symlink(modules+".away", modules+".link"), os.Rename(modules+".link", modules)); err != nil {
					t.Fatal(err)
				}
			} else {
				p = s.Start()
			}
			hosttest.Eventually(t, 5*sitetest.Patience, "the queue to be empty", func() bool { return s.Drained("q") })
			shop.Check(t)
			if hints := p.Find(1, "durable.reads"); len(hints) > 0 {
				t.Errorf("no answer was at fault, but the host logged %s", hints[0])
			}
			calls, letters := shop.Called("7"), s.Dead("q")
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
	sitetest.EachBroker(t, func(t *testing.T, broker string) {
		shop := sitetest.NewShop(t, "charge sleep=72h mail", nil)
		s := sitetest.NewDurableSite(t, broker, shop)
		p := s.Start()
		id := s.SendTo("q", "order", "7")
		hosttest.Eventually(t, 5*sitetest.Patience, "the message to be put back", func() bool { return len(s.Runs("--id", id)) == 1 })
		p.Kill()
		s.Start()
		s.Must("promote", "q", id)
		hosttest.Eventually(t, 5*sitetest.Patience, "the queue to be empty", func() bool { return s.Drained("q") })
		if got := shop.Called("7"); got != "charge mail" {
			t.Errorf("calls: %s", got)
		}
		if got := sitetest.History(s.Runs("--id", id), 0); got != "1 delay/delayed, 2 success/acked" {
			t.Errorf("runs: %s", got)
		}
	})
}

// A sleep of a minute outlives its host, and ends on another one.
func TestDurableSleepOfAMinute(t *testing.T) {
	if !sitetest.Soak() {
		t.Skip("GUESTHAND_SOAK is not set: make soak-durable runs this")
	}
	t.Parallel()
	shop, broker := sitetest.NewShop(t, "charge sleep=1m mail", nil), sitetest.EveryBroker["nats"].Start(t)
	one, other := sitetest.NewDurableSite(t, broker, shop), sitetest.NewDurableSite(t, broker, shop)
	p, began := one.Start(), time.Now()
	id := one.SendTo("q", "order", "7")
	hosttest.Eventually(t, 5*sitetest.Patience, "the sleep", func() bool { return len(one.Runs("--id", id)) == 1 })
	p.Kill()
	other.Start()
	shop.AwaitCalls(t, other, "7", "charge mail")
	if took := time.Since(began); took < time.Minute {
		t.Errorf("it took only %s", took)
	}
}

// A version with a bug charges the cards and crashes. After the fix, its dead letters go on. Only one that is replayed
// with --from-start is charged again.
func TestDurableBadVersion(t *testing.T) {
	t.Parallel()
	shop := sitetest.NewShop(t, "charge save label mail", nil)
	s := sitetest.NewDurableSite(t, sitetest.Embedded, shop)
	plugins := filepath.Join(s.Dir, "plugins")
	hosttest.Install(t, plugins, "order", sitetest.BuildGuest(t, "order", "-ldflags=-X main.broken=label"))
	p := s.Start()
	s.SendTo("q", "order", "1")
	again := s.SendTo("q", "order", "2")
	hosttest.Eventually(t, 5*sitetest.Patience, "the dead letters", func() bool { return len(s.Dead("q")) == 2 })
	p.Stop()
	if _, stderr, status := s.Do("dead", "replay", "q", again, "typo", "--from-start"); status == 0 || !strings.Contains(stderr, "no dead letter typo") {
		t.Errorf("an unknown id: status %d, %s", status, stderr)
	}
	hosttest.Install(t, plugins, "order", sitetest.OrderGuest(t))
	s.Start()
	s.AwaitLoaded("order")
	s.Must("dead", "replay", "q", again, "--from-start")
	s.Must("dead", "replay", "q", "--all")
	shop.AwaitCalls(t, s, "1", "charge label mail")
	shop.AwaitCalls(t, s, "2", "charge charge label mail")
}

// A handler waits for a signal, whose payload is its next step. The signal may also come first, or while no host runs.
func TestSignal(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"embedded", "nats", "redis", "postgres"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			shop := sitetest.NewShop(t, "charge await=168h", nil)
			s := sitetest.NewDurableSite(t, sitetest.EveryBroker[name].Start(t), shop)
			p := s.Start()
			s.Must("signal", "q", "approval/early", "--payload", "label")
			early := s.SendTo("q", "order", "early")
			id := s.SendTo("q", "order", "7")
			s.SendTo("q", "order", "offline")
			hosttest.Eventually(t, 5*sitetest.Patience, "both to wait", func() bool { return len(s.Runs("--outcome", "delay")) == 2 })
			s.Ran(early)
			hosttest.Eventually(t, sitetest.Patience, "a signal's name", func() bool { // it is missing during a check
				return strings.Contains(s.Must("runs", "--waiting"), "approval/")
			})
			p.Stop()
			s.Must("signal", "q", "approval/offline", "--payload", "mail")
			s.Start()
			if out := s.Must("signal", "q", "approval/7", "--payload", "refund", "--json"); !strings.Contains(out, id) {
				t.Errorf("the signal went to %s", out)
			}
			shop.AwaitCalls(t, s, "7", "charge refund")
			shop.AwaitCalls(t, s, "early", "charge label")
			shop.AwaitCalls(t, s, "offline", "charge mail")
			all := sitetest.Lines[signals.Trace](t, s.Must("signals", "q", "--json"))
			if len(all) != 3 || all[0].Name != "approval/7" || all[0].Sender != "[socket]" || all[0].Waited[0] != id ||
				all[1].Waiting != 1 || all[1].Sender == "[socket]" || all[2].Waiting != 0 || all[0].Message != nil {
				t.Errorf("the traces of the signals are %+v", all)
			}
			s.Says("signals q --search EARLY", 0, "approval/early  [socket]  none")
		})
	}
}

// The wait ends without a signal, and so does the message. Checks for the signal are not runs, and retries do not wait
// again. A replay of the dead letter gets a signal that came late.
func TestSignalThatComesLate(t *testing.T) {
	t.Parallel()
	shop := sitetest.NewShop(t, "charge await=5s", nil)
	s := sitetest.NewDurableSite(t, sitetest.Embedded, shop)
	s.Start()
	id := s.SendTo("q", "order", "7")
	shop.AwaitCalls(t, s, "7", "charge")
	letters := s.Dead("q")
	if len(letters) != 1 || letters[0].Tally.Delays > 1 || !strings.Contains(letters[0].Reason, "await approval/7: timed out") {
		t.Fatalf("dead letters: %+v", letters)
	}
	s.Must("signal", "q", "approval/7", "--payload", "label")
	s.Must("dead", "replay", "q", id)
	shop.AwaitCalls(t, s, "7", "charge label")
}

// Another program sends a message without an id and a time to RabbitMQ. It finds its journal after a crash. It also finds
// its signal, although this broker cannot wake a message.
func TestDurableOnRabbitMQ(t *testing.T) {
	t.Parallel()
	url := sitetest.RabbitURL(t)
	killed := make(chan struct{})
	shop := sitetest.NewShop(t, "charge label await=1h", func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/label" {
			<-killed
		}
	})
	s := sitetest.NewDurableSite(t, fmt.Sprintf("[brokers.b]\ndriver = 'rabbitmq'\nurl = %q\n[brokers.s]\ndriver = 'embedded'", url), shop,
		"[store]", "[store]\nbroker = 's'")
	p := s.Start()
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
	hosttest.Eventually(t, 5*sitetest.Patience, "the label to be asked for", func() bool { return shop.Called("7") == "charge label" })
	p.Kill()
	close(killed)
	s.Start()
	hosttest.Eventually(t, 5*sitetest.Patience, "the wait", func() bool { return len(s.Runs("--outcome", "delay")) == 1 })
	s.Must("signal", "q", "approval/7", "--payload", "mail")
	hosttest.Eventually(t, sitetest.Patience, "the mail", func() bool { return strings.HasSuffix(shop.Called("7"), "mail") })
	shop.Check(t)
}
