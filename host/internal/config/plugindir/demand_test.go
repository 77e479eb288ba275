package plugindir_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// crowd is a directory with one handler for each letter, whose result names the letter.
type crowd struct {
	*fixture
	checks string
	mu     sync.Mutex
	order  []string               // the jobs of all loads
	swap   atomic.Pointer[[]byte] // a module that is loaded in place of any other
}

const letters = "abcdefghijklmnopqrst"

func newCrowd(t *testing.T, loaded int) *crowd {
	c := &crowd{fixture: setUp(t), checks: filepath.Join(t.TempDir(), "checks")}
	c.configureWith(loaded, "")
	for _, letter := range []byte(letters) {
		c.old(string(letter)+".wasm", version(t, letter))
	}
	return c
}

func (c *crowd) configureWith(loaded int, text string) {
	c.configure(text)
	with := *c.config.Load()
	with.Loaded = loaded
	c.config.Store(&with)
}

func (c *crowd) options() plugindir.Options {
	o := c.fixture.options()
	o.OnDemand = true
	o.Checks = c.checks
	o.OnChange = nil
	load := o.Load
	o.Load = func(ctx context.Context, wasm []byte, cfg engine.Config) (*engine.Module, error) {
		c.mu.Lock()
		c.order = append(c.order, cfg.Job)
		c.mu.Unlock()
		if other := c.swap.Load(); other != nil {
			wasm = *other
		}
		return load(ctx, wasm, cfg)
	}
	return o
}

// loadedJobs returns the jobs that were loaded since the last call.
func (c *crowd) loadedJobs() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	jobs := strings.Join(c.order, "")
	c.order = nil
	return jobs
}

// message runs a job as the worker does.
func (c *crowd) message(job string) (string, error) {
	for late := time.After(patience); ; {
		p, state := c.Acquire(job)
		if p != nil && !p.Idle() {
			defer p.Release()
			p.Use(time.Now())
			return string(p.Module().Run(&engine.Call{}).Output), nil
		}
		if p == nil && state != plugindir.Loading {
			return "", errors.New(state.String())
		}
		demand, err := c.Demand(job)
		if err != nil {
			return "", err
		}
		if demand != nil {
			select {
			case <-demand.Ended:
			case <-late:
				return "", errors.New("the demand has not ended")
			}
		}
	}
}

func (c *crowd) answers(job string, letter byte) {
	c.t.Helper()
	if got, err := c.message(job); err != nil || got != "version "+string(letter) {
		c.t.Errorf("%s answers %q, %v; want version %c", job, got, err, letter)
	}
}

func (c *crowd) inMemory() (jobs string) {
	for _, s := range c.Status() {
		if s.State == plugindir.Ready && !s.Idle {
			jobs += s.Job
		}
	}
	return jobs
}

// settle opens the directory, and waits until it has dropped what it has checked.
func (c *crowd) settle(o plugindir.Options) {
	c.t.Helper()
	c.open(o)
	hosttest.Eventually(c.t, patience, "no module in memory", func() bool { return c.inMemory() == "" })
}

func TestCrowdIsCheckedAndNotKept(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 3)
	c.old("z.wasm", guest(t, "start_trap"))
	c.settle(c.options())
	if got := c.loadedJobs(); len(got) != len(letters)+1 {
		t.Errorf("checked %q, want each once", got)
	}
	if s := c.status("a"); s.State != plugindir.Ready || !s.Idle || s.Dialect == "" || c.status("z").State != plugindir.Broken {
		t.Errorf("a is %+v, z is %+v; want ready and idle, and broken", s, c.status("z"))
	}
	since := c.status("k").Loaded
	c.answers("k", 'k')
	c.answers("k", 'k')
	if got := c.loadedJobs(); got != "k" || !c.status("k").Loaded.Equal(since) {
		t.Errorf("two messages have loaded %q, and the version serves since %v; want k once, and %v", got, c.status("k").Loaded, since)
	}
}

func TestFewHandlersStayLoaded(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 0)
	c.open(c.options())
	if got := c.inMemory(); got != letters {
		t.Fatalf("loaded: %q, want all", got)
	}
	c.configureWith(2, "")
	hosttest.Eventually(t, patience, "all but two to be dropped", func() bool { return len(c.inMemory()) == 2 })
	c.configureWith(len(letters), "")
	hosttest.Eventually(t, patience, "all to be loaded again", func() bool { return c.inMemory() == letters })
}

