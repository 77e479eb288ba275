package bench

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/operate"
	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// Report is what bench --json prints. docs/handlers/speed.md explains the keys.
type Report struct {
	Version     string      `json:"version"`
	Broker      string      `json:"broker"`
	Driver      string      `json:"driver"`
	Handler     benchModule `json:"handler"`
	Count       int         `json:"count"`
	SizeBytes   int         `json:"size_bytes"`
	Concurrency int         `json:"concurrency"`
	Ledger      bool        `json:"ledger"`
	Results     bool        `json:"results"`
	Page        bool        `json:"page"`
	WaitMillis  float64     `json:"wait_ms"` // 0 without --wait

	Enqueue benchRate     `json:"enqueue"`
	Drain   benchDrain    `json:"drain"`
	Latency *benchLatency `json:"latency"` // null if it was not measured
	Machine machine       `json:"machine"`
}

type benchModule struct {
	Job       string `json:"job"`
	Dialect   string `json:"dialect"`
	Instances string `json:"instances"`
	Size      int    `json:"size_bytes"`
	Digest    string `json:"digest"`
}

type benchRate struct {
	Seconds   float64 `json:"seconds"`
	PerSecond float64 `json:"per_second"`
}

// benchDrain describes draining a full queue. CPU time and allocations are those of the whole process, divided by
// the number of messages.
type benchDrain struct {
	benchRate
	CPUMicros  *float64 `json:"cpu_us"` // null if the system does not report it
	Allocs     float64  `json:"allocs"`
	AllocBytes float64  `json:"alloc_bytes"`
	// Memory is the most that the process had while it drained the queue, without the pages that it shares with files
	// or that instances share. It is 0 if the system does not report it.
	Memory int64 `json:"memory_bytes"`
	// The time for each message in the driver's Receive, in its run, and in the driver's Settle. These
	// overlap.
	ReceiveMicros float64 `json:"receive_us"`
	RunMicros     float64 `json:"run_us"`
	SettleMicros  float64 `json:"settle_us"`
}

// benchLatency has the latencies of messages that were sent one by one at a steady rate.
type benchLatency struct {
	Count int `json:"count"`
	benchRate
	EnqueueToReceive times `json:"enqueue_to_receive_ms"`
	EnqueueToStart   times `json:"enqueue_to_start_ms"`
	StartToSettled   times `json:"start_to_settled_ms"`
}

// benchStalled is how long the benchmark waits without a settled message before it gives up. It waits at least two
// leases.
const benchStalled = time.Minute

