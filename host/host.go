// Package host opens everything that the configuration names, runs it, and closes it. It also has the operations
// on queues and messages that commands and the API share.
package host

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/events"
	"github.com/guesthand/guesthand/host/fleet"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/runtag"
	"github.com/guesthand/guesthand/host/internal/base/scratch"
	"github.com/guesthand/guesthand/host/internal/base/sysmem"
	"github.com/guesthand/guesthand/host/internal/config/resources"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit/merge"
	"github.com/guesthand/guesthand/host/internal/pipeline/celeryresults"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/builtin"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/sandbox/selfcompile"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/health"
	"github.com/guesthand/guesthand/host/limit"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/metrics"
	"github.com/guesthand/guesthand/host/plugindir"
	"github.com/guesthand/guesthand/host/records"
	"github.com/guesthand/guesthand/host/tracing"
)

// Options configures a Host.
type Options struct {
	Config *config.Config
	Logger *slog.Logger // slog.Default()
	// LockWait is how long to wait for an embedded store that another process holds.
	LockWait time.Duration
	// Version is this build's, for the metrics.
	Version string
	// Compiler is as in engine.Options. If it is nil, the host starts this program's own executable as the compiler, so
	// that compile_memory and compile_time hold. That process never reaches the program's main function. If the host is
	// not part of a Go executable, or the process cannot start, the host logs a warning and compiles without limits.
	Compiler func() *exec.Cmd
	// OtherCacheDir is as in engine.Options.
	OtherCacheDir string
}

// Host is a running worker process. Its methods may be called concurrently.
type Host struct {
	*Operations
	current atomic.Pointer[config.Config]
	log     *slog.Logger
	id      string // unique for this process
	name    string
	version string
	started time.Time
	memory  uint64        // the limit of the whole process
	held    *admit.Memory // the part of it for messages

	shipping  *shipping.Shipper
	plugins   *plugindir.Directory // of shipping
	records   *records.Store
	buckets   buckets
	resources resources.Set
	followers map[string]*peers.Follower // by broker
	limits    map[string]*limit.Limiter  // by broker
	merges    map[string]*merge.Store    // by broker
	events    *events.Events
	metrics   *metrics.Metrics
	tracer    *tracing.Tracer // nil if nothing is traced
	states    stateCache
	sections  sectionCache
	dead      map[string]*dead.Index // by queue
	indexing  *lazy.Refresher        // updates dead
	surveyed  atomic.Pointer[peers.Survey]
	surveys   *lazy.Refresher // updates surveyed
	refused   sync.Map        // by job, the time.Time at which its newest module was refused
	replayed  *dead.ReplayLog
	intakes   map[string]*health.Intake // by queue
	// stopping is true once Run drains.
	stopping atomic.Bool
}

var _ Service = (*Host)(nil)

// The parts of a host's memory that are not for instances, as divisors.
const (
	messagesPart = 8  // messages until they are settled; the embedded broker and some clients hold further copies
	fetchesPart  = 32 // what the requests of all queues bring at once, if their messages are larger than expected
	ledgerPart   = 16 // rows that wait for the ledger
	leastFetch   = 256 << 10
)

// WorkerName names this process in dead letters, ledger and logs.
func WorkerName() string {
	name, err := os.Hostname()
	if err != nil {
		name = "localhost"
	}
	return fmt.Sprintf("%s-%d", name, os.Getpid())
}

