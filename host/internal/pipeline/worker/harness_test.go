package worker_test

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/events"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/tracing"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
)

const patience = time.Minute

// broker is a queue whose deliveries the test writes, and whose settlements and replies the test reads.
type broker struct {
	drivers.Queue // of the memory broker; it takes what is sent
	info          drivers.Info
	deliveries    chan *drivers.Delivery
	settlements   chan drivers.Settlement
	started       atomic.Int32
	receiving     atomic.Int32 // open calls of Receive
	settles       atomic.Int32 // all calls of Settle

	mu         sync.Mutex
	fail       map[string]error // by call: "receive", "renew", "reply", or a verdict
	replies    []string
	replyTimes []time.Duration // how long each reply could have taken
}

func (b *broker) failWith(call string, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fail[call] = err
}

func (b *broker) failure(call string) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.fail[call]
}

func (b *broker) Info() drivers.Info { return b.info }

func (b *broker) RecordStart(*drivers.Delivery) { b.started.Add(1) }

func (b *broker) Receive(ctx context.Context, _ int) ([]*drivers.Delivery, error) {
	b.receiving.Add(1)
	defer b.receiving.Add(-1)
	select {
	case d := <-b.deliveries:
		if d == nil {
			return nil, b.failure("receive")
		}
		return []*drivers.Delivery{d}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (b *broker) Renew(_ context.Context, ds []*drivers.Delivery) []error {
	return slices.Repeat([]error{b.failure("renew")}, len(ds))
}

func (b *broker) Settle(_ context.Context, ss []drivers.Settlement) []error {
	defer b.settles.Add(1)
	errs := make([]error, len(ss))
	for i, s := range ss {
		errs[i] = b.failure(s.Verdict.String())
		if errs[i] == nil {
			b.settlements <- s
		}
	}
	return errs
}

func (b *broker) Reply(ctx context.Context, d *drivers.Delivery, r drivers.Reply) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	deadline, _ := ctx.Deadline()
	b.replyTimes = append(b.replyTimes, time.Until(deadline))
	if b.fail["reply"] == nil {
		b.replies = append(b.replies, fmt.Sprintf("%s %s: %s", d.ID, r.Outcome, r.Payload))
	}
	return b.fail["reply"]
}

// marks has cancellations by id. It implements only worker.Marks.
type marks struct{ ids sync.Map }

func (m *marks) Has(_, id string) bool { _, ok := m.ids.Load(id); return ok }
func (m *marks) Done(_, id string)     { m.ids.Delete(id) }

// rig is a running worker with the queue "q". Its events go to the queue "events".
type rig struct {
	*stagetest.Site
	*worker.Worker
	t       *testing.T
	broker  *broker
	marks   *marks
	settled chan struct{} // gets a value when the stages have seen the end of an attempt
	ended   chan string   // gets the calls of OnEnd
	stop    func()
}

// setup says how a rig differs from the usual one.
type setup struct {
	top, queue string // keys of the configuration
	stages     stage.List
	info       *drivers.Info
	tracer     *tracing.Tracer
	marks      worker.Marks
	wrap       func(*broker) drivers.Queue
	change     func(*config.Config)
	memory     *admit.Memory
}

func start(t *testing.T, s setup) *rig {
	t.Helper()
	site := stagetest.New(t, "events = \"events\"\n"+s.top+"\n[queues.events]\nbroker = \"b\"\nretry = {}", s.queue)
	if s.change != nil {
		s.change(site.Config)
	}
	r := &rig{Site: site, t: t, marks: &marks{}, settled: make(chan struct{}, 10_000), ended: make(chan string, 10_000),
		broker: &broker{Queue: site.Queues["q"], deliveries: make(chan *drivers.Delivery, 100), settlements: make(chan drivers.Settlement, 100),
			fail: map[string]error{}, info: *cmp.Or(s.info, &drivers.Info{Lease: time.Hour, Caps: drivers.Caps{Renewable: true, Fenced: true}})}}
	log := site.Log.Logger()
	emitter := events.New(events.Options{Config: site.Host.Config, Count: func(string) {}, Logger: log,
		Queue: func(_ context.Context, name string) (drivers.Queue, error) { return site.Queues[name], nil }})
	history := checktest.Must(ledger.Open(t.Context(), ledger.Options{Path: filepath.Join(t.TempDir(), "ledger.db"), Logger: log}))(t)
	r.Worker = worker.New(worker.Options{Name: "tester", Config: site.Host.Config, Plugins: site.Host.Plugins, Logger: log,
		Stages: append(s.stages, stage.Stage{Settled: func(*stage.Attempt) { r.settled <- struct{}{} }}),
		Pauses: checktest.Must(worker.OpenPauses(filepath.Join(t.TempDir(), "pauses.json")))(t),
		Events: emitter, Metrics: metrics.New(""), Ledger: history, Tracer: s.tracer, Memory: s.memory,
		Bucket: func(string, *config.Handler) drivers.Bucket { return site.Bucket("values") },
		OnEnd: func(queue string, d *drivers.Delivery, outcome, settlement string) {
			r.ended <- strings.Join([]string{queue, d.ID, outcome, settlement}, " ")
		}})
	var driver drivers.Queue = r.broker
	if s.wrap != nil {
		driver = s.wrap(r.broker)
	}
	checktest.OK(t, "Add", r.Add(t.Context(), site.Config.Queues["q"], driver, cmp.Or[worker.Marks](s.marks, r.marks)))
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { r.Run(ctx) })
	r.stop = func() { cancel(); running.Wait(); r.Close() }
	t.Cleanup(func() {
		r.stop()
		emitter.Close()
		checktest.OK(t, "closing the ledger", history.Close(context.Background()))
	})
	return r
}

