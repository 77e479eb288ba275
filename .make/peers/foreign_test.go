package peers_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const foreignStream, foreignConsumer = "ORDERS", "workers"

// longestDrain ends a measurement whose program does not work.
const longestDrain = 2 * time.Minute

// foreign fills a stream as another program would, lets drain empty it, and deletes the stream.
// It returns the messages a second between the first and the last acknowledgement, as the server counts them.
func (p *natsPeer) foreign(count int, drain func(jetstream.Stream) (stop func())) float64 {
	p.t.Helper()
	ctx := p.t.Context()
	s, err := p.js.CreateStream(ctx, jetstream.StreamConfig{Name: foreignStream, Subjects: []string{"orders.>"},
		Retention: jetstream.WorkQueuePolicy})
	if err != nil {
		p.t.Fatal(err)
	}
	defer func() {
		if err := p.js.DeleteStream(context.Background(), foreignStream); err != nil {
			p.t.Error(err)
		}
	}()
	p.fill(count, func(_ int, payload []byte) *nats.Msg { return &nats.Msg{Subject: "orders.new", Data: payload} })
	stop := drain(s)
	defer stop()
	var began time.Time
	first := uint64(count)
	for end := time.Now().Add(longestDrain); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		info, err := s.Info(ctx)
		if err != nil {
			p.t.Fatal(err)
		}
		switch left := info.State.Msgs; {
		case left == 0:
			return float64(first) / time.Since(began).Seconds()
		case began.IsZero() && left < first:
			began, first = time.Now(), left
		}
	}
	p.t.Fatalf("the stream is not empty after %s", longestDrain)
	return 0
}

// pullConsumer creates the consumer that the plain client and the host read from.
func (p *natsPeer) pullConsumer(s jetstream.Stream) jetstream.Consumer {
	c, err := s.CreateConsumer(p.t.Context(), jetstream.ConsumerConfig{Durable: foreignConsumer,
		AckPolicy: jetstream.AckExplicitPolicy, AckWait: 75 * time.Second, MaxAckPending: -1})
	if err != nil {
		p.t.Fatal(err)
	}
	return c
}

// drainForeign empties a foreign stream with Consume and a Go function that does nothing.
func (p *natsPeer) drainForeign(count int) float64 {
	return p.foreign(count, func(s jetstream.Stream) func() {
		c := p.pullConsumer(s)
		before := processTime(p.t)
		consuming, err := c.Consume(func(m jetstream.Msg) {
			noop(m.Data())
			if err := m.Ack(); err != nil {
				p.t.Error(err)
			}
		})
		if err != nil {
			p.t.Fatal(err)
		}
		return func() {
			p.used(before, count)
			consuming.Stop()
		}
	})
}

// drainForeign empties a foreign stream with `guesthand run`, as a user would start it. It appends the CPU time for
// each message to cpu, the start of the host included.
func (h *measuredHost) drainForeign(p *natsPeer, url string, count int, cpu *[]float64) float64 {
	return p.foreign(count, func(s jetstream.Stream) func() {
		p.pullConsumer(s)
		dir := h.t.TempDir()
		sum, err := os.ReadFile(filepath.Join(h.root, "host/command/internal/bench/handlers/sum.wasm"))
		if err == nil {
			err = os.Mkdir(filepath.Join(dir, "plugins"), 0o700)
		}
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, "plugins/sum.wasm"), sum, 0o600)
		}
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, "config.toml"), fmt.Appendf(nil, `[brokers.b]
driver = "nats"
url = %q
[queues.orders]
broker = "b"
handler = "sum"
lease = "75s"
nats = { stream = %q, subject = "orders.>", consumer = %q }
[admin]
listen = "127.0.0.1:0"
`, url, foreignStream, foreignConsumer), 0o600)
		}
		if err != nil {
			h.t.Fatal(err)
		}
		c := exec.Command(h.binary, "run")
		c.Dir, c.Env = dir, append(os.Environ(), "GUESTHAND_CONFIG=")
		return startMeasured(h.t, c, count, cpu)
	})
}

// startMeasured starts a program. stop ends it, and appends its CPU time for each of count messages to cpu.
func startMeasured(t testing.TB, c *exec.Cmd, count int, cpu *[]float64) (stop func()) {
	var stderr bytes.Buffer
	c.Stdout, c.Stderr = &stderr, &stderr
	if err := c.Start(); err != nil {
		t.Fatal(err)
	}
	return func() {
		err := errors.Join(c.Process.Signal(syscall.SIGTERM), c.Wait())
		if err != nil {
			t.Errorf("%v\n%s", err, stderr.String())
		}
		used := c.ProcessState.UserTime() + c.ProcessState.SystemTime()
		*cpu = append(*cpu, float64(used.Microseconds())/float64(count))
	}
}