// New opens everything the configuration names: the ledger, the engine, the plug-in directory, the brokers and the
// queues. It fails if a broker or queue cannot be opened. Modules are loaded by Run, so that a slow one does not
// delay the start.
func New(ctx context.Context, o Options) (*Host, error) {
	if o.Logger == nil {
		o.Logger = slog.Default()
	}
	h := &Host{log: o.Logger, id: rand.Text(), name: WorkerName(), version: o.Version, started: time.Now(),
		followers: map[string]*peers.Follower{},
		limits:    map[string]*limit.Limiter{}, metrics: metrics.New(o.Version), dead: map[string]*dead.Index{},
		indexing: lazy.NewRefresher(), surveys: lazy.NewRefresher(), replayed: dead.NewReplayLog(),
		intakes: map[string]*health.Intake{}}
	h.surveyed.Store(&peers.Survey{})
	h.current.Store(o.Config)
	h.memory = sysmem.Limit(o.Config.Memory)
	h.held = admit.NewMemory(int64(sysmem.Part(h.memory, messagesPart)))
	brokers := NewBrokers(o.Config, drivers.OpenOptions{Worker: h.name, Logger: o.Logger, LockWait: o.LockWait},
		drivers.QueueOptions{FetchBytes: max(leastFetch, sysmem.Part(h.memory, fetchesPart)/max(1, len(o.Config.Queues))), TempDir: o.Config.Data})
	h.Operations = &Operations{config: h.Config, brokers: brokers, peers: ask.Peers{Config: h.Config}, ends: &peers.Ends{},
		stores: &fill.Board{}, markGauges: map[string]*fill.Gauge{}}
	h.peers.Fleets = newFleets(o.Config, brokers, fleet.Options{ID: h.id, Name: h.name, Logger: h.log,
		Entry: func() any { return h.Features().Entry(peers.EntryOf(h.status())) }, Answer: h.answer}, h.sharedChanged)
	for broker, f := range h.peers.Fleets {
		h.followers[broker] = peers.NewFollower(broker, f)
		h.gaugeMarks(broker)
	}
	h.buckets.brokers = brokers
	h.merges = h.newMerges(o.Config)
	h.journals = newJournals(brokers, o.Config, o.Logger, h.stores)
	h.openMetrics()
	h.openLimits(o.Config)
	reporting := events.Options{Worker: h.name, Config: h.Config, Queue: h.metered, Count: h.metrics.Event, Logger: h.log}
	runtag.Of(&reporting).Customer = h.customerOf
	runtag.Of(&reporting).Hold = h.held.Count
	h.events = events.New(reporting)
	if err := h.open(ctx, o); err != nil {
		err = errors.Join(err, fullDisk(o.Config)) // SQLite, for one, says only "disk I/O error"
		return nil, errors.Join(err, h.Close(context.WithoutCancel(ctx)))
	}
	return h, nil
}

func (h *Host) open(ctx context.Context, o Options) (err error) {
	c := h.Config()
	if err := os.MkdirAll(c.Data, 0o700); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	if err := makeRoom(ctx, c, h.log); err != nil {
		return err
	}
	data := c.Data
	scratch.UseData(func() string { return data })
	pauses, err := worker.OpenPauses(pausesFile(c))
	if err != nil {
		return err
	}
	h.pauses = func() (*worker.Pauses, error) { return pauses, nil }
	if h.tracer, err = openTracer(ctx, c, h.version, h.name, h.log); err != nil {
		return err
	}
	forHost := ledger.HostOptions{HasPlans: func() bool { return len(h.Config().Plans) > 0 }, MaxWaiting: ledgerRoom(h.memory)}
	if h.ledger, err = openLedger(ctx, c, h.ledgerLog(c), forHost); err != nil {
		return err
	}
	if h.resources, err = resources.OpenAll(c, h.log); err != nil {
		return err
	}
	results, err := h.brokers.resultStores(ctx)
	if err != nil {
		return err
	}
	backends := celeryresults.New(results)
	h.records = records.Open(records.Dir(c), h.recording, h.stores.Probe(recordsStore, h.log))
	runtag.Of(h.records).Hold = h.held.Count
	core := builtin.New(builtin.Stores{Counters: h.newCounters(c), Resources: h.resources, Celery: backends,
		Journals: h.journal, Watch: &h.journals.watch, Merges: h.mergesOf, Records: h.records})
	if err := h.openFeatures(ctx, h.forFeatures(o, core)); err != nil {
		return err
	}
	h.shipping = feature.Of[shipping.Shipper](h.Features())
	h.plugins = h.shipping.Plugins
	ledger.SetOwners(h.ledger, h.shipping.Owners.CustomerOf)
	h.metrics.Watch(scraped{h})
	stages := core.With(h.Features().Stages()...)
	if err := stages.Check(); err != nil {
		return err
	}
	h.worker = worker.New(worker.Options{Name: h.name, Config: h.Config, Plugins: h.plugins, Stages: stages, Pauses: pauses,
		Customers: h.shipping.Owners.CustomerOf, Withheld: h.shipping.Withheld, Past: h.past(),
		Events: h.events, Metrics: h.metrics, Ledger: h.ledger, Tracer: h.tracer, Logger: h.log, Bucket: h.bucket, Limits: h.limitsOf,
		OnEnd: h.messageEnded, Memory: h.held})
	if err := h.openStore(ctx, c); err != nil {
		return err
	}
	if err := h.openQueues(ctx, c); err != nil {
		return err
	}
	if err := h.attachCelery(ctx, backends); err != nil {
		return err
	}
	for _, text := range Exposed(c) {
		h.log.Warn(text)
	}
	return nil
}