func take[T any](t *testing.T, what string, from <-chan T) T {
	t.Helper()
	select {
	case value := <-from:
		return value
	case <-time.After(patience):
		t.Fatalf("waited in vain for %s", what)
		panic("not reached")
	}
}

// deliver hands the worker a message. Its id is "m" and its job is "job", unless it has others.
func (r *rig) deliver(d drivers.Delivery) {
	d.ID = cmp.Or(d.ID, "m")
	d.Job = cmp.Or(d.Job, "job")
	d.Received = cmp.Or(d.Received, time.Now())
	d.EnqueuedAt = cmp.Or(d.EnqueuedAt, d.Received)
	r.broker.deliveries <- &d
}

// settlement waits for the next settlement, and until the worker holds no more than so many messages.
func (r *rig) settlement(stillHeld int) drivers.Settlement {
	r.t.Helper()
	s := take(r.t, "a settlement", r.broker.settlements)
	r.holds(stillHeld)
	return s
}

func (r *rig) holds(n int) {
	r.t.Helper()
	hosttest.Eventually(r.t, patience, fmt.Sprintf("the worker holds %d messages", n), func() bool { return r.InFlight("q") == n })
}

// handle delivers a message, and returns its settlement.
func (r *rig) handle(d drivers.Delivery) drivers.Settlement {
	r.t.Helper()
	r.deliver(d)
	return r.settlement(0)
}

// script returns a delivery whose payload tells the puppet what to do.
func script(steps string) drivers.Delivery { return drivers.Delivery{Payload: []byte(steps)} }

// hang starts a run that ends only if it is stopped.
func (r *rig) hang(d drivers.Delivery) {
	r.t.Helper()
	before := strings.Count(r.Log.String(), "puppet hangs")
	d.Payload = []byte("hang")
	r.deliver(d)
	hosttest.Eventually(r.t, patience, "the run", func() bool { return strings.Count(r.Log.String(), "puppet hangs") > before })
}

// rows returns the ledger's rows for a message, the newest first.
func (r *rig) rows(id string) []ledger.Row {
	r.t.Helper()
	checktest.OK(r.t, "Flush", r.Ledger.Flush(r.t.Context()))
	return checktest.Must(r.Ledger.Runs(r.t.Context(), ledger.Filter{ID: id}))(r.t)
}

// event returns the kind, id, attempt and outcome of the next event.
func (r *rig) event() string {
	r.t.Helper()
	var e events.Event
	checktest.OK(r.t, "reading an event", json.Unmarshal(r.Receive("events", 1)[0].Payload, &e))
	return fmt.Sprintf("%s %s %d %s", e.Kind, e.ID, e.Attempt, e.Outcome)
}

func (r *rig) metrics() string {
	page := httptest.NewRecorder()
	r.Metrics.Handler().ServeHTTP(page, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	return page.Body.String()
}

// metric checks that the metrics have a line.
func (r *rig) metric(line string) {
	r.t.Helper()
	if !strings.Contains(r.metrics(), "\nguesthand_"+line+"\n") {
		name, _, _ := strings.Cut(line, "{")
		r.t.Errorf("the metrics have %q, want %s", regexp.MustCompile(`(?m)^guesthand_`+name+`.*`).FindAllString(r.metrics(), -1), line)
	}
}

// brief describes a settlement.
func brief(s drivers.Settlement) string {
	t := s.Carry.Tally
	return fmt.Sprintf("%s after %s, failures %d, delays %d, interruptions %d", s.Verdict, s.Delay, t.Failures, t.Delays, t.Interruptions)
}

// pretends returns a stage that changes the result of each run.
func pretends(change func(*engine.Result)) stage.Stage {
	return stage.Stage{Run: func(run stage.Runner) stage.Runner {
		return func(a *stage.Attempt, p *plugindir.Plugin) { run(a, p); change(&a.Result) }
	}}
}

// holdsBack returns a stage that keeps the message "waits" in the waiting room until the queue stops.
func holdsBack() stage.Stage {
	return stage.Stage{Rule: func(_ context.Context, a *stage.Attempt) (admit.Place, *admit.Wait) {
		if a.ID != "waits" {
			return nil, nil
		}
		return nil, &admit.Wait{Why: admit.Turn, For: time.Hour, Hold: func(ctx context.Context) (admit.Place, bool) {
			<-ctx.Done()
			return nil, false
		}}
	}}
}
