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
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const foreignStream, foreignConsumer = "ORDERS", "workers"

// foreign fills a stream as another program would, lets drain empty it through the consumer, and deletes the stream.
// It returns the messages a second between the first and the last acknowledgement, as the server counts them.
func (p *natsPeer) foreign(count int, drain func(jetstream.Consumer) (stop func())) float64 {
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
	payload := make([]byte, drainBytes)
	for range count {
		if _, err := p.js.PublishAsync("orders.new", payload); err != nil {
			p.t.Fatal(err)
		}
	}
	<-p.js.PublishAsyncComplete()
	c, err := s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: foreignConsumer, AckPolicy: jetstream.AckExplicitPolicy,
		AckWait: 75 * time.Second, MaxAckPending: -1})
	if err != nil {
		p.t.Fatal(err)
	}
	stop := drain(c)
	defer stop()
	var began time.Time
	first := uint64(count)
	for ; ; time.Sleep(10 * time.Millisecond) {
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
}

// drainForeign empties a foreign stream with Consume and a Go function that does nothing.
func (p *natsPeer) drainForeign(count int) float64 {
	return p.foreign(count, func(c jetstream.Consumer) func() {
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
	return p.foreign(count, func(jetstream.Consumer) func() {
		dir := h.t.TempDir()
		sum, err := os.ReadFile(filepath.Join(h.root, "cmd/guesthand/bench/sum.wasm"))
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
		var talk bytes.Buffer
		c.Stderr = &talk
		if err := c.Start(); err != nil {
			h.t.Fatal(err)
		}
		return func() {
			err := errors.Join(c.Process.Signal(syscall.SIGTERM), c.Wait())
			if err != nil {
				h.t.Errorf("%v\n%s", err, talk.String())
			}
			used := c.ProcessState.UserTime() + c.ProcessState.SystemTime()
			*cpu = append(*cpu, float64(used.Microseconds())/float64(count))
		}
	})
}