// forFeatures returns what the features may use of a running host.
func (h *Host) forFeatures(o Options, core *builtin.Core) *feature.Host {
	c := h.Config()
	if o.Compiler == nil {
		o.Compiler = selfcompile.Command
	}
	return &feature.Host{ID: h.id, Metrics: h.metrics, Resources: h.resources, Limits: h.limitsOf, LastVersion: core.LastVersion,
		Broker: h.brokers.broker, Worker: func() *worker.Worker { return h.worker }, Journals: &h.journals.watch, Leftovers: h.leftovers(),
		Engine: engine.Options{CacheDir: CacheDir(c), OtherCacheDir: o.OtherCacheDir, Logger: h.stores.Probe(codeStore, h.log),
			Compiler: o.Compiler, Memory: c.Memory},
		Plugins: plugindir.Options{Dir: c.Plugins, Config: h.Config, Logger: h.log, OnChange: h.pluginChanged, OnHTTP: h.metrics.HTTPCall,
			Origin: h.journals.origin, Home: h.home, Kept: filepath.Join(c.Data, "modules"), OnDemand: true, Build: h.version}}
}

func (h *Host) openQueues(ctx context.Context, c *config.Config) (err error) {
	// Only the configuration itself may prevent the start. A plug-in's sidecar file may not, so it is not read here.
	handlers := map[string]config.Handler{}
	for _, s := range h.plugins.Status() {
		if handlers[s.Job], err = c.Handler(s.Job, nil); err != nil {
			return err
		}
	}
	for name, qc := range c.Queues {
		q, err := h.brokers.Queue(ctx, name)
		if err != nil {
			return err
		}
		info := q.Info()
		h.dead[name] = dead.NewIndex(h.site(), name)
		h.intakes[name] = health.NewIntake(name, info.Caps, &h.brokers.brokers[qc.Broker].complaints)
		warnings, err := CheckQueue(c, name, info, handlers)
		if err != nil {
			return err
		}
		for _, f := range info.Findings {
			if f.Warning {
				warnings = append(warnings, f.Text)
			}
		}
		for _, text := range warnings {
			h.log.Warn(text, logkey.Queue, name)
		}
		if err := h.worker.Add(ctx, qc, q, h.followers[c.BucketBroker(name)].Marks()); err != nil {
			return err
		}
	}
	h.describeQueues(ctx, c)
	return nil
}

// limitsBucket is the name of the bucket in which hosts keep limits together.
const limitsBucket = "guesthand.limits"

