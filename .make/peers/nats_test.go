package peers_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/abi"
)

const (
	drainBytes   = 1 << 10
	drainWorkers = 16
)

// natsPeer measures the plain client nats.go.
type natsPeer struct {
	t  testing.TB
	js jetstream.JetStream
	// micros is the CPU time of this process for each message of the last drain, in microseconds.
	micros float64
}

func newNATSPeer(t testing.TB, nc *nats.Conn) *natsPeer {
	t.Helper()
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(1024))
	if err != nil {
		t.Fatal(err)
	}
	return &natsPeer{t: t, js: js}
}

func dialNATS(t testing.TB, url string, o ...nats.Option) *nats.Conn {
	t.Helper()
	nc, err := nats.Connect(url, o...)
	if err != nil {
		t.Fatal(err)
	}
	return nc
}

// inProcess starts a server in this process, like the embedded driver.
func inProcess(t testing.TB) *nats.Conn {
	t.Helper()
	s, err := server.NewServer(&server.Options{ServerName: "bench", JetStream: true, StoreDir: t.TempDir(), DontListen: true,
		NoSigs: true, NoLog: true, SyncInterval: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	if !s.ReadyForConnections(10 * time.Second) {
		t.Fatal("the server does not start")
	}
	t.Cleanup(func() { s.Shutdown(); s.WaitForShutdown() })
	return dialNATS(t, "", nats.InProcessServer(s))
}

// stream creates a work queue with a consumer, calls f, and deletes the queue.
func (p *natsPeer) stream(f func(c jetstream.Consumer)) {
	p.t.Helper()
	ctx := p.t.Context()
	s, err := p.js.CreateStream(ctx, jetstream.StreamConfig{Name: "plain", Subjects: []string{"plain"}, Retention: jetstream.WorkQueuePolicy})
	if err != nil {
		p.t.Fatal(err)
	}
	defer func() {
		if err := p.js.DeleteStream(context.Background(), "plain"); err != nil {
			p.t.Error(err)
		}
	}()
	c, err := s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "plain", AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: 100_000})
	if err != nil {
		p.t.Fatal(err)
	}
	f(c)
}

// message returns a message with the same headers as the host's messages.
func message(i int, payload []byte) *nats.Msg {
	return &nats.Msg{Subject: "plain", Data: payload, Header: nats.Header{
		abi.HeaderID: {fmt.Sprintf("01a22e9b-7f10-7000-8000-%012d", i)}, abi.HeaderJob: {"sum"}}}
}

// fill sends count messages, and waits until the server has stored them.
func (p *natsPeer) fill(count int, message func(i int, payload []byte) *nats.Msg) {
	payload := make([]byte, drainBytes)
	for i := range count {
		// By default the client gives up if a slow server is 200 ms behind.
		if _, err := p.js.PublishMsgAsync(message(i, payload), jetstream.WithStallWait(time.Minute)); err != nil {
			p.t.Fatal(err)
		}
	}
	<-p.js.PublishAsyncComplete()
}

var sink int

//go:noinline
func noop(p []byte) { sink = len(p) }

// drain fills the stream and empties it with Consume and a Go function that does nothing. If confirmed is
// set, it waits for the server to confirm each acknowledgement. It returns messages a second.
func (p *natsPeer) drain(count int, confirmed bool) (perSecond float64) {
	p.stream(func(c jetstream.Consumer) {
		p.fill(count, message)
		work := make(chan jetstream.Msg, 256)
		var left atomic.Int64
		left.Store(int64(count))
		all := make(chan struct{})
		one := func(m jetstream.Msg) {
			noop(m.Data())
			err := error(nil)
			if confirmed {
				err = m.DoubleAck(context.Background())
			} else {
				err = m.Ack()
			}
			if err != nil {
				p.t.Error(err)
			}
			if left.Add(-1) == 0 {
				close(all)
			}
		}
		handle := one
		var workers sync.WaitGroup
		if confirmed {
			handle = func(m jetstream.Msg) { work <- m }
			for range drainWorkers {
				workers.Go(func() {
					for m := range work {
						one(m)
					}
				})
			}
		}
		before, began := processTime(p.t), time.Now()
		consuming, err := c.Consume(handle)
		if err != nil {
			p.t.Fatal(err)
		}
		<-all
		if err := p.js.Conn().Flush(); err != nil {
			p.t.Error(err)
		}
		perSecond = float64(count) / time.Since(began).Seconds()
		p.used(before, count)
		consuming.Stop()
		close(work)
		workers.Wait()
	})
	return perSecond
}

// used sets micros after a drain of count messages.
func (p *natsPeer) used(before time.Duration, count int) {
	p.micros = float64((processTime(p.t) - before).Microseconds()) / float64(count)
}

// latency sends at a steady rate, as guesthand bench does. It returns the time from the start of a publish
// to the start of the handler, in milliseconds.
func (p *natsPeer) latency(perSecond int, span time.Duration) (p50, p99 float64) {
	p.stream(func(c jetstream.Consumer) {
		n := int(float64(perSecond) * span.Seconds())
		took := make([]time.Duration, 0, n)
		all := make(chan struct{})
		base := time.Now()
		consuming, err := c.Consume(func(m jetstream.Msg) {
			took = append(took, time.Since(base)-time.Duration(binary.LittleEndian.Uint64(m.Data())))
			if len(took) == n {
				close(all)
			}
			if err := m.Ack(); err != nil {
				p.t.Error(err)
			}
		})
		if err != nil {
			p.t.Fatal(err)
		}
		var sending sync.WaitGroup
		for i := range n {
			time.Sleep(time.Until(base.Add(time.Duration(i) * time.Second / time.Duration(perSecond))))
			sending.Go(func() {
				payload := make([]byte, drainBytes)
				binary.LittleEndian.PutUint64(payload, uint64(time.Since(base)))
				if _, err := p.js.PublishMsg(context.Background(), message(i, payload)); err != nil {
					p.t.Error(err)
				}
			})
		}
		sending.Wait()
		<-all
		consuming.Stop()
		slices.Sort(took)
		at := func(percent int) float64 { return float64(took[(n*percent+99)/100-1].Nanoseconds()) / 1e6 }
		p50, p99 = at(50), at(99)
	})
	return p50, p99
}
