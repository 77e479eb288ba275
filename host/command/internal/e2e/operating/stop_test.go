package operating_test

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// Ctrl-C ends the command while it reads a payload from the terminal.
func TestStopWhileReadingAPayload(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.PlainConfig)
	c := s.Command("send", "q", "puppet", "--payload", "@-")
	in, err := c.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	p := s.Launch(c)
	if _, err := in.Write(make([]byte, 1<<20)); err != nil { // more than fits into a pipe, so the command is reading
		t.Fatal(err)
	}
	p.Signal(syscall.SIGINT)
	if status := p.Wait(); status != sitetest.ExitNotFine || p.Count("stopped while reading the payload") != 1 {
		t.Errorf("status %d: %s", status, p.Tail())
	}
}

// The host does not miss a signal that comes while it reads its configuration.
func TestStopWhileReadingTheConfiguration(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.PlainConfig)
	c := s.Command("run", "-c", "/dev/stdin")
	in, err := c.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	p := s.Launch(c)
	text := fmt.Sprintf("data = %q\nplugins = %q\n%s", filepath.Join(s.Dir, "data"), filepath.Join(s.Dir, "plugins"), sitetest.PlainConfig)
	if _, err := io.WriteString(in, text+strings.Repeat("\n", 256<<10)); err != nil { // more than fits into a pipe
		t.Fatal(err)
	}
	p.Signal(syscall.SIGTERM)
	in.Close()
	if status := p.Wait(); status != 0 {
		t.Errorf("status %d: %s", status, p.Tail())
	}
}

// slowStart returns the address of a broker that accepts connections but never answers. met reports the first
// connection.
func slowStart(t *testing.T) (url string, met <-chan struct{}) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	first := make(chan struct{}, 1)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			t.Cleanup(func() { conn.Close() })
			select {
			case first <- struct{}{}:
			default:
			}
		}
	}()
	return "nats://" + l.Addr().String(), first
}

func TestStopWhileOpening(t *testing.T) {
	t.Parallel()
	url, met := slowStart(t)
	s := sitetest.New(t, fmt.Sprintf("[brokers.b]\ndriver = \"nats\"\nurl = %q\n[queues.q]\nbroker = \"b\"\n", url))
	p := s.Launch(s.Command("run"))
	<-met
	p.Signal(syscall.SIGTERM)
	if status := p.Wait(); status != 0 {
		t.Errorf("status %d\n%s", status, p.Tail())
	}
}

func TestSecondSignal(t *testing.T) {
	t.Parallel()
	t.Run("while runs drain", func(t *testing.T) {
		s := sitetest.New(t, sitetest.PlainConfig)
		s.Puppet("puppet")
		p := s.Start()
		s.Must("send", "q", "puppet", "--payload", "hang")
		p.WaitFor("puppet hangs")
		p.Signal(syscall.SIGTERM)
		p.WaitFor("draining")
		p.Insist(syscall.SIGTERM)
		if status := p.Wait(); status != 128+15 {
			t.Errorf("status %d", status)
		}
	})
	t.Run("while a reload takes its time", func(t *testing.T) {
		s := sitetest.New(t, sitetest.PlainConfig+"[handlers.slow]\nstart_timeout = \"1s\"\n")
		slow, err := os.ReadFile(filepath.Join(hosttest.Root(), "host", "internal", "sandbox", "engine", "testdata", "init_loop.wasm"))
		if err != nil {
			t.Fatal(err)
		}
		s.Puppet("puppet")
		p := s.Start()
		s.Must("send", "q", "puppet", "--payload", "hang") // something that the host must wait for
		p.WaitFor("puppet hangs")
		hosttest.Install(t, filepath.Join(s.Dir, "plugins"), "slow", slow)
		hosttest.Eventually(t, sitetest.Patience, "the module to be refused", func() bool {
			status, err := s.Get("/v1/handlers")
			return err == nil && strings.Contains(status, `"pending":false`) && strings.Contains(status, "start_timeout")
		})
		s.Write("config.toml", sitetest.PlainConfig+"[handlers.slow]\nstart_timeout = \"10m\"\n")
		p.Signal(syscall.SIGHUP)
		p.WaitFor("reloading")
		p.Signal(syscall.SIGINT)
		p.WaitFor("draining")
		p.Insist(syscall.SIGINT)
		if status := p.Wait(); status != 128+2 {
			t.Errorf("status %d\n%s", status, p.Tail())
		}
	})
}