func TestWaitingMessageGoesFirst(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 3)
	o := c.options()
	d, err := plugindir.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if demand, err := d.Demand("s"); demand == nil || err != nil {
		t.Fatalf("the demand for a job that is not checked: %v, %v", demand, err)
	}
	if err := d.Load(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.Directory = d
	if got := c.loadedJobs(); !strings.Contains(got[:2], "s") || !strings.Contains(c.inMemory(), "s") {
		t.Errorf("loaded %q, and kept %q; want s at once, and still", got, c.inMemory())
	}
}

// Versions are replaced, dropped and loaded while messages arrive. Each message must get a module of its own job.
func TestMessagesWhileModulesComeAndGo(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 2)
	c.settle(c.options())
	var senders sync.WaitGroup
	for sender := range 4 {
		senders.Go(func() {
			for i := range 150 {
				letter := letters[(i*7+sender*3)%len(letters)]
				c.answers(string(letter), letter)
			}
		})
	}
	for i := range 4 {
		c.configureWith(2, fmt.Sprintf("[limits]\ntimeout = '%ds'\npayload = %d\n", 10+i/2, 1000+i))
		if errs := c.Reconfigure(t.Context()); len(errs) > 0 {
			t.Error(errs)
		}
	}
	senders.Wait()
	hosttest.Eventually(t, patience, "at most two modules", func() bool { return len(c.inMemory()) <= 2 })
	c.stop()
	for _, letter := range letters {
		hosttest.Eventually(t, patience, "all modules to be closed", func() bool { return !c.InUse(string(letter)) })
	}
}

func TestChecksOutliveARestart(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 3)
	c.old("c.toml", []byte("timeout = '7s'"))
	restart := func(build string) string {
		c.stop()
		c.loadedJobs()
		o := c.options()
		o.Build = build
		c.settle(o)
		return string(slices.Sorted(slices.Values([]byte(c.loadedJobs()))))
	}
	c.settle(c.options())
	if got := restart(""); got != "" {
		t.Errorf("a restart has loaded %q, want nothing", got)
	}
	if got := c.Handlers()["c"].Timeout; got != 7*time.Second {
		t.Errorf("the timeout from the sidecar of an idle handler is %v", got)
	}
	c.answers("c", 'c')

	c.stop()
	c.old("d.wasm", version(t, 'X'))
	c.configureWith(3, "[handlers.e]\nmemory = '32MiB'\n[handlers.f]\nsha256 = '"+strings.Repeat("0", 64)+"'\n")
	if got := restart(""); got != "de" || c.status("f").State != plugindir.Broken {
		t.Errorf("after changes, a restart has loaded %q, and f is %v; want de, and broken", got, c.status("f").State)
	}
	c.answers("d", 'X')
	c.configureWith(3, "")
	if got := restart("another"); got != letters {
		t.Errorf("another build has loaded %q, want all", got)
	}
}

func TestReloadReadsOnlyWhatHasChanged(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 3)
	c.old("z.wasm", guest(t, "start_trap"))
	c.settle(c.options())
	var reads atomic.Int64
	module := version(t, 'y')
	c.Assign("y", &plugindir.Assignment{Read: func(context.Context) (_, _ []byte, _ error) {
		reads.Add(1)
		return module, nil, nil
	}})
	c.answers("y", 'y')
	c.loadedJobs()
	reads.Store(0)

	c.configureWith(3, "[handlers.b]\ntimeout = '9s'\n")
	errs := c.Reconfigure(t.Context())
	if got := c.loadedJobs(); got != "b" || reads.Load() != 0 || c.Handlers()["b"].Timeout != 9*time.Second {
		t.Errorf("loaded %q, and read y %d times; want only b, with its new timeout", got, reads.Load())
	}
	if len(errs) != 1 || !strings.Contains(errs[0].Error(), "plugin z") {
		t.Errorf("errors: %v; want that of z", errs)
	}
	c.configureWith(3, "[handlers.b]\ntimeout = '9s'\n[handlers.z]\nmemory = '128MiB'\n")
	c.Reconfigure(t.Context())
	if got := c.loadedJobs(); got != "z" {
		t.Errorf("after other settings for a failed start: loaded %q, want z", got)
	}
}

// After a reload, the backlog may take minutes. A message must not meet the settings from before meanwhile.
func TestIdleHandlerGetsNewSettingsFirst(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 3)
	c.settle(c.options())
	c.configureWith(3, "[limits]\ntimeout = '9s'\n")
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	c.Reconfigure(ended)
	c.answers("t", 't')
	if got := c.Handlers()["t"].Timeout; got != 9*time.Second {
		t.Errorf("the message has run with a timeout of %v, want the new one", got)
	}
}

