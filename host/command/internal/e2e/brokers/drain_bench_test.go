package brokers_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/command/internal/operate"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// The drain benchmarks empty a queue of 1 KiB messages with a handler that does nothing. One op is one message.
//
// For comparison, plain nats.go consumers do the same: Consume with open pulls of 256 messages, 16 goroutines,
// and acknowledgements that the server confirms. They acknowledge in groups like the host, or one by one like
// most programs.
//
//	go test ./host/command/internal/e2e/brokers -run '^$' -bench Drain -benchtime 100000x -count 5

const (
	drainWorkers = 16
	drainFetch   = 256
	drainGroup   = 64
)

func BenchmarkDrain(b *testing.B) {
	payload := make([]byte, 1024)
	b.Run("embedded/host", func(b *testing.B) { drainHost(b, payload, "driver = \"embedded\"\n") })
	b.Run("embedded/plain-groups", func(b *testing.B) { drainPlain(b, payload, inProcess(b), ackGroups) })
	b.Run("embedded/plain-each", func(b *testing.B) { drainPlain(b, payload, inProcess(b), ackEach) })
	b.Run("trio/host", func(b *testing.B) { drainHost(b, payload, twoOfTrio(b)) })
	b.Run("trio/plain-groups", func(b *testing.B) { drainPlain(b, payload, trioInProcess(b), ackGroups) })
	b.Run("trio/plain-each", func(b *testing.B) { drainPlain(b, payload, trioInProcess(b), ackEach) })
	b.Run("nats/host", func(b *testing.B) {
		drainHost(b, payload, fmt.Sprintf("driver = \"nats\"\nurl = %q\n", natstest.Start(b).URL))
	})
	b.Run("nats/plain-groups", func(b *testing.B) { drainPlain(b, payload, connect(b, natstest.Start(b).URL), ackGroups) })
	b.Run("nats/plain-each", func(b *testing.B) { drainPlain(b, payload, connect(b, natstest.Start(b).URL), ackEach) })
}

func drainHost(b *testing.B, payload []byte, broker string) {
	dir := b.TempDir()
	if err := os.Mkdir(filepath.Join(dir, "plugins"), 0o700); err != nil {
		b.Fatal(err)
	}
	hosttest.Install(b, filepath.Join(dir, "plugins"), "noop", hosttest.Noop(b))
	text := "[brokers.b]\n" + broker + "[queues.q]\nbroker = \"b\"\n[handlers.noop]\ninstances = \"reuse\"\n" + os.Getenv("GUESTHAND_BENCH_CONFIG")
	c, err := config.Parse(filepath.Join(dir, "config.toml"), []byte(text), os.LookupEnv, cli.StandardKinds)
	if err != nil {
		b.Fatal(err)
	}
	log := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	h, err := host.New(b.Context(), host.Options{Config: c, Logger: log})
	if err != nil {
		b.Fatal(err)
	}
	for left := b.N; left > 0; left -= operate.SendBatch {
		ms := make([]drivers.Message, min(left, operate.SendBatch))
		for i := range ms {
			ms[i] = drivers.Message{Job: "noop", Payload: payload}
		}
		sent, err := h.Send(b.Context(), "q", ms)
		if err = errors.Join(err, drivers.FirstError(sent)); err != nil {
			b.Fatal(err)
		}
	}
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan error, 1)
	b.ReportAllocs()
	b.ResetTimer()
	go func() { done <- h.Run(ctx) }()
	for h.Settled() < int64(b.N) {
		time.Sleep(time.Millisecond)
	}
	b.StopTimer()
	rate(b)
	stop()
	if err := errors.Join(<-done, h.Close(context.Background())); err != nil {
		b.Fatal(err)
	}
}

func rate(b *testing.B) { b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "msg/s") }

func inProcess(b *testing.B) *nats.Conn {
	return serveInProcess(b, &server.Options{ServerName: "bench", DontListen: true, SyncInterval: time.Second})
}

// twoOfTrio runs two brokers of a cluster, and returns the settings for the third.
func twoOfTrio(b *testing.B) string {
	peers := sitetest.TrioPeers(b)
	var running sync.WaitGroup
	for _, self := range peers[1:] {
		o := embeddeddriver.Options{Dir: b.TempDir(), Peers: peers, Self: self, Secret: sitetest.TrioSecret}
		running.Go(func() {
			if d, err := embeddeddriver.Open(b.Context(), o); err != nil {
				b.Error(err)
			} else {
				<-b.Context().Done()
				d.Close(context.Background())
			}
		})
	}
	b.Cleanup(running.Wait)
	b.Setenv("CLUSTER_KEY", sitetest.TrioSecret)
	return strings.Replace(sitetest.TrioBroker(peers, 0), "file:cluster.key", "env:CLUSTER_KEY", 1) + "\n"
}

