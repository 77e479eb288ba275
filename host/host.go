// Package host opens everything that the configuration names, runs it, and closes it. It also offers the operations
// on queues and messages that commands and the API share.
package host

import (
	"bytes"
	"cmp"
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
	"github.com/guesthand/guesthand/host/internal/base/disk"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/base/scratch"
	"github.com/guesthand/guesthand/host/internal/base/sysmem"
	"github.com/guesthand/guesthand/host/internal/config/events"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/config/resources"
	"github.com/guesthand/guesthand/host/internal/features"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/brokers"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/hoststores"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/operations"
	"github.com/guesthand/guesthand/host/internal/operations/status"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit/merge"
	"github.com/guesthand/guesthand/host/internal/pipeline/celeryresults"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/builtin"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/selfcompile"
	"github.com/guesthand/guesthand/host/internal/sandbox/tracing"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/limit"
	"github.com/guesthand/guesthand/host/internal/store/membership"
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
	// Name identifies the host in place of WorkerName. A process that runs several hosts gives each its own.
	Name string
	// PollPlugins makes the host scan the plug-in directory without listening for file events. A test in a synctest bubble needs
	// that, because their reader would stop its clock.
	PollPlugins bool
}

// Host is a running worker process. Its methods may be called concurrently.
type Host struct {
	*Operations
	current atomic.Pointer[config.Config]
	log     *slog.Logger
	id      string // unique for this process
	name    string
	memory  uint64        // the limit of the whole process
	held    *admit.Memory // the part of it for messages

	status    *status.Host
	shipping  *shipping.Shipper
	plugins   *plugindir.Directory // of shipping
	records   *records.Store
	buckets   brokers.Buckets
	followers map[string]*peers.Follower // by broker
	merges    map[string]*merge.Store    // by broker
	events    *events.Events
	tracer    *tracing.Tracer // nil if nothing is traced
	replayed  *dead.ReplayLog
}

var _ Service = (*Host)(nil)

