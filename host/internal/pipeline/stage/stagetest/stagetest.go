// Package stagetest is for the tests of stages. It makes attempts on a memory broker, so that a test can call a stage's
// functions without a worker.
package stagetest

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Site is a configuration with its queues and handlers. Each handler is the puppet of package hosttest.
type Site struct {
	T      *testing.T
	Config *config.Config
	Host   *stage.Host
	Broker *memdriver.Driver
	Queues map[string]drivers.Queue
	Log    *checktest.Log
}

// New returns a site with the broker "b", the queue "q" and the handler "job". top has keys of the configuration's top level,
// or keys that follow their own tables, and queue has more keys of the queue "q".
func New(t *testing.T, top, queue string) *Site {
	t.Helper()
	dir := t.TempDir()
	text := top + "\n[brokers.b]\ndriver = \"memory\"\n[queues.q]\nbroker = \"b\"\n" + queue
	if !strings.Contains(queue, "retry") {
		text += "\nretry = { max_attempts = 3, backoff = \"fixed\", delay = \"1m\" }"
	}
	c := checktest.Must(config.Parse(filepath.Join(dir, "config.toml"), []byte(text), os.LookupEnv, []*drivers.Kind{&memdriver.Kind}))(t)
	s := &Site{T: t, Config: c, Queues: map[string]drivers.Queue{}, Log: &checktest.Log{}}
	s.Host = &stage.Host{Name: "tester", Config: func() *config.Config { return s.Config }, Queues: map[string]*stage.Queue{}}
	s.Broker = checktest.Must(memdriver.Open(t.Context(), memdriver.Options{Logger: slog.New(slog.DiscardHandler)}))(t)
	t.Cleanup(func() { checktest.OK(t, "closing the broker", s.Broker.Close(context.Background())) })
	for name := range c.Queues {
		s.openQueue(name)
	}
	s.loadHandlers(dir)
	return s
}

func (s *Site) openQueue(name string) {
	q := checktest.Must(s.Broker.OpenQueue(s.T.Context(), drivers.QueueOptions{Name: name, Create: true}))(s.T)
	log := s.Log.Logger()
	s.Queues[name] = q
	s.Host.Queues[name] = &stage.Queue{Host: s.Host, Name: name, Info: q.Info(), Send: q.Send, Log: log,
		Config:   func() *config.Queue { return new(s.Config.Queues[name]) },
		Warn:     func(_, text string, args ...any) { log.Warn(text, args...) },
		Deadline: func() time.Time { return time.Now().Add(2 * stage.FirstWait) }}
}

func (s *Site) loadHandlers(dir string) {
	t := s.T
	quiet := slog.New(slog.DiscardHandler)
	e := checktest.Must(engine.New(engine.Options{Logger: quiet}))(t)
	t.Cleanup(func() { checktest.OK(t, "closing the engine", e.Close(context.Background())) })
	checktest.OK(t, "making the plug-in directory", os.MkdirAll(s.Config.Plugins, 0o700))
	hosttest.Install(t, s.Config.Plugins, "job", hosttest.Puppet(t))
	for job := range s.Config.Handlers {
		hosttest.Install(t, s.Config.Plugins, job, hosttest.Puppet(t))
	}
	s.Host.Plugins = checktest.Must(plugindir.Open(plugindir.Options{Dir: s.Config.Plugins, Engine: e, Config: s.Host.Config, Logger: quiet,
		Kept: filepath.Join(dir, "modules")}))(t)
	t.Cleanup(s.Host.Plugins.Close)
	checktest.OK(t, "loading the handlers", s.Host.Plugins.Load(t.Context()))
}

// Attempt returns the attempt of a delivery from the queue "q", as it is before Stage.BeforeRun. Its Handler is a copy, which
// the test may change. The delivery's id is "m" and its job is "job", unless it has others.
func (s *Site) Attempt(d drivers.Delivery) *stage.Attempt {
	s.T.Helper()
	if d.ID == "" {
		d.ID = "m"
	}
	if d.Job == "" {
		d.Job = "job"
	}
	q := s.Host.Queues["q"]
	job := q.Config().Route(d.Job)
	plugin, _ := s.Host.Plugins.Acquire(job)
	if plugin == nil {
		s.T.Fatalf("the site has no handler %q", job)
	}
	s.T.Cleanup(plugin.Release)
	return &stage.Attempt{Delivery: &d, Queue: q, Lease: &Lease{}, Job: job, Now: time.Now(),
		Facts: policy.Message{Tally: d.Carry.Tally}, Policy: q.Config().Policy(plugin.Handler()),
		Plugin: plugin, Handler: new(*plugin.Handler()), Digest: plugin.Digest(), Input: engine.Input{Headers: d.Headers}}
}