// trioInProcess runs three servers like those of an embedded cluster, but without encryption, and connects to one.
func trioInProcess(b *testing.B) (nc *nats.Conn) {
	peers := sitetest.TrioPeers(b)
	for _, self := range peers {
		ip := strings.TrimSuffix(self, ":6222")
		nc = serveInProcess(b, &server.Options{ServerName: self, Host: ip, Port: 6223, SyncAlways: true,
			Cluster: server.ClusterOpts{Name: "bench", Host: ip, Port: 6222},
			Routes:  server.RoutesFromStr("nats://" + strings.Join(peers, ",nats://"))})
	}
	return nc
}

func serveInProcess(b *testing.B, o *server.Options) *nats.Conn {
	o.JetStream, o.StoreDir = true, b.TempDir()
	o.NoSigs, o.NoLog = true, true
	s, err := server.NewServer(o)
	if err != nil {
		b.Fatal(err)
	}
	s.Start()
	if !s.ReadyForConnections(10 * time.Second) {
		b.Fatal("server does not start")
	}
	b.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	return connect(b, "", nats.InProcessServer(s))
}

func connect(b *testing.B, url string, o ...nats.Option) *nats.Conn {
	nc, err := nats.Connect(url, o...)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(nc.Close)
	return nc
}

// drainPlain drains the queue as a Go program with nats.go would: with Consume, a pool of goroutines, and
// confirmed acknowledgements.
func drainPlain(b *testing.B, payload []byte, nc *nats.Conn, ack func(*nats.Conn, <-chan jetstream.Msg, *atomic.Int64)) {
	js, err := jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(1024))
	if err != nil {
		b.Fatal(err)
	}
	stream := jetstream.StreamConfig{Name: "bench", Subjects: []string{"bench"}, Retention: jetstream.WorkQueuePolicy}
	if nc.ConnectedClusterName() != "" {
		stream.Replicas = 3
	}
	var s jetstream.Stream
	hosttest.Eventually(b, sitetest.Patience, "a stream", func() bool { // a new cluster does not answer at once
		ctx, cancel := context.WithTimeout(b.Context(), time.Second)
		defer cancel()
		s, err = js.CreateStream(ctx, stream)
		return err == nil
	})
	c, err := s.CreateConsumer(b.Context(), jetstream.ConsumerConfig{Durable: "bench", AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: 100_000})
	if err != nil {
		b.Fatal(err)
	}
	for i := range b.N {
		m := &nats.Msg{Subject: "bench", Data: payload, Header: nats.Header{ // the same messages as for the host
			abi.HeaderID: {fmt.Sprintf("01a22e9b-7f10-7000-8000-%012d", i)}, abi.HeaderJob: {"noop"}}}
		if _, err := js.PublishMsgAsync(m, jetstream.WithStallWait(sitetest.Patience)); err != nil {
			b.Fatal(err)
		}
	}
	<-js.PublishAsyncComplete()
	work, finished := make(chan jetstream.Msg, drainFetch), make(chan jetstream.Msg, drainFetch)
	var settled atomic.Int64
	var workers, ackers sync.WaitGroup
	b.ReportAllocs()
	b.ResetTimer()
	for range drainWorkers {
		workers.Go(func() {
			for m := range work {
				noop(m.Data())
				finished <- m
			}
		})
	}
	ackers.Go(func() { ack(nc, finished, &settled) })
	var got atomic.Int64
	all := make(chan struct{})
	consuming, err := c.Consume(func(m jetstream.Msg) {
		work <- m
		if got.Add(1) == int64(b.N) {
			close(all)
		}
	}, jetstream.PullMaxMessages(drainFetch))
	if err != nil {
		b.Fatal(err)
	}
	<-all
	consuming.Stop()
	close(work)
	workers.Wait()
	close(finished)
	ackers.Wait()
	if n := settled.Load(); n != int64(b.N) {
		b.Fatalf("%d of %d settled", n, b.N)
	}
	b.StopTimer()
	rate(b)
}

var sink int

//go:noinline
func noop(p []byte) { sink = len(p) }

// ackEach confirms messages one by one, 16 at the same time.
func ackEach(_ *nats.Conn, finished <-chan jetstream.Msg, settled *atomic.Int64) {
	var wg sync.WaitGroup
	for range drainWorkers {
		wg.Go(func() {
			for m := range finished {
				if m.DoubleAck(context.Background()) == nil {
					settled.Add(1)
				}
			}
		})
	}
	wg.Wait()
}

// ackGroups acknowledges up to 64 messages together, and only waits for the confirmation of the last one. Two
// groups are in flight.
func ackGroups(nc *nats.Conn, finished <-chan jetstream.Msg, settled *atomic.Int64) {
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for m := range finished {
				group := []jetstream.Msg{m}
				for more := true; more && len(group) < drainGroup; {
					select {
					case m, ok := <-finished:
						if more = ok; ok {
							group = append(group, m)
						}
					default:
						more = false
					}
				}
				last := len(group) - 1
				for _, m := range group[:last] {
					m.Ack()
				}
				if group[last].DoubleAck(context.Background()) == nil {
					settled.Add(int64(len(group)))
				}
			}
		})
	}
	wg.Wait()
}