// A host stops at once, even while it is starting a module.
func TestStopWhileAModuleStarts(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.PlainConfig+"[handlers.slow]\nstart_timeout = \"10m\"\n")
	slow, err := os.ReadFile(filepath.Join(hosttest.Root(), "host", "internal", "sandbox", "engine", "testdata", "init_loop.wasm"))
	if err != nil {
		t.Fatal(err)
	}
	p := s.Start()
	hosttest.Install(t, filepath.Join(s.Dir, "plugins"), "slow", slow)
	hosttest.Eventually(t, sitetest.Patience, "the module to be loading", func() bool {
		status, err := s.Get("/v1/handlers")
		return err == nil && strings.Contains(status, `"pending":true`)
	})
	p.Stop()
}

func TestRefusalsExitAlikeWithAndWithoutAHost(t *testing.T) {
	t.Parallel()
	embedded := strings.Replace(sitetest.PlainConfig, `driver = "memory"`, "driver = \"embedded\"\ndir = \"data/b\"", 1)
	s := sitetest.New(t, embedded+"[ledger]\ndriver = \"none\"\n[results]\nkeep = \"off\"\n")
	asked := map[string][]string{
		"an unknown queue":     {"dead", "list", "nosuch"},
		"an unknown queue too": {"send", "nosuch", "j"},
		"no such letter":       {"dead", "show", "q", "nosuch"},
		"no ledger":            {"runs"},
	}
	without := map[string]int{}
	for what, args := range asked {
		_, _, without[what] = s.Do(args...)
	}
	s.Start()
	for what, args := range asked {
		_, stderr, status := s.Do(args...)
		if status != without[what] || status == 0 || status == sitetest.ExitUnreachable {
			t.Errorf("%s: status %d with a host, %d without: %s", what, status, without[what], stderr)
		}
	}
	// This needs a running host, because the exit status is different without one.
	if _, stderr, status := s.Do("send", "q", "j", "--wait", "--timeout", "1s"); status != sitetest.ExitNotFine {
		t.Errorf("waiting on no ledger: status %d: %s", status, stderr)
	}
	if depth := s.Queue("q").Depth; depth != 0 {
		t.Errorf("%d messages were sent although the command could not wait for them", depth)
	}
}

func TestCheckOfABadConfiguration(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, "[queues.q]\nbroker = \"nowhere\"\n")
	for _, args := range [][]string{{"check"}, {"check", "--json"}} {
		if _, _, status := s.Do(args...); status != sitetest.ExitUsage {
			t.Errorf("%v: status %d", args, status)
		}
	}
}

// check warns if an existing consumer gives up before the retry policy does.
func TestCheckSeesMaxDeliver(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t)
	nc, err := nats.Connect(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := js.CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{Durable: "workers", AckPolicy: jetstream.AckExplicitPolicy, MaxDeliver: 3}); err != nil {
		t.Fatal(err)
	}
	s := sitetest.New(t, fmt.Sprintf("[brokers.b]\ndriver = \"nats\"\nurl = %q\n[queues.q]\nbroker = \"b\"\nretry = { max_attempts = 10 }\n[queues.q.nats]\nstream = \"ORDERS\"\nsubject = \"orders.>\"\nconsumer = \"workers\"\n", server.URL))
	if out := s.Must("check"); !strings.Contains(out, "max_deliver of consumer workers is 3, and the policy allows 10 attempts") {
		t.Errorf("check does not report it:\n%s", out)
	}
}