// openLimits makes this host's part in the limits that hosts keep together through each broker. They do not use the broker
// before a message has such a limit.
func (h *Host) openLimits(c *config.Config) {
	leases := map[string]time.Duration{}
	for name, q := range c.Queues {
		broker := c.BucketBroker(name)
		leases[broker] = max(leases[broker], q.Lease)
	}
	for broker, lease := range leases {
		store, log := limit.Alone(), h.log.With(logkey.Broker, broker)
		switch b := c.Brokers[broker]; {
		case b.Alone() && b.Dir() != "": // a bucket would cost each start a write, and stop the queue when the broker is full
			store = limit.AloneWithFile(filepath.Join(c.Data, "rates-"+url.PathEscape(broker)+".json"), log)
		case b.Kind.Values && !b.Alone():
			store = h.gaugedBucket(limitsStore, broker, drivers.BucketOptions{Name: limitsBucket, MaxKeys: 2_000_000, MaxBytes: 512 << 20})
		}
		h.limits[broker] = limit.New(limit.Options{Bucket: store, Host: h.name, Lease: lease, Logger: log})
	}
}

// limitsOf returns this host's part in the limits of a queue's messages.
func (h *Host) limitsOf(queue string) *limit.Limiter { return h.limits[h.Config().BucketBroker(queue)] }

// recording returns a job's settings, of which the records need only what config.toml says.
func (h *Host) recording(job string) config.Handler { return h.Config().Handlers[job] }

// CacheDir returns where compiled modules are kept.
func CacheDir(c *config.Config) string { return filepath.Join(c.Data, "cache") }

// ledgerRoom returns how many bytes of a host's memory the rows that wait for the ledger may take.
func ledgerRoom(memory uint64) int { return min(sysmem.Part(memory, ledgerPart), 64<<20) }

// openLedger opens the configured ledger. For "none" it returns nil, which records nothing.
func openLedger(ctx context.Context, c *config.Config, log *slog.Logger, forHost ledger.HostOptions) (*ledger.Ledger, error) {
	if c.Ledger.Driver == "none" {
		return nil, nil
	}
	l, err := ledger.OpenForHost(ctx, ledger.Options{Path: c.Ledger.Path, Keep: c.Ledger.Keep, MaxBytes: c.Ledger.Max, Logger: log}, forHost)
	if err != nil {
		return nil, fmt.Errorf("ledger: %w", err)
	}
	return l, nil
}

// openTracer returns nil if neither the configuration nor the environment names an endpoint.
func openTracer(ctx context.Context, c *config.Config, version, worker string, log *slog.Logger) (*tracing.Tracer, error) {
	t, err := tracing.Open(ctx, tracing.Options{Endpoint: c.Trace.Endpoint, Sample: c.Trace.Sample, Headers: c.Trace.Headers,
		Version: version, Worker: worker, Logger: log})
	if err != nil {
		return nil, fmt.Errorf("[trace]: %w", err)
	}
	return t, nil
}

// Config returns the configuration in force.
func (h *Host) Config() *config.Config { return h.current.Load() }

// Load loads the plug-ins that are there. Run does that too, while the first messages arrive.
func (h *Host) Load(ctx context.Context) error { return h.plugins.Load(ctx) }

// Deploy makes a module the newest version of a job. It returns before the module is loaded.
func (h *Host) Deploy(job string, module []byte) error {
	return h.DeployFrom(job, bytes.NewReader(module))
}

