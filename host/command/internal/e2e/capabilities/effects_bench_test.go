package capabilities_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// BenchmarkOneMessage measures one message at a time on the embedded broker, from sending to settlement: plain,
// with a follow-up message, with a value that it reads, and with a reply. The follow-up should cost about as
// much as one publish, which is measured last. The four take turns, and the result is the tenth percentile,
// because other programs may disturb the machine.
//
//	go test ./host/command/internal/e2e/capabilities -run '^$' -bench OneMessage -benchtime 2000x
func BenchmarkOneMessage(b *testing.B) {
	dir := b.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "plugins"), 0o700); err != nil {
		b.Fatal(err)
	}
	hosttest.Install(b, filepath.Join(dir, "plugins"), "a", hosttest.Effects(b))
	c, err := config.Parse(filepath.Join(dir, "config.toml"), []byte(`
[brokers.b]
driver = "embedded"
[queues.q]
broker = "b"
[queues.out]
broker = "b"
handler = "nobody"
[handlers.a]
kv = {}
send = ["out"]
`), os.LookupEnv, cli.StandardKinds)
	if err != nil {
		b.Fatal(err)
	}
	h, err := host.New(b.Context(), host.Options{Config: c, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		b.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- h.Run(ctx) }()
	b.Cleanup(func() {
		stop()
		if err := errors.Join(<-done, h.Close(context.Background())); err != nil {
			b.Error(err)
		}
	})
	send := func(queue string, m drivers.Message) {
		sent, err := h.Send(b.Context(), queue, []drivers.Message{m})
		if err = errors.Join(err, drivers.FirstError(sent)); err != nil {
			b.Fatal(err)
		}
	}
	op := hosttest.Op
	one := func(payload string, headers drivers.Header) func() {
		return func() {
			before := h.Settled()
			send("q", drivers.Message{Job: "a", Payload: []byte(payload), Headers: headers})
			for h.Settled() == before {
				runtime.Gosched()
			}
		}
	}
	follow := func(n int) string { return strings.Repeat(op('s', "out x", 0, "body"), n) }
	kinds := []struct {
		name string
		run  func()
		took []time.Duration
	}{
		{name: "plain", run: one("", nil)},
		{name: "follow-up", run: one(follow(1), nil)},
		{name: "five-follow-ups", run: one(follow(5), nil)},
		{name: "value", run: one(op('g', "key", 0, ""), nil)},
		{name: "reply", run: one("", drivers.Header{abi.HeaderReplyTo: {"_INBOX.nobody"}})},
		{name: "publish", run: func() { send("out", drivers.Message{Job: "x"}) }},
	}
	for b.Loop() {
		for i := range kinds {
			start := time.Now()
			kinds[i].run()
			kinds[i].took = append(kinds[i].took, time.Since(start))
		}
	}
	for _, k := range kinds {
		slices.Sort(k.took)
		b.ReportMetric(float64(k.took[len(k.took)/10].Nanoseconds()), "ns/"+k.name)
	}
}