func TestIdleVersionOutlivesARefusedFile(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 3)
	o, kept := c.options(), version(t, 'a')
	o.Fetch = func(_ context.Context, job, _ string) ([]byte, error) {
		if job == "a" {
			return kept, nil
		}
		return nil, plugindir.ErrNoVersion
	}
	c.settle(o)
	for _, job := range []string{"a", "b"} {
		c.rename(job+".wasm", guest(t, "start_trap"))
		hosttest.Eventually(t, patience, "the refusal", func() bool { return c.status(job).Error != "" })
	}
	c.answers("a", 'a')
	if _, err := c.message("b"); err == nil || !strings.Contains(err.Error(), "is not kept") {
		t.Errorf("a version that is not kept: %v, want an error that says so", err)
	}
	c.rename("b.wasm", version(t, 'B'))
	hosttest.Eventually(t, patience, "the repair", func() bool { return c.status("b").Error == "" })
	c.answers("b", 'B')
}

func TestFailedWakeIsTriedAgainLater(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 3)
	c.settle(c.options())
	c.loadedJobs()
	c.swap.Store(new(guest(t, "start_trap")))
	began := time.Now()
	for range 50 {
		if _, err := c.message("a"); err == nil || !strings.Contains(err.Error(), "has started before") {
			t.Fatalf("a message for a handler that fails to start: %v", err)
		}
	}
	maximum := 1 + int(time.Since(began)/time.Second)
	if got, s := c.loadedJobs(), c.status("a"); len(got) > maximum || s.State != plugindir.Broken {
		t.Errorf("50 messages have loaded %q, and the state is %v; want at most %d loads, and broken", got, s.State, maximum)
	}
	c.readyAgreesWithStatus()
	c.swap.Store(nil)
	hosttest.Eventually(t, patience, "the next try", func() bool {
		got, _ := c.message("a")
		return got == "version a"
	})
	if s := c.status("a"); s.State != plugindir.Ready || s.Error != "" {
		t.Errorf("afterwards: %+v", s)
	}
	c.readyAgreesWithStatus()
}

func (c *crowd) readyAgreesWithStatus() {
	c.t.Helper()
	want := map[string]string{}
	for _, s := range c.Status() {
		if s.State == plugindir.Ready {
			want[s.Job] = s.Digest
		}
	}
	if got := maps.Collect(c.Directory.Ready); !maps.Equal(got, want) {
		c.t.Errorf("the ready jobs are %v, want %v", got, want)
	}
}

func TestRemovedJobEndsItsDemand(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 3)
	c.settle(c.options())
	reading, resolve := make(chan struct{}, 1), func(c *config.Config, _ []byte) (config.Resolved, error) { return c.Resolve("y", nil) }
	c.Assign("y", &plugindir.Assignment{Resolve: resolve, Read: func(ctx context.Context) (_, _ []byte, _ error) {
		reading <- struct{}{}
		<-ctx.Done()
		return nil, nil, ctx.Err()
	}})
	demand, _ := c.Demand("y")
	<-reading
	c.Assign("y", nil)
	select {
	case <-demand.Ended:
	case <-time.After(patience):
		t.Error("the demand for a removed job has not ended")
	}
}

func TestTheCheckOfAnotherHost(t *testing.T) {
	t.Parallel()
	c := newCrowd(t, 3)
	c.settle(c.options())
	var shared atomic.Value
	// assign reports whether the directory has loaded the version for its check.
	assign := func(job string, hasCheck bool) bool {
		c.loadedJobs()
		module, loaded := version(t, 'y'), make(chan error, 10)
		a := assignment(module, "")
		a.Digest, a.OnLoad = fmt.Sprintf("%x", sha256.Sum256(module)), func(err error) { loaded <- err }
		a.Sidecar = func(context.Context) ([]byte, error) { return nil, nil }
		if hasCheck {
			a.Check = func(context.Context) string { return shared.Load().(string) }
		} else {
			a.OnCheck = func(check string) { shared.Store(check) }
		}
		c.Assign(job, a)
		<-loaded
		return strings.Contains(c.loadedJobs(), job)
	}
	if !assign("u", false) || assign("v", true) {
		t.Error("the directory must load a version without a check, and not one with a check")
	}
	c.answers("v", 'y')

	c.swap.Store(new(guest(t, "start_trap")))
	assign("w", true)
	if _, err := c.message("w"); err == nil {
		t.Error("a version that cannot start has answered")
	}
	c.Assign("x", assignment(version(t, 'y'), ""))
	hosttest.Eventually(t, patience, "x to be refused", func() bool { _, state := c.Acquire("x"); return state == plugindir.Broken })
	if !assign("x", true) {
		t.Error("the check of another host has overruled a refusal")
	}
	c.swap.Store(nil)

	c.stop()
	o := c.options()
	o.Build = "newer"
	c.settle(o)
	if !assign("y", true) {
		t.Error("an upgraded host has trusted the check of another")
	}
}