// Run works until ctx ends. Then it drains: it stops receiving, gives back what has not started, lets runs finish
// for the configured time, interrupts the rest and settles.
func (h *Host) Run(ctx context.Context) error {
	defer context.AfterFunc(ctx, func() {
		h.stopping.Store(true)
		h.log.Info("draining", "drain", h.Config().Drain, "running", h.worker.Running())
	})()
	var watching sync.WaitGroup
	watchCtx, endWatch := context.WithCancel(context.WithoutCancel(ctx))
	var watchErr error
	watching.Go(func() { watchErr = h.Features().Run(watchCtx) })
	h.readShared(ctx)
	follows := peers.Host{Worker: h.worker, Peers: h.peers, Runs: h.Runs, Resume: h.resumeHere}
	for broker, f := range h.peers.Fleets {
		watching.Go(func() { f.Run(watchCtx) })
		watching.Go(func() { h.followers[broker].Run(watchCtx, follows) })
	}
	for _, l := range h.limits {
		watching.Go(func() { l.Run(watchCtx) })
	}
	watching.Go(func() { h.ends.Watch(watchCtx, h.lookup()) })
	watching.Go(func() { h.batches.WatchReplays(watchCtx, h.site()) })
	watching.Go(func() { h.surveys.Run(watchCtx, surveyEvery, h.refreshSurvey) })
	watching.Go(func() { h.indexing.Run(watchCtx, time.Second, h.refreshDead) })
	watching.Go(func() { h.resources.Run(watchCtx) })
	handlers := h.awaitHandlers(ctx)
	h.log.Info("ready", logkey.Worker, h.name, "queues", len(h.Config().Queues), "handlers", handlers)
	watching.Go(func() { h.Features().Serve(ctx) })
	watching.Go(func() { h.watchProgress(ctx) })
	h.worker.Run(ctx)
	endWatch()
	watching.Wait()
	return watchErr
}

// awaitHandlers gives the modules a second to load, and up to ten while none is ready. Without that, the first messages
// would find their handlers still loading and be put back. On a crowded host, the messages say which modules to load.
// It returns how many handlers can get messages.
func (h *Host) awaitHandlers(ctx context.Context) int {
	if h.plugins.Crowded() {
		return h.plugins.Len()
	}
	for range 10 {
		loading, cancel := context.WithTimeout(ctx, time.Second)
		h.plugins.Wait(loading)
		done := loading.Err() == nil
		cancel()
		if done || ctx.Err() != nil || len(h.plugins.Handlers()) > 0 {
			break
		}
	}
	return len(h.plugins.Handlers())
}

// closeBudget is how long Close may take.
const closeBudget = 30 * time.Second

// Close releases everything. Run must have returned.
func (h *Host) Close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, closeBudget)
	defer cancel()
	errs := []error{h.Features().Close(ctx)} // first, because worker instances use brokers and databases while they stop
	h.Operations.Close()
	h.events.Close()
	h.journals.close()
	errs = append(errs, h.brokers.Close(ctx))
	if h.worker != nil {
		h.worker.Close()
	}
	if h.records != nil {
		h.records.Close()
	}
	h.resources.Close()
	if err := h.tracer.Close(ctx); err != nil { // no message depends on it
		h.log.Warn("the last traces could not be sent", logkey.Error, err)
	}
	errs = append(errs, h.ledger.Close(ctx))
	return errors.Join(errs...)
}

// messageEnded is called for each message that has ended here.
func (h *Host) messageEnded(queue string, d *drivers.Delivery, outcome, settlement string) {
	h.batches.Ended(h.replayed, queue, d, outcome, settlement)
	h.ends.Tell(queue, d.ID)
}

// pluginChanged is called for each version of a plug-in that took over, was refused or was removed.
func (h *Host) pluginChanged(c plugindir.Change) {
	h.sections.outdate(c.Job)
	ev := events.Event{Kind: events.Reloaded, Job: c.Job, Digest: c.Digest}
	switch c.Kind {
	case plugindir.Loaded:
		h.countVersion(c.Job, true)
		if !c.Recalled {
			h.ledger.Loaded(ledger.Version{Job: c.Job, Digest: c.Digest, Loaded: time.Now()})
		}
	case plugindir.Refused:
		h.countVersion(c.Job, false)
		h.refused.Store(c.Job, time.Now().UTC())
		ev.Error = c.Err.Error()
	case plugindir.Removed:
		h.refused.Delete(c.Job)
		if h.worker != nil {
			h.worker.ForgetJob(c.Job)
		}
		ev.Reason = "removed"
	}
	if c.Kind == plugindir.Loaded && c.Old == "" { // the first version is not a reload
		return
	}
	h.events.Emit(ev)
}
