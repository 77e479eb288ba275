package brokers_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/embeddeddriver"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// mixedVariable sets the number of messages in TestMixedQueue. make soak sets it.
const mixedVariable = "GUESTHAND_MIXED"

const mixedConfig = `
%s
[queues.q]
broker = "b"
unknown_job = { wait = "1s", tries = 0 }
retry = {}
[handlers.full]
concurrency = 1
[admin]
listen = "none"
`

// doneBoard records when the host acknowledged each message.
type doneBoard struct {
	mu   sync.Mutex
	sent map[string]time.Time
	took map[string]time.Duration
	jobs map[string]int
}

// watch returns a copy of a driver whose queues report to the board.
func (b *doneBoard) watch(kind drivers.Kind) *drivers.Kind {
	open := kind.Open
	kind.Open = func(ctx context.Context, s drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
		d, err := open(ctx, s, o)
		if err != nil {
			return nil, err
		}
		return watchedDriver{d, b}, nil
	}
	return &kind
}

type watchedDriver struct {
	drivers.Driver
	board *doneBoard
}

func (d watchedDriver) OpenQueue(ctx context.Context, o drivers.QueueOptions) (drivers.Queue, error) {
	q, err := d.Driver.OpenQueue(ctx, o)
	if err != nil {
		return nil, err
	}
	return watchedQueue{q, q.(drivers.StartRecorder), d.board}, nil
}

type watchedQueue struct {
	drivers.Queue
	drivers.StartRecorder
	board *doneBoard
}

func (q watchedQueue) Settle(ctx context.Context, ss []drivers.Settlement) []error {
	errs := q.Queue.Settle(ctx, ss)
	b := q.board
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, s := range ss {
		if d := s.Delivery; errs[i] == nil && s.Verdict == drivers.Ack {
			b.took[d.ID] = time.Since(b.sent[d.ID])
			b.jobs[d.Job]++
		}
	}
	return errs
}

func (b *doneBoard) done(job string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.jobs[job]
}

func (b *doneBoard) all() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.took)
}

// Four jobs share a queue. The first is at its concurrency limit, the second is paused, and the module of the
// third is replaced, broken and removed. No message is lost, and messages of the fourth job run at once.
func TestMixedQueue(t *testing.T) {
	n := 2000
	if v := os.Getenv(mixedVariable); v != "" {
		var err error
		if n, err = strconv.Atoi(v); err != nil {
			t.Fatal(err)
		}
	}
	s := sitetest.New(t, fmt.Sprintf(mixedConfig, sitetest.EveryBroker["embedded"].Start(t)))
	s.Restless("the driver that the test puts in between has no buckets", resttest.Cohorts)
	s.ExpectError("plugin refused")
	plugins := filepath.Join(s.Dir, "plugins")
	hosttest.Install(t, plugins, "full", hosttest.Puppet(t))
	for _, job := range []string{"paused", "changing", "quick", "probe"} {
		hosttest.Install(t, plugins, job, hosttest.Noop(t))
	}
	b := &doneBoard{sent: map[string]time.Time{}, took: map[string]time.Duration{}, jobs: map[string]int{}}
	h := hostInProcess(s, b.watch(embeddeddriver.Kind))
	if err := h.Pause(t.Context(), worker.Pause{Queue: "q", Job: "paused"}); err != nil {
		t.Fatal(err)
	}
	const batch = 100
	quick := 0
	for i := range n / batch {
		var ms []drivers.Message
		add := func(count int, job, payload string) {
			for range count {
				id := fmt.Sprintf("%s-%d-%d", job, i, len(ms))
				ms = append(ms, drivers.Message{ID: id, Job: job, Payload: []byte(payload)})
			}
		}
		add(15, "full", "sleep 2")
		add(15, "paused", "")
		add(10, "changing", "0")
		add(59, "quick", "")
		add(1, "probe", "")
		b.mu.Lock()
		for _, m := range ms {
			b.sent[m.ID] = time.Now()
		}
		b.mu.Unlock()
		sent, err := h.Send(t.Context(), "q", ms)
		if err == nil {
			err = drivers.FirstError(sent)
		}
		if err != nil {
			t.Fatal(err)
		}
		quick += 59
		switch i % 12 {
		case 3:
			hosttest.Install(t, plugins, "changing", hosttest.Puppet(t))
		case 6:
			hosttest.Install(t, plugins, "changing", []byte("no module"))
		case 9:
			if err := os.Remove(filepath.Join(plugins, "changing.wasm")); err != nil {
				t.Fatal(err)
			}
		case 11:
			hosttest.Install(t, plugins, "changing", hosttest.Noop(t))
		}
		hosttest.Eventually(t, sitetest.Patience, "quick messages to run", func() bool { return b.done("quick") > quick-3*batch })
	}
	hosttest.Install(t, plugins, "changing", hosttest.Noop(t))
	if done := b.done("paused"); done > 0 {
		t.Errorf("%d messages of a paused job ran", done)
	}
	if err := h.Resume(t.Context(), worker.Pause{Queue: "q", Job: "paused"}); err != nil {
		t.Fatal(err)
	}
	n = n / batch * batch
	hosttest.Eventually(t, 10*sitetest.Patience, "all messages to be done", func() bool { return b.all() == n })
	var waits []time.Duration
	for id, took := range b.took {
		if strings.HasPrefix(id, "probe-") {
			waits = append(waits, took)
		}
	}
	slices.Sort(waits)
	p99 := waits[len(waits)*99/100]
	t.Logf("%d messages; another job's took %s at the median, %s at the 99th percentile", n, waits[len(waits)/2], p99)
	if n >= 100_000 && p99 > time.Second { // only in make soak, which wants an idle machine
		t.Errorf("another job's messages took %s at the 99th percentile", p99)
	}
}

// hostInProcess runs a host in this process until the test ends.
func hostInProcess(s *sitetest.Site, kind *drivers.Kind) *host.Host {
	s.T.Helper()
	c, err := config.Load(filepath.Join(s.Dir, "config.toml"), []*drivers.Kind{kind})
	if err != nil {
		s.T.Fatal(err)
	}
	log := &checktest.Log{}
	onlyErrors := slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelError}))
	h, err := host.New(s.T.Context(), host.Options{Config: c, Logger: onlyErrors})
	if err != nil {
		s.T.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- h.Run(ctx) }()
	s.T.Cleanup(func() {
		cancel()
		if err := errors.Join(<-done, h.Close(context.Background())); err != nil {
			s.T.Errorf("stop: %v", err)
		}
	})
	resttest.Of(s.T).Watch(resttest.Host{Name: "in this process", Service: resttest.Until(ctx, h), Log: log.String})
	return h
}