// Ran gives an attempt the result of a run, and the End that follows from that result.
func Ran(a *stage.Attempt, r engine.Result) *stage.Attempt {
	r.Started = time.Now()
	a.Result = r
	a.SetEnd(stage.Ordinary(r.End))
	return a
}

// Receive takes n messages from a queue.
func (s *Site) Receive(queue string, n int) (all []*drivers.Delivery) {
	s.T.Helper()
	ctx, cancel := context.WithTimeout(s.T.Context(), time.Minute)
	defer cancel()
	for len(all) < n {
		all = append(all, checktest.Must(s.Queues[queue].Receive(ctx, n-len(all)))(s.T)...)
	}
	return all
}

// Lease is a stage.Lease that the test controls.
type Lease struct{ IsLost, IsCancelled bool }

// Lost implements stage.Lease.
func (l *Lease) Lost() bool { return l.IsLost }

// Lasts implements stage.Lease.
func (l *Lease) Lasts(time.Time) bool { return !l.IsLost }

// Cancelled implements stage.Lease.
func (l *Lease) Cancelled() bool { return l.IsCancelled }

// Bucket is a bucket of the memory broker that can be made to fail.
type Bucket struct {
	drivers.Bucket
	err atomic.Pointer[error]
}

// Bucket opens a bucket of the site's broker.
func (s *Site) Bucket(name string) *Bucket {
	s.T.Helper()
	return &Bucket{Bucket: checktest.Must(s.Broker.OpenBucket(s.T.Context(), drivers.BucketOptions{Name: name}))(s.T)}
}

// Fail makes each Get, Put, Create and Replace return err. With nil, they work again.
func (b *Bucket) Fail(err error) { b.err.Store(&err) }

func (b *Bucket) unlessFailing(call func() error) error {
	err := b.err.Load()
	if err != nil && *err != nil {
		return *err
	}
	return call()
}

// Get implements drivers.Bucket.
func (b *Bucket) Get(ctx context.Context, key []byte) (value []byte, err error) {
	err = b.unlessFailing(func() error {
		value, err = b.Bucket.Get(ctx, key)
		return err
	})
	return value, err
}

// Put implements drivers.Bucket.
func (b *Bucket) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.unlessFailing(func() error { return b.Bucket.Put(ctx, key, value, ttl) })
}

// Create implements drivers.Bucket.
func (b *Bucket) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	return b.unlessFailing(func() error { return b.Bucket.Create(ctx, key, value, ttl) })
}

// Replace implements drivers.Replacer.
func (b *Bucket) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	return b.unlessFailing(func() error { return b.Bucket.(drivers.Replacer).Replace(ctx, key, old, value, ttl) })
}

// GoesOn checks that a stage has given no answer.
func GoesOn(t *testing.T, what string, got *stage.Answer) {
	t.Helper()
	if got != nil {
		t.Fatalf("%s = %+v with the end %+v, want no answer", what, got, got.End)
	}
}

// PutsBack checks that an answer puts the message back, with a delay within a range.
func PutsBack(t *testing.T, what string, got *stage.Answer, minimum, maximum time.Duration) {
	t.Helper()
	if got == nil || got.End != nil {
		t.Fatalf("%s = %+v, want that the message is put back", what, got)
	}
	checktest.Between(t, "the delay of "+what, got.Delay, minimum, maximum)
}

// Returned returns the end of a run whose handler has returned an outcome of this kind.
func Returned(kind abi.Kind) abi.End {
	return abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: kind}}
}

// Again returns a delivery whose message has had earlier runs with these counts.
func Again(tally drivers.Tally) drivers.Delivery {
	return drivers.Delivery{Carry: drivers.Carry{Tally: tally}}
}

// LedgerRow returns the ledger's row of an attempt, without what stages add.
func LedgerRow(a *stage.Attempt) (row ledger.Row) {
	a.LedgerRow(&row, time.Now())
	return row
}

// Described returns a row with what a stage adds to it.
func Described(s stage.Stage, a *stage.Attempt, row ledger.Row) ledger.Row {
	s.Describe(a, &row)
	return row
}

// Needed returns how many of the stages an attempt does not skip.
func Needed(a *stage.Attempt, stages ...stage.Stage) (n int) {
	stage.List(stages).Select(a)
	stage.List(stages).Use(a)
	for i := range stages {
		if !a.Skips(i) {
			n++
		}
	}
	return n
}