// The parts of a host's memory that are not for instances, as divisors.
const (
	messagesPart = 8  // messages until they are settled; the embedded broker and some clients hold further copies
	fetchesPart  = 32 // what the requests of all queues bring at once, if their messages are larger than expected
	cachePart    = 4  // what an embedded broker has read of its store
	ledgerPart   = 16 // rows that wait for the ledger
	minFetch     = 256 << 10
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
	o.Logger = cmp.Or(o.Logger, slog.Default())
	h := &Host{log: o.Logger, id: rand.Text(), name: cmp.Or(o.Name, WorkerName()),
		followers: map[string]*peers.Follower{}, replayed: dead.NewReplayLog()}
	h.current.Store(o.Config)
	h.memory = sysmem.Limit(o.Config.Memory)
	h.held = admit.NewMemory(int64(sysmem.Part(h.memory, messagesPart)))
	all := brokers.New(o.Config, drivers.OpenOptions{Worker: h.name, Logger: o.Logger, LockWait: o.LockWait, CacheBytes: sysmem.Part(h.memory, cachePart)},
		drivers.QueueOptions{FetchBytes: max(minFetch, sysmem.Part(h.memory, fetchesPart)/max(1, len(o.Config.Queues))), TempDir: o.Config.Data})
	h.Operations = &Operations{&operations.Operations{Config: h.Config, Brokers: all, Ends: &peers.Ends{},
		Stores: feature.NewBoard(features.Stores()), DeadTurns: dead.NewTurns(h.memory)}}
	h.status = status.New(h.ops, o.Version)
	h.ops.JoinFleets(membership.Options{ID: h.id, Name: h.name, Logger: h.log,
		Entry: func() any { return h.Features().Entry(h.status.Entry()) }, Answer: h.answer}, h.sharedChanged)
	for broker := range h.ops.Peers.Fleets {
		h.followers[broker] = peers.NewFollower(broker)
		h.gaugeBoard(broker)
	}
	h.buckets.Brokers = all
	h.merges = h.newMerges(o.Config)
	h.ops.Journals = brokers.NewJournals(all, o.Config, o.Logger, h.ops.Stores)
	h.openLimits(o.Config)
	h.events = events.New(events.Options{Worker: h.name, Config: h.Config, Queue: h.ops.Metered, Count: h.status.Metrics.Event, Logger: h.log,
		Customer: h.customerOf, Hold: h.held.Count})
	if err := h.open(ctx, o); err != nil {
		err = errors.Join(err, status.FullDisk(o.Config)) // SQLite, for one, says only "disk I/O error"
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
	pauses, err := worker.OpenPauses(operations.PausesFile(c))
	if err != nil {
		return err
	}
	h.ops.Pauses = func() (*worker.Pauses, error) { return pauses, nil }
	if h.tracer, err = openTracer(ctx, c, h.status.Version, h.name, h.log); err != nil {
		return err
	}
	if h.ops.Ledger, err = openLedger(ctx, c, h.log, h.ledgerOptions(c)); err != nil {
		return err
	}
	if h.status.Resources, err = resources.OpenAll(c, h.log); err != nil {
		return err
	}
	results, err := h.ops.Brokers.ResultStores(ctx)
	if err != nil {
		return err
	}
	backends := celeryresults.New(results)
	h.records = records.Open(records.Options{Dir: records.Dir(c), Handler: h.recording, Logger: h.log,
		Probe: h.ops.Stores.Probe(fill.Store{Name: "records"}), Hold: h.held.Count})
	core := builtin.New(builtin.Stores{Counters: h.newCounters(c), Resources: h.status.Resources, Celery: backends,
		Journals: h.ops.Journal, Watch: &h.ops.Journals.Watch, Merges: h.mergesOf, Records: h.records})
	if err := h.ops.OpenFeatures(ctx, h.forFeatures(o, core)); err != nil {
		return err
	}
	h.shipping = feature.Of[shipping.Shipper](h.Features())
	h.plugins = h.shipping.Plugins
	h.status.AddFeatures()
	h.ops.Ledger.SetOwners(h.shipping.Owners.CustomerOf)
	stages := core.With(h.Features().Stages()...)
	if err := stages.Check(); err != nil {
		return err
	}
	erasures := feature.Of[customers.Customers](h.Features())
	h.ops.Worker = worker.New(worker.Options{Name: h.name, Config: h.Config, Plugins: h.plugins, Stages: stages, Pauses: pauses,
		Customers: h.shipping.Owners.CustomerOf, Withheld: h.shipping.Withheld,
		Past:   stage.Past{Erased: erasures.Erased, LastErasure: erasures.LastErasure, Finder: h.shipping.Owners.Finder(), RenewKey: erasures.RenewKey},
		Events: h.events, Metrics: h.status.Metrics, Ledger: h.ops.Ledger, Tracer: h.tracer, Logger: h.log, Bucket: h.bucket, Limits: h.limitsOf,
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
	return &feature.Host{ID: h.id, Metrics: h.status.Metrics, Resources: h.status.Resources, Limits: h.limitsOf, LastVersion: core.LastVersion,
		Broker: h.ops.Brokers.Broker, Worker: func() *worker.Worker { return h.ops.Worker }, Journals: &h.ops.Journals.Watch,
		Leftovers: feature.Leftovers{Dead: h.Dead, Resume: h.Resume, EraseJournal: h.ops.EraseJournal, ForgetCauses: h.status.ForgetCauses},
		Engine: engine.Options{CacheDir: CacheDir(c), OtherCacheDir: o.OtherCacheDir, Compiler: o.Compiler, Memory: c.Memory,
			Logger: h.log, CacheProbe: h.ops.Stores.Probe(fill.Store{Name: "compiled"})},
		Plugins: plugindir.Options{Dir: c.Plugins, Config: h.Config, Logger: h.log, OnChange: h.pluginChanged, OnHTTP: h.status.Metrics.HTTPCall,
			Origin: h.ops.Journals.Origin, Home: h.home, Kept: filepath.Join(c.Data, "modules"), OnDemand: true, Build: h.status.Version,
			Polled: o.PollPlugins}}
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
		q, err := h.ops.Brokers.Queue(ctx, name)
		if err != nil {
			return err
		}
		info := q.Info()
		h.status.AddQueue(name, info.Caps)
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
		if err := h.ops.Worker.Add(ctx, qc, q, h.followers[c.BucketBroker(name)].Marks()); err != nil {
			return err
		}
	}
	h.describeQueues(ctx, c)
	return nil
}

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
			store = h.gaugedBucket("limits", broker, drivers.BucketOptions{Name: hoststores.LimitsBucket, MaxKeys: 2_000_000, MaxBytes: 512 << 20})
		}
		h.status.Limits[broker] = limit.New(limit.Options{Bucket: store, Host: h.name, Lease: lease, Logger: log})
	}
}

// bucket returns the bucket of a handler for messages of this queue, nil if it was granted none.
func (h *Host) bucket(queue string, handler *config.Handler) drivers.Bucket {
	return h.buckets.Of(h.Config(), queue, handler)
}

// limitsOf returns this host's part in the limits of a queue's messages.
func (h *Host) limitsOf(queue string) *limit.Limiter {
	return h.status.Limits[h.Config().BucketBroker(queue)]
}

// recording returns a job's settings, of which the records need only what config.toml says.
func (h *Host) recording(job string) config.Handler { return h.Config().Handlers[job] }

// CacheDir returns where compiled modules are kept.
func CacheDir(c *config.Config) string { return filepath.Join(c.Data, "cache") }

