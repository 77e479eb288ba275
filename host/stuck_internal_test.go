package host

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// fault is what is wrong with a broker until it is mended. Each field may be empty.
type fault struct {
	deaf      bool // Receive waits in silence
	hangs     bool // Settle ignores its deadline
	receive   error
	settle    map[drivers.Verdict]error
	send      error
	fetch     error
	read      error // of buckets
	write     error
	caps      func(*drivers.Caps)
	counts    func(*drivers.Counts)
	says      func(*slog.Logger) // once
	keepsOn   func(*slog.Logger) // every two seconds
	recovered func(*slog.Logger)
}

// faulty is the memory broker with a fault.
type faulty struct {
	drivers.Driver
	fault
	mended chan struct{}
	log    *slog.Logger
	asked  atomic.Int64 // for counts
}

// or returns err until the broker is mended.
func (f *faulty) or(err error) error {
	select {
	case <-f.mended:
		return nil
	default:
		return err
	}
}

func (f *faulty) OpenQueue(ctx context.Context, o drivers.QueueOptions) (drivers.Queue, error) {
	q, err := f.Driver.OpenQueue(ctx, o)
	if err != nil {
		return nil, err
	}
	return faultyQueue{q, q.(drivers.Subqueues), q.(drivers.DeadLetters), f}, nil
}

func (f *faulty) OpenBucket(ctx context.Context, o drivers.BucketOptions) (drivers.Bucket, error) {
	b, err := f.Driver.(drivers.KeyValue).OpenBucket(ctx, o)
	if err != nil || o.Name == "guesthand.hosts" {
		return b, err
	}
	return faultyBucket{b, b.(drivers.Replacer), f}, nil
}

type faultyQueue struct {
	drivers.Queue
	drivers.Subqueues
	drivers.DeadLetters
	f *faulty
}

func (q faultyQueue) Info() drivers.Info {
	info := q.Queue.Info()
	if q.f.caps != nil {
		q.f.caps(&info.Caps)
	}
	return info
}

func (q faultyQueue) Counts(ctx context.Context) (drivers.Counts, error) {
	q.f.asked.Add(1)
	n, err := q.Queue.Counts(ctx)
	if q.f.counts != nil {
		q.f.counts(&n)
	}
	return n, err
}

