package host_test

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// patient is a broker whose calls return ctx's error: at once, or only when ctx ends if mute is set.
type patient struct {
	drivers.Driver
	mute bool
}

func (p patient) answer(ctx context.Context) error {
	if p.mute {
		<-ctx.Done()
	}
	return ctx.Err()
}

func (p patient) Ping(ctx context.Context) error { return p.answer(ctx) }

func (p patient) OpenQueue(ctx context.Context, o drivers.QueueOptions) (drivers.Queue, error) {
	q, err := p.Driver.OpenQueue(ctx, o)
	return &stub{Queue: q, counts: func(ctx context.Context, _ drivers.Queue) (drivers.Counts, error) {
		return drivers.Counts{}, p.answer(ctx)
	}}, err
}

// threeBrokers has three brokers with a queue each. b is the broker of the rig.
const threeBrokers = `
[brokers.a]
driver = "memory"
[brokers.z]
driver = "memory"
[queues.first]
broker = "a"
[queues.q]
broker = "b"
[queues.zlast]
broker = "z"
`

// If one broker does not answer, the others still count as available.
func TestOneMuteBroker(t *testing.T) {
	t.Parallel()
	r := newRig(t, threeBrokers)
	r.open = func(_ context.Context, _ drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
		d, err := memdriver.Open(t.Context(), memdriver.Options{})
		return patient{d, o.Broker == "b"}, err
	}
	h, err := host.New(t.Context(), host.Options{Config: r.parse()})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := h.Close(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	// Another reason is the missing handler.
	if why := h.Unready(ctx); len(why) != 2 || !strings.Contains(why[0], "broker b does not answer") {
		t.Errorf("not ready because of %q", why)
	}
	ctx, cancel = context.WithTimeout(t.Context(), patience)
	defer cancel()
	qs, err := h.Queues(ctx)
	if err != nil || len(qs) != 3 || ctx.Err() != nil {
		t.Fatalf("%v, %v, %v", qs, err, ctx.Err())
	}
	for _, q := range qs {
		if (q.Error != "") != (q.Queue == "q") {
			t.Errorf("%s: %q", q.Queue, q.Error)
		}
	}
}

// Without a running host, a command opens the brokers itself. If one cannot be opened, the other queues are still
// listed.
func TestOneBrokerThatCannotBeOpened(t *testing.T) {
	t.Parallel()
	r := newRig(t, threeBrokers)
	waits := make(chan struct{})
	r.open = func(ctx context.Context, _ drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
		if o.Broker == "b" {
			close(waits)
			<-ctx.Done()
			return nil, ctx.Err()
		}
		select {
		case <-waits:
			return memdriver.Open(t.Context(), memdriver.Options{})
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	c := r.parse()
	b := host.NewBrokers(c, drivers.OpenOptions{Logger: slog.New(slog.DiscardHandler)}, drivers.QueueOptions{SendOnly: true})
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
	defer cancel()
	qs, err := host.NewOperations(c, b, nil).Queues(ctx)
	if err != nil || len(qs) != 3 {
		t.Fatalf("%v, %v", qs, err)
	}
	for _, q := range qs {
		if (q.Error != "") != (q.Queue == "q") {
			t.Errorf("%s: %q", q.Queue, q.Error)
		}
	}
	if err := b.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// A replayed dead letter is listed as waiting, although the ledger's last row says that it ended.
func TestReplayThatWaitsIsFound(t *testing.T) {
	r := newRig(t, quick)
	r.install("puppet")
	h := r.start()
	id := h.send("puppet", "12")
	h.end(id)
	entry := h.dead(id).Entry
	h.stop()
	idle, err := host.New(t.Context(), host.Options{Config: r.parse()})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := idle.Close(context.Background()); err != nil {
			t.Error(err)
		}
	}()
	waiting := func() int {
		ws, err := idle.Waiting(t.Context(), ledger.Filter{ID: id})
		if err != nil {
			t.Fatal(err)
		}
		return len(ws)
	}
	if n := waiting(); n != 0 {
		t.Errorf("%d messages wait before the replay", n)
	}
	d, err := idle.Dead(t.Context(), "q")
	if err != nil {
		t.Fatal(err)
	}
	if err := d.ReplayDead(t.Context(), entry); err != nil {
		t.Fatal(err)
	}
	if n := waiting(); n != 1 {
		t.Errorf("%d messages wait after it", n)
	}
}

// A message is found even if the broker of another queue does not answer.
func TestLookUpWhileABrokerIsAway(t *testing.T) {
	r := newRig(t, threeBrokers)
	r.open = func(_ context.Context, _ drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
		if o.Broker == "b" {
			return nil, errors.New("connection refused")
		}
		return memdriver.Open(t.Context(), memdriver.Options{})
	}
	l, err := ledger.Open(t.Context(), ledger.Options{Path: filepath.Join(t.TempDir(), "ledger.db")})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close(t.Context())
	c := r.parse()
	b := host.NewBrokers(c, drivers.OpenOptions{Logger: slog.New(slog.DiscardHandler)}, drivers.QueueOptions{SendOnly: true})
	o := host.NewOperations(c, b, l)
	if ws, err := o.Waiting(t.Context(), ledger.Filter{ID: "m"}); len(ws) != 0 || err != nil {
		t.Errorf("in all queues: %v, %v", ws, err)
	}
	if _, err := o.Waiting(t.Context(), ledger.Filter{ID: "m", Queue: "q"}); err == nil {
		t.Error("in the queue of that broker: no error")
	}
	if err := b.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// deaf is a broker whose buckets do not answer.
type deaf struct{ drivers.Driver }

func (deaf) OpenBucket(ctx context.Context, _ drivers.BucketOptions) (drivers.Bucket, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// If a broker does not answer, the schedules of the other brokers' queues go on.
func TestSchedulesWhileABrokerIsAway(t *testing.T) {
	t.Parallel()
	r := newRig(t, threeBrokers+`
[schedules.stuck]
every = "1s"
queue = "first"
job = "puppet"
[schedules.tick]
every = "1s"
queue = "q"
job = "puppet"
payload = "0"
`)
	r.restless("one broker never answers")
	r.open = func(_ context.Context, _ drivers.Settings, o drivers.OpenOptions) (drivers.Driver, error) {
		d, err := memdriver.Open(t.Context(), memdriver.Options{})
		if o.Broker == "a" {
			return deaf{d}, err
		}
		return d, err
	}
	r.install("puppet")
	h := r.start()
	hosttest.Eventually(t, patience, "two messages of the other schedule", func() bool {
		rows, err := h.Runs(t.Context(), ledger.Filter{Job: "puppet"})
		return err == nil && len(rows) >= 2
	})
}