// ledgerRoom returns how many bytes of a host's memory the rows that wait for the ledger may take.
func ledgerRoom(memory uint64) int { return min(sysmem.Part(memory, ledgerPart), 64<<20) }

// openLedger opens the configured ledger. For "none" it returns nil, which records nothing.
func openLedger(ctx context.Context, c *config.Config, log *slog.Logger, forHost *ledger.HostOptions) (*ledger.Ledger, error) {
	if c.Ledger.Driver == "none" {
		return nil, nil
	}
	l, err := ledger.Open(ctx, ledger.Options{Path: c.Ledger.Path, Keep: c.Ledger.Keep, MaxBytes: c.Ledger.Max, Logger: log, Host: forHost})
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
		h.status.Stopping.Store(true)
		h.log.Info("draining", "drain", h.Config().Drain, "running", h.ops.Worker.Running())
	})()
	var watching sync.WaitGroup
	watchCtx, endWatch := context.WithCancel(context.WithoutCancel(ctx))
	var watchErr error
	watching.Go(func() { watchErr = h.Features().Run(watchCtx) })
	_ = h.ops.Lists.Refresh(ctx) // before the first message; a list that fails has its last copy, and Run reports that
	watching.Go(func() { h.ops.Lists.Run(watchCtx) })
	follows := peers.Host{Worker: h.ops.Worker, Peers: h.ops.Peers, Boards: h.ops.Boards, Runs: h.Runs, Resume: h.ops.ResumeHere}
	for broker, f := range h.ops.Peers.Fleets {
		watching.Go(func() { f.Run(watchCtx) })
		watching.Go(func() { h.followers[broker].Run(watchCtx, follows) })
	}
	for _, l := range h.status.Limits {
		watching.Go(func() { l.Run(watchCtx) })
	}
	watching.Go(func() { h.ops.Ends.Watch(watchCtx, h.ops.Lookup()) })
	watching.Go(func() { h.ops.Batches.WatchReplays(watchCtx, h.ops.DeadSite()) })
	watching.Go(func() { h.status.Refresh(watchCtx) })
	watching.Go(func() { h.status.Resources.Run(watchCtx) })
	handlers := h.awaitHandlers(ctx)
	h.Features().Prepare(ctx)
	h.log.Info("ready", logkey.Worker, h.name, "queues", len(h.Config().Queues), "handlers", handlers)
	watching.Go(func() { h.Features().Serve(ctx) })
	watching.Go(func() { h.status.WatchProgress(ctx) })
	h.ops.Worker.Run(ctx)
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
	h.ops.Journals.Close()
	errs = append(errs, h.ops.Brokers.Close(ctx))
	if h.ops.Worker != nil {
		h.ops.Worker.Close()
	}
	if h.records != nil {
		h.records.Close()
	}
	h.status.Resources.Close()
	if err := h.tracer.Close(ctx); err != nil { // no message depends on it
		h.log.Warn("the last traces could not be sent", logkey.Error, err)
	}
	errs = append(errs, h.ops.Ledger.Close(ctx))
	return errors.Join(errs...)
}

// messageEnded is called for each message that has ended here.
func (h *Host) messageEnded(queue string, d *drivers.Delivery, outcome, settlement string) {
	h.ops.Batches.Ended(h.replayed, queue, d, outcome, settlement)
	h.ops.Ends.Tell(queue, d.ID)
}

// pluginChanged is called for each version of a plug-in that took over, was refused or was removed.
func (h *Host) pluginChanged(c plugindir.Change) {
	h.status.PluginChanged(c)
	ev := events.Event{Kind: events.Reloaded, Job: c.Job, Digest: c.Digest}
	switch c.Kind {
	case plugindir.Loaded:
		if !c.Recalled {
			h.ops.Ledger.Loaded(ledger.Version{Job: c.Job, Digest: c.Digest, Loaded: time.Now()})
		}
	case plugindir.Refused:
		ev.Error = c.Err.Error()
	case plugindir.Removed:
		if h.ops.Worker != nil {
			h.ops.Worker.ForgetJob(c.Job)
		}
		ev.Reason = "removed"
	}
	if c.Kind == plugindir.Loaded && c.Old == "" { // the first version is not a reload
		return
	}
	h.events.Emit(ev)
}

// makeRoom frees a part of a full disk for the start. An engine does that when it opens its cache, but the host's own engine is opened
// only after the first writes.
func makeRoom(ctx context.Context, c *config.Config, log *slog.Logger) error {
	if disk.Full(CacheDir(c)) == nil {
		return nil
	}
	e, err := engine.New(engine.Options{CacheDir: CacheDir(c), Logger: log})
	if err != nil {
		return err
	}
	return e.Close(ctx)
}

func (h *Host) customerOf(queue string, d *drivers.Delivery) string {
	return h.ops.Worker.StageQueues()[queue].Customer(d)
}