func (q faultyQueue) Receive(ctx context.Context, n int) ([]*drivers.Delivery, error) {
	if err := q.f.or(q.f.receive); err != nil {
		return nil, err
	}
	if q.f.deaf {
		select {
		case <-q.f.mended:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return q.Queue.Receive(ctx, n)
}

func (q faultyQueue) ReceiveFrom(ctx context.Context, want map[string]int) (map[string][]*drivers.Delivery, error) {
	if err := q.f.or(q.f.fetch); err != nil {
		return nil, err
	}
	return q.Subqueues.ReceiveFrom(ctx, want)
}

func (q faultyQueue) Settle(ctx context.Context, ss []drivers.Settlement) []error {
	if q.f.hangs {
		<-q.f.mended
	}
	errs := make([]error, len(ss))
	for i, s := range ss {
		if errs[i] = q.f.or(q.f.settle[s.Verdict]); errs[i] == nil {
			errs[i] = q.Queue.Settle(ctx, ss[i:i+1])[0]
		}
	}
	return errs
}

func (q faultyQueue) Send(ctx context.Context, ms []drivers.Message) []drivers.Sent {
	if err := q.f.or(q.f.send); err != nil {
		return slices.Repeat([]drivers.Sent{{Err: err}}, len(ms))
	}
	return q.Queue.Send(ctx, ms)
}

type faultyBucket struct {
	drivers.Bucket
	drivers.Replacer
	f *faulty
}

func (b faultyBucket) Get(ctx context.Context, key []byte) ([]byte, error) {
	if err := b.f.or(b.f.read); err != nil {
		return nil, err
	}
	return b.Bucket.Get(ctx, key)
}

func (b faultyBucket) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	if err := b.f.or(b.f.write); err != nil {
		return err
	}
	return b.Bucket.Create(ctx, key, value, ttl)
}

// ward is a host on a faulty broker, in a bubble. Its job j is hosttest.Effects.
type ward struct {
	*Host
	t      *testing.T
	broker *faulty
	mend   func()
}

// newWard starts a host. more continues the table of its queue q.
func newWard(t *testing.T, more string, f fault) *ward {
	t.Helper()
	dir := t.TempDir()
	memory, err := memdriver.Open(t.Context(), memdriver.Options{Logger: slog.New(slog.DiscardHandler)})
	if err = errors.Join(err, os.Mkdir(filepath.Join(dir, "plugins"), 0o700)); err != nil {
		t.Fatal(err)
	}
	hosttest.ShareCache(t, filepath.Join(dir, "data"))
	hosttest.Install(t, filepath.Join(dir, "plugins"), "j", hosttest.Effects(t))
	b := &faulty{Driver: memory, fault: f, mended: make(chan struct{})}
	kind := drivers.Kind{Name: "memory", Values: true, Fair: true,
		Open: func(_ context.Context, _ drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
			b.log = o.Logger
			return b, nil
		}}
	text := "plugins = 'plugins'\ndata = 'data'\n[store]\nkey = 'env:KEY'\n[ledger]\ndriver = 'none'\n" +
		"[brokers.b]\ndriver = 'memory'\n[queues.q]\nbroker = 'b'\n" + more
	key := func(string) (string, bool) { return strings.Repeat("k", 64), true }
	c, err := config.Parse(filepath.Join(dir, "config.toml"), []byte(text), key, []*drivers.Kind{&kind})
	if err != nil {
		t.Fatal(err)
	}
	h, err := New(t.Context(), Options{Config: c, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Load(t.Context()); err != nil {
		t.Fatal(err)
	}
	w := &ward{Host: h, t: t, broker: b, mend: sync.OnceFunc(func() { close(b.mended) })}
	// Run would also watch the plug-in directory, and that keeps the clock of a bubble from moving.
	var running sync.WaitGroup
	running.Go(func() { h.ops.Worker.Run(t.Context()) })
	// Messages wait until the host has read what is cancelled or erased.
	running.Go(func() {
		_ = h.ops.Lists.Refresh(t.Context()) // as in Run: a list that fails has its last copy
		h.ops.Lists.Run(t.Context())
	})
	for _, p := range h.Features() {
		if _, ok := p.Value.(*customers.Customers); ok {
			running.Go(func() {
				if err := p.Run(t.Context()); err != nil {
					t.Error(err)
				}
			})
		}
	}
	running.Go(func() { h.status.Limits["b"].Run(t.Context()) })
	running.Go(func() { h.status.WatchProgress(t.Context()) })
	running.Go(func() { b.complain(t.Context()) })
	t.Cleanup(func() {
		w.mend()
		running.Wait()
		if err := h.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return w
}

// complain writes the driver's log.
func (f *faulty) complain(ctx context.Context) {
	call := func(write func(*slog.Logger)) {
		if write != nil {
			write(f.log.With("queue", "q"))
		}
	}
	call(f.says)
	for {
		call(f.keepsOn)
		select {
		case <-time.After(2 * time.Second):
		case <-f.mended:
			call(f.recovered)
			return
		case <-ctx.Done():
			return
		}
	}
}

// offer sends n copies of a message. It ignores only the error that the broker is meant to give.
func (w *ward) offer(n int, m drivers.Message) {
	w.t.Helper()
	m.Job = "j"
	for range n {
		sent, err := w.Send(w.t.Context(), "q", []drivers.Message{m})
		if err = errors.Join(err, drivers.FirstError(sent)); err != nil && !errors.Is(err, w.broker.send) {
			w.t.Fatal(err)
		}
	}
}

// stuck returns the problems of the kind Stuck that status would list.
func (w *ward) stuck() []Problem {
	w.t.Helper()
	all, err := w.Problems(w.t.Context())
	if err != nil {
		w.t.Fatal(err)
	}
	return slices.DeleteFunc(all, func(p Problem) bool { return p.Kind != Stuck })
}

func (w *ward) gauge(want int) {
	w.t.Helper()
	r := httptest.NewRecorder()
	w.Metrics().ServeHTTP(r, httptest.NewRequest("GET", "/metrics", nil))
	if line := fmt.Sprintf("guesthand_queue_stuck{queue=\"q\"} %d\n", want); !strings.Contains(r.Body.String(), line) {
		w.t.Errorf("the metrics lack %s", line)
	}
}

var (
	errFault  = errors.New("the cause")
	succeeds  = drivers.Message{Payload: []byte(hosttest.Op('r', "", 0, ""))}
	creates   = drivers.Message{Payload: []byte(hosttest.Op('c', "k", 0, "v"))}
	runsTwice = drivers.Message{Payload: []byte(hosttest.Op('t', "", 1, ""))}
	tooLarge  = drivers.Message{Payload: make([]byte, 2<<10)}
)

func rough(c *drivers.Caps)       { c.FindDelayed, c.FindReady = false, false }
func lumped(c *drivers.Caps)      { c.FindDelayed, c.FindReady, c.Renewable = false, false, false }
func warns(log *slog.Logger)      { log.Warn("could not read, trying again", "error", errFault) }
func worksAgain(log *slog.Logger) { log.Info("reading again") }

// Each way to stop a queue is a problem within a minute, although nobody asks meanwhile. It ends by itself.
func TestStuck(t *testing.T) {
	const notReceived = "receives none of its ready messages: "
	for name, c := range map[string]struct {
		config  string
		fault   fault
		message drivers.Message
		want    string
	}{
		"silent":              {"", fault{deaf: true}, succeeds, notReceived + "the broker hands out none"},
		"one warning":         {"", fault{deaf: true, says: warns}, succeeds, notReceived + "could not read, trying again: the cause"},
		"warning, rough":      {"", fault{deaf: true, says: warns, caps: rough}, succeeds, notReceived + "could not read"},
		"warning, lumped":     {"lease = '1h'", fault{deaf: true, says: warns, caps: lumped}, succeeds, notReceived + "could not read"},
		"leases of nobody":    {"", fault{deaf: true, counts: func(n *drivers.Counts) { n.Depth++; n.InFlight++ }}, succeeds, notReceived},
		"only the log":        {"", fault{keepsOn: warns}, succeeds, "keeps reporting an error: could not read, trying again: the cause"},
		"receive":             {"", fault{receive: errFault}, succeeds, "cannot receive messages: the cause"},
		"ack":                 {"", fault{settle: map[drivers.Verdict]error{drivers.Ack: errFault}}, succeeds, "cannot acknowledge messages: the cause"},
		"every lease is lost": {"lease = '10s'", fault{settle: map[drivers.Verdict]error{drivers.Ack: drivers.ErrLeaseLost}}, succeeds, "cannot acknowledge"},
		"dead letters": {"[handlers.j]\npayload = '1KiB'", fault{settle: map[drivers.Verdict]error{drivers.Dead: errFault}}, tooLarge,
			"cannot store dead letters: the cause"},
		"settle hangs": {"", fault{hangs: true}, succeeds, "cannot settle messages: the broker has not answered"},
		"send":         {"", fault{send: errFault}, succeeds, "cannot send messages: the cause"},
		"subqueues": {"fair = 'header:Customer'", fault{fetch: errFault}, drivers.Message{Payload: succeeds.Payload, Subqueue: "a"},
			"cannot receive the messages that were set aside: the cause"},
		"limits": {"[handlers.j]\nlimits = [{ running = 5 }]", fault{write: errFault}, succeeds,
			"broker b: cannot keep limits, so messages with limits wait: the cause"},
		"journal reads":  {"[handlers.j]\ndurable = true\nkv = {}", fault{read: errFault}, runsTwice, "broker b: cannot read journals"},
		"journal writes": {"[handlers.j]\ndurable = true\nkv = {}", fault{write: errFault}, creates, "broker b: cannot write journals"},
		"interruptions":  {"[handlers.j]\ndurable = true\nkv = {}\ntimeout = '2s'", fault{write: errFault}, creates, "cannot finish its messages: "},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, began := newWard(t, c.config, c.fault), time.Now()
				w.offer(3, c.message)
				time.Sleep(10 * time.Second)
				if early := w.status.StuckProblems(nil); len(early) > 0 {
					t.Errorf("after 10 seconds: %+v", early)
				}
				time.Sleep(49 * time.Second)
				all := w.stuck()
				i := slices.IndexFunc(all, func(p Problem) bool { return strings.Contains(p.Text, c.want) })
				if i < 0 {
					t.Fatalf("no problem has %q: %+v", c.want, all)
				}
				if p := all[i]; p.First.Before(began) || p.First.Sub(began) > 20*time.Second || !slices.Equal(p.Workers, []string{w.name}) {
					t.Errorf("since %s, on %q", p.First.Sub(began), p.Workers)
				}
				w.gauge(1)
				if why, err := w.Unready(t.Context()), w.Alive(); len(why) > 0 || err != nil {
					t.Errorf("a probe fails: %q, %v", why, err)
				}
				w.mend()
				w.offer(1, c.message)
				time.Sleep(time.Minute)
				if all := w.stuck(); len(all) > 0 {
					t.Errorf("after the repair: %+v", all)
				}
				w.gauge(0)
			})
		})
	}
}

// Messages may wait for many good reasons.
func TestNotStuck(t *testing.T) {
	pause := func(job string) func(*ward) {
		return func(w *ward) {
			synctest.Wait() // its Receive is open
			if err := w.Pause(w.t.Context(), worker.Pause{Queue: "q", Job: job, Here: true}); err != nil {
				w.t.Fatal(err)
			}
			w.offer(20, succeeds)
		}
	}
	many := func(w *ward) { w.offer(20, succeeds) }
	delayed := func(w *ward) { w.offer(3, drivers.Message{NotBefore: time.Now().Add(time.Hour)}) }
	lump := func(n *drivers.Counts) { n.InFlight, n.Delayed = 0, 0 }
	const hourly, fair = "[handlers.j]\nlimits = [{ rate = '1/h' }]", "fair = 'header:Customer'\n"
	for name, c := range map[string]struct {
		config string
		fault  fault
		begin  func(*ward)
	}{
		"empty":                {"", fault{deaf: true}, func(*ward) {}},
		"paused":               {"", fault{deaf: true}, pause("")},
		"paused job":           {"", fault{}, pause("j")},
		"paused job, fair":     {fair, fault{}, pause("j")},
		"delayed":              {"", fault{}, delayed},
		"limit":                {hourly, fault{}, many},
		"limit, one handler":   {"handler = 'j'\nconcurrency = 2\n" + hourly, fault{}, many},
		"limit, fair":          {fair + hourly, fault{}, many},
		"rate":                 {"[handlers.j]\nrate = '1/h'", fault{}, many},
		"held by others":       {"", fault{counts: func(n *drivers.Counts) { n.Depth, n.InFlight = 5, 5 }}, many},
		"behind others, rough": {"", fault{caps: rough, counts: func(n *drivers.Counts) { n.Depth, n.InFlight = 5, 1 }}, many},
		"delayed, lumped":      {"lease = '1h'", fault{caps: lumped, counts: lump}, delayed},
		"error that is over": {"lease = '1h'", fault{caps: lumped, counts: lump, says: warns, recovered: worksAgain},
			func(w *ward) { delayed(w); time.Sleep(5 * time.Second); w.mend() }},
		"short outage": {"", fault{receive: errFault, keepsOn: warns, settle: map[drivers.Verdict]error{drivers.Ack: errFault}},
			func(w *ward) { many(w); time.Sleep(15 * time.Second); w.mend() }},
		"remarks":   {"", fault{keepsOn: func(log *slog.Logger) { log.Warn("a header was left out") }}, many},
		"too large": {"", fault{send: drivers.ErrTooLarge}, many},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWard(t, c.config, c.fault)
				c.begin(w)
				for i := range 20 {
					time.Sleep(9 * time.Second)
					if all := w.stuck(); len(all) > 0 {
						t.Fatalf("at look %d: %+v", i, all)
					}
				}
			})
		})
	}
}

// A broker with rough counts may charge for each request, so the host counts only if somebody asks. Such counts show a
// silent stop too, but later.
func TestRoughCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWard(t, "", fault{deaf: true, caps: rough})
		w.offer(3, succeeds)
		time.Sleep(5 * time.Minute)
		if n := w.broker.asked.Load(); n != 0 {
			t.Errorf("the host asked for counts %d times", n)
		}
		for range 2 {
			if all := w.stuck(); len(all) > 0 {
				t.Errorf("counts that may lag: %+v", all)
			}
			time.Sleep(time.Minute)
		}
		if all := w.stuck(); len(all) != 1 || all[0].Count != 3 || all[0].Queue != "q" {
			t.Errorf("after two minutes: %+v", all)
		}
	})
}