// measure opens the host, fills the queue, drains it and measures the latency.
func (b *plan) measure(ctx context.Context) (r *Report, err error) {
	extra := max(1, b.rate*int(b.span/time.Millisecond)/1000)
	m := newMeter(b.queue, b.count+extra)
	h, module, err := b.open(ctx, m)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, h.Close(context.WithoutCancel(ctx))) }()
	q := b.config.Queues[b.queue]
	r = &Report{Version: b.release, Broker: q.Broker, Driver: b.config.Brokers[q.Broker].Driver, Handler: module,
		Count: b.count, SizeBytes: len(b.payload), Concurrency: q.Concurrency, Ledger: b.ledger, Results: b.results,
		Page: b.page, WaitMillis: float64(b.waits.Microseconds()) / 1000, Machine: thisMachine()}
	if settings, err := b.config.Handler(b.job, nil); err == nil && settings.Concurrency > 0 {
		r.Concurrency = min(r.Concurrency, settings.Concurrency)
	}
	if r.Enqueue, err = b.fill(ctx, h, m); err != nil {
		return nil, err
	}
	running, stop := context.WithCancel(context.WithoutCancel(ctx))
	ended := make(chan error, 1)
	var once sync.Once
	end := func() {
		once.Do(func() {
			stop()
			err = errors.Join(err, <-ended)
		})
	}
	defer end() // before the host closes
	if b.page {
		closePage, err := openPage(running, h)
		if err != nil {
			ended <- nil
			return nil, err
		}
		defer closePage()
	}
	start := func() { go func() { ended <- h.Run(running) }() }
	if r.Drain, err = b.drain(ctx, h, m, start); err != nil {
		return nil, err
	}
	if b.rate > 0 {
		if r.Latency, err = b.latency(ctx, h, m, r.Drain.PerSecond); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// send sends n messages, numbered from first on.
func (b *plan) send(ctx context.Context, h *host.Host, m *meter, first, n int) error {
	ms := make([]drivers.Message, n)
	var headers drivers.Header
	if !b.results {
		headers = drivers.Header{abi.HeaderResult: {"none"}}
	}
	now := m.now()
	for i := range ms {
		ms[i] = drivers.Message{ID: m.id(first + i), Job: b.job, Headers: headers, Payload: b.payload}
		m.samples[first+i].sent.Store(now)
	}
	sent, err := h.Send(ctx, b.queue, ms)
	if err == nil {
		err = drivers.FirstError(sent)
	}
	if err != nil {
		return fmt.Errorf("send: %w", err)
	}
	return nil
}

func (b *plan) fill(ctx context.Context, h *host.Host, m *meter) (benchRate, error) {
	began := time.Now()
	p := cli.NewProgress("sent")
	defer p.End()
	for sent := 0; sent < b.count; {
		n := min(operate.SendBatch, b.count-sent)
		if err := b.send(ctx, h, m, sent, n); err != nil {
			return benchRate{}, err
		}
		sent += n
		p.At(sent, b.count)
	}
	return rateOf(b.count, time.Since(began)), nil
}

func rateOf(n int, took time.Duration) benchRate {
	return benchRate{Seconds: rounded(took.Seconds()), PerSecond: rounded(float64(n) / took.Seconds())}
}

func (b *plan) drain(ctx context.Context, h *host.Host, m *meter, start func()) (d benchDrain, err error) {
	done := m.expect(b.count)
	var before, after runtime.MemStats
	runtime.GC() // collect the garbage of filling the queue
	runtime.ReadMemStats(&before)
	cpu, known := cpuTime()
	began := time.Now()
	start()
	if err := b.wait(ctx, m, done); err != nil {
		return d, err
	}
	d.benchRate = rateOf(b.count, time.Since(began))
	d.Memory = max(m.memory, ownMemory()) // a short drain has no sample
	cpuAfter, _ := cpuTime()
	runtime.ReadMemStats(&after)
	n := float64(b.count)
	if known {
		us := rounded(float64((cpuAfter - cpu).Microseconds()) / n)
		d.CPUMicros = &us
	}
	d.Allocs, d.AllocBytes = rounded(float64(after.Mallocs-before.Mallocs)/n), rounded(float64(after.TotalAlloc-before.TotalAlloc)/n)
	d.ReceiveMicros = perMessage(m.receiving.Load(), m.received.Load())
	d.SettleMicros = perMessage(m.settling.Load(), m.settles.Load())
	// The broker has confirmed the last message, but the host may not have counted it yet.
	for h.Settled() < int64(b.count) && clock.Sleep(ctx, time.Millisecond) {
	}
	d.RunMicros, err = meanRun(ctx, h)
	return d, err
}

// perMessage divides nanoseconds by a number of messages, and returns microseconds.
func perMessage(ns, n int64) float64 { return rounded(float64(ns) / 1000 / float64(max(1, n))) }

// wait waits until all messages of a phase are settled.
func (b *plan) wait(ctx context.Context, m *meter, done <-chan struct{}) error {
	stalled := max(benchStalled, 2*b.config.Queues[b.queue].Lease)
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	p := cli.NewProgress("settled")
	defer p.End()
	last, since := m.settled.Load(), time.Now()
	for {
		select {
		case <-done:
			return nil
		case err := <-m.failure:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
		}
		m.memory = max(m.memory, ownMemory())
		now := m.settled.Load()
		p.At(int(now), b.count)
		if now != last {
			last, since = now, time.Now()
		}
		if time.Since(since) > stalled {
			return fmt.Errorf("no message was settled for %s, and %d messages are left", stalled, m.left.Load())
		}
	}
}

// benchSenders is the number of concurrent sends while the latency is measured.
const benchSenders = 64

// latency sends messages at a steady rate, without waiting for earlier ones, and returns their latencies.
func (b *plan) latency(ctx context.Context, h *host.Host, m *meter, maximum float64) (*benchLatency, error) {
	perSecond := min(float64(b.rate), max(1, maximum/2))
	n := min(max(1, int(perSecond*b.span.Seconds())), len(m.samples)-b.count)
	done := m.expect(n)
	began := time.Now()
	if err := b.steady(ctx, h, m, n, perSecond); err != nil {
		return nil, err
	}
	planned := time.Duration(float64(n) / perSecond * float64(time.Second)) // the last message has an interval too
	l := &benchLatency{Count: n, benchRate: rateOf(n, max(time.Since(began), planned))}
	if err := b.wait(ctx, m, done); err != nil {
		return nil, err
	}
	l.EnqueueToReceive = m.percentiles(b.count, n, func(s *sample) int64 { return s.received.Load() - s.sent.Load() })
	l.EnqueueToStart = m.percentiles(b.count, n, func(s *sample) int64 { return s.started.Load() - s.sent.Load() })
	l.StartToSettled = m.percentiles(b.count, n, func(s *sample) int64 { return s.settled.Load() - s.started.Load() })
	return l, nil
}

// steady sends n messages at a steady rate, and returns when the broker has confirmed all of them.
func (b *plan) steady(ctx context.Context, h *host.Host, m *meter, n int, perSecond float64) error {
	var sending sync.WaitGroup
	defer sending.Wait()
	free := make(chan struct{}, benchSenders)
	began, every := time.Now(), time.Duration(float64(time.Second)/perSecond)
	for i := range n {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-m.failure:
			return err
		case <-time.After(time.Until(began.Add(time.Duration(i) * every))):
		}
		free <- struct{}{}
		sending.Go(func() {
			defer func() { <-free }()
			if err := b.send(ctx, h, m, b.count+i, 1); err != nil {
				m.fail(err)
			}
		})
	}
	return nil
}

// meanRun returns the mean duration of a run, in microseconds.
func meanRun(ctx context.Context, h *host.Host) (float64, error) {
	var runs int64
	var millis float64
	for _, q := range h.Overview(ctx).Queues {
		for _, j := range q.Jobs {
			runs += j.Runs
			millis += j.RunMS
		}
	}
	if runs == 0 {
		return 0, errors.New("the host counted no run")
	}
	return rounded(millis / float64(runs) * 1000), nil
}
