// Package shipping changes the handlers of running hosts: it deploys, rolls back and removes versions, and runs canaries.
//
// Each job has a record.Record in one of two places:
//
//	                 without [store] handlers,            with [store] handlers,
//	                 or before the job's first deploy     after the job's first deploy
//	what decides     the files in the plug-in directory   the record in the store (package catalog)
//	the record       follows the files (history.go)       is followed by each host (follow.go)
//	a command        replaces the files (files.go)        changes the record (publish.go)
//	the modules      on this host's disk                  in the store (package modules), and on the disk as they are needed
//
// A Shipper opens its parts, and has the commands (deploy.go, change.go, secrets.go, move.go) and the views (view.go). Each part
// uses only parts that stand above it in this list:
//
//	claims       command.go   gives each job to one command at a time
//	gauges       gauges.go    show how full the stores of versions and modules are
//	uploads      deploy.go    keeps a module in a file until its deploy ends
//	store        store.go     what hosts share: the catalog of records, the modules, and the key
//	history      history.go   the records of the jobs that files serve
//	contents     contents.go  reads and keeps modules and sidecars, and sweeps the disk
//	records      records.go   finds the record of a job, in the store or in the history
//	publisher    publish.go   stores a changed record with its modules, if the store has room (room.go)
//	counting     counts.go    stores what versions have done, and tells which of them must stay
//	following    follow.go    assigns the versions and canaries that the records name
//	pluginFiles  files.go     changes the files in the plug-in directory, and keeps their versions
//	reporter     hosts.go     tells the other hosts how far this one has come, and reads their reports
//	names        names.go     refuses a name under which a customer would get the messages of others
//	planKeeper   plans.go     gives a job in the store its plan, its customer and its secrets (secrets.go)
//	allowance    allowance.go bounds the starts of a customer that is paused, or whose budget is spent
//	judge        judge.go     ends canaries
//	watcher      watch.go     the loop that follows, reports and judges
//	chores       tidy.go      the loop that stores counts, restores lost modules and deletes unneeded pieces
//
// News goes the other way through callbacks. A changed record marks its job in following, and a record that the store had lost
// makes the publisher restore its modules.
package shipping

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/canary"
	"github.com/guesthand/guesthand/host/internal/features/deploys/catalog"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/features/deploys/runcounts"
	"github.com/guesthand/guesthand/host/internal/features/deploys/seal"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/filebucket"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

const (
	// tick is the time between two polls of the store, and between two reports about a canary.
	tick = 200 * time.Millisecond
	// troubleTick is the time between two tries while the store fails.
	troubleTick = time.Second
	// requestBudget is how long a small request to the store may take.
	requestBudget = 5 * time.Second
	// defaultRoom is the default of [store] handlers_max.
	defaultRoom = 2 << 30
)

// Options configures a Shipper. The fields before Leftover are required.
type Options struct {
	// Plugins describes the host's plug-in directory, which Open opens. Its Config and Logger are also the Shipper's.
	Plugins plugindir.Options
	// ID is unique for this process, and Name is its name for people.
	ID, Name string
	// Bucket returns a bucket at the broker of [store], without opening it yet.
	Bucket func(drivers.BucketOptions) cas.ReadBucket
	// Peers lists the other hosts that are alive.
	Peers func(context.Context) ([]Peer, error)
	// ClearValues deletes the values that a job's handler has stored. bucket is "" unless the handler belongs to a plan.
	ClearValues func(ctx context.Context, job, bucket string) error
	// Leftover describes a waiting message or a dead letter of a job, or returns "" if it finds none.
	Leftover func(ctx context.Context, job string) (string, error)
	Stores   *fill.Board
	// OnTrialCPU takes the place of Plugins.OnCPU for the start that checks a deploy, a rollback or a new secret.
	OnTrialCPU func(*config.Handler, time.Duration)
	Customers  Customers
	// Limiter returns the limiter at the broker of [store], or nil. Hosts returns how many hosts share it.
	Limiter func() *limit.Limiter
	Hosts   func() int
}

// Customers knows the pauses and the erasures of customers.
type Customers interface {
	// PausedAnywhere reports whether a pause covers a job in any queue. The job need not be deployed yet.
	PausedAnywhere(customer, plan, job string) bool
	// ErasedAfter reports whether an erasure has covered a customer's job after a time, in some queue or in all.
	ErasedAfter(job, customer string, t time.Time, inAllQueues bool) bool
	// Refresh reads the erasures of other hosts.
	Refresh(context.Context) error
	// Left returns the time of the last erasure that ends a customer's life, or zero. The customer's own erasure does not.
	Left(customer string) time.Time
	// Succeed is called when a name has got a new customer. It counts the messages of the earlier ones.
	Succeed(ctx context.Context, customer string) Remains
}

type noCustomers struct{}

func (noCustomers) PausedAnywhere(_, _, _ string) bool                { return false }
func (noCustomers) ErasedAfter(_, _ string, _ time.Time, _ bool) bool { return false }
func (noCustomers) Refresh(context.Context) error                     { return nil }
func (noCustomers) Left(string) time.Time                             { return time.Time{} }
func (noCustomers) Succeed(context.Context, string) Remains           { return Remains{} }

// Shipper has the handlers of one host, with their versions. Its methods may be called concurrently.
type Shipper struct {
	// Plugins has the versions that serve.
	Plugins *plugindir.Directory
	Engine  *engine.Engine
	// Canaries and Usage are for the stages.
	Canaries canary.Table
	Usage    runcounts.Meter
	// Owners is for the stages and the API.
	Owners Owners

	config      func() *config.Config
	log         *slog.Logger
	clearValues func(ctx context.Context, job, bucket string) error
	// canaries has the versions of running canaries, and trials has versions for as long as it takes to start them once.
	canaries, trials *plugindir.Directory

	gauges     gauges
	names      names
	claims     claims
	uploads    uploads
	store      *store // nil without [store] handlers
	history    history
	contents   *contents
	records    records
	publisher  publisher
	counts     counting
	jobs       following
	files      pluginFiles
	hosts      reporter
	planKeeper planKeeper
	allowance  allowance
	judge      judge
	watcher    watcher
	chores     chores
}

// Dir returns where a host keeps versions.
func Dir(c *config.Config) string { return filepath.Join(c.Data, "versions") }

func bucketIn(c *config.Config, folder string) *filebucket.Bucket {
	return filebucket.New(filepath.Join(Dir(c), folder))
}

// Open reads the records on the disk, and opens the plug-in directory. It does not use the store.
func Open(ctx context.Context, o Options) (_ *Shipper, err error) {
	s := &Shipper{Engine: o.Plugins.Engine, config: o.Plugins.Config, log: o.Plugins.Logger, clearValues: o.ClearValues,
		claims: claims{claimed: map[string]bool{}}}
	s.claims.life, s.claims.end = context.WithCancel(context.WithoutCancel(ctx))
	defer func() {
		if err != nil {
			s.Close()
		}
	}()
	if err := s.openDirectories(o.Plugins, o.OnTrialCPU); err != nil {
		return nil, err
	}
	c := s.config()
	s.connect(c, o)
	s.jobs.notePlans(c.Plans)
	s.contents.sweepLater()
	if err := s.readDisk(ctx, c); err != nil {
		return nil, fmt.Errorf("versions of handlers: %w", err)
	}
	s.jobs.follow()
	return s, nil
}

func (s *Shipper) openDirectories(o plugindir.Options, onTrialCPU func(*config.Handler, time.Duration)) (err error) {
	o.OnServe = s.files.keepServing
	o.Fetch = s.records.earlier
	if s.Plugins, err = plugindir.Open(o); err != nil {
		return err
	}
	// Kept stays empty, because a version that has not taken over must not count as the replacement of a kept module.
	o = plugindir.Options{Dir: o.Dir, Engine: o.Engine, Load: o.Load, Config: o.Config, OnHTTP: o.OnHTTP, OnCPU: o.OnCPU, Origin: o.Origin,
		Home: o.Home, AssignedOnly: true, Logger: s.log.With("canary", true)}
	if s.canaries, err = plugindir.Open(o); err != nil {
		return err
	}
	o.Logger = slog.New(slog.DiscardHandler) // the deployer gets the error, and the version is loaded again before it serves
	if onTrialCPU == nil {
		onTrialCPU = o.OnCPU
	}
	o.OnCPU = func(h *config.Handler, used time.Duration) {
		if s.allowance.count(h.Job, used); onTrialCPU != nil {
			onTrialCPU(h, used)
		}
	}
	s.trials, err = plugindir.Open(o)
	return err
}

// connect gives each part what it needs. It does no I/O.
func (s *Shipper) connect(c *config.Config, o Options) {
	s.uploads = uploads{dir: filepath.Join(Dir(c), "uploads"), log: s.log}
	s.contents = contentsOnDisk(c)
	s.gauges.open(c, o)
	var sharedCounts *counter
	if c.Store.Handlers {
		s.store = newStore(c, o, s.contents.own)
		s.contents.source.Shared = s.store.modules.Pieces.Shared
		sharedCounts = &counter{bucket: s.store.board, keys: s.store.keys}
	}
	customers := cmp.Or[Customers](o.Customers, noCustomers{})
	if o.Limiter == nil {
		o.Limiter = func() *limit.Limiter { return nil }
	}
	s.allowance = allowance{config: s.config, limiter: o.Limiter, customers: customers, hosts: o.Hosts}
	s.records = records{config: s.config, plugins: s.Plugins, store: s.store, history: &s.history, contents: s.contents, customers: customers}
	s.publisher = publisher{log: s.log, store: s.store, history: &s.history, contents: s.contents, gauges: &s.gauges,
		config: s.config, makingRoom: semaphore.NewWeighted(1), clearValues: o.ClearValues, lost: map[string]bool{}}
	s.counts = counting{config: s.config, log: s.log, usage: &s.Usage, records: &s.records, gauges: &s.gauges,
		storing: semaphore.NewWeighted(maxReaders), own: counter{bucket: bucketIn(c, "counts"), keys: seal.Keys{nil}}, shared: sharedCounts}
	s.jobs = following{log: s.log, plugins: s.Plugins, canaries: s.canaries, table: &s.Canaries, contents: s.contents, records: &s.records,
		notes: bucketIn(c, "served"), wake: make(chan struct{}, 1), marked: map[string]bool{}, all: map[string]*job{},
		watched: map[string]bool{}, served: map[string]record.Version{}, editions: map[string]int{}, opened: time.Now()}
	s.files = pluginFiles{dir: o.Plugins.Dir, config: s.config, log: s.log, plugins: s.Plugins, contents: s.contents, records: &s.records,
		counts: &s.counts}
	s.hosts = reporter{id: o.ID, name: o.Name, keys: seal.KeysOf(c), peers: o.Peers, store: s.store, records: &s.records, jobs: &s.jobs}
	s.names = names{config: s.config, dir: o.Plugins.Dir, store: s.store, hosts: &s.hosts, owners: &s.Owners, leftover: o.Leftover}
	s.planKeeper = planKeeper{config: s.config, owners: &s.Owners, store: s.store, contents: s.contents, files: &s.files, customers: customers}
	s.Owners.config = s.config
	s.judge = judge{log: s.log, store: s.store, claims: &s.claims, records: &s.records, counts: &s.counts, files: &s.files, jobs: &s.jobs,
		hosts: &s.hosts}
	s.watcher = watcher{log: s.log, jobs: &s.jobs, hosts: &s.hosts, judge: &s.judge}
	s.chores = chores{log: s.log, store: s.store, history: &s.history, contents: s.contents, counts: &s.counts, jobs: &s.jobs,
		publisher: &s.publisher, names: &s.names}
}

func (s *Shipper) readDisk(ctx context.Context, c *config.Config) (err error) {
	if err := os.RemoveAll(s.uploads.dir); err != nil { // a crash may have left some
		return err
	}
	fileChanged := func(job string) {
		s.gauges.note(s.history.get(job), false)
		s.jobs.mark(job)
	}
	if err := s.history.open(ctx, bucketIn(c, "files"), fileChanged, s.log); err != nil {
		return err
	}
	for _, r := range s.history.all() {
		s.gauges.note(r, false)
	}
	if s.store == nil {
		return nil
	}
	if err := s.jobs.readServed(ctx); err != nil {
		return err
	}
	changed := func(r record.Record) {
		s.Owners.note(r)
		s.gauges.note(r, true)
		s.jobs.mark(r.Job)
	}
	s.store.catalog, err = catalog.Open(ctx, catalog.Options{Bucket: s.store.board, Keys: s.store.keys, Own: bucketIn(c, deployedDir),
		Logger: s.log, Changed: changed, Restored: s.publisher.restoreLater, Lost: s.publisher.searchLater,
		Outdated: s.publisher.noteOutdated, OtherKeyLives: s.hosts.otherKeyLives})
	return err
}

// HasDeployed reports whether the host knows jobs from the store.
func (s *Shipper) HasDeployed() bool { return s.store != nil && len(s.store.catalog.All()) > 0 }

// HasCanarySecrets reports whether a canary has secrets of its own.
func (s *Shipper) HasCanarySecrets() bool {
	return s.store != nil && slices.ContainsFunc(s.store.catalog.All(), func(r record.Record) bool { return len(r.CanarySecrets) > 0 })
}

// Sync reads the store once. Call it before Run, so that no file serves a job that has a deployed version.
func (s *Shipper) Sync(ctx context.Context) error {
	if s.store == nil {
		return nil
	}
	defer s.jobs.follow()
	if err := s.store.catalog.Poll(ctx, true); err != nil {
		return err
	}
	if err := s.names.announce(ctx); err != nil { // the chores try again
		s.log.Debug("could not tell the other hosts the names of this one's own jobs", logkey.Error, err)
	}
	return nil
}

// ReadOwner brings what Owners has of one job up to date.
func (s *Shipper) ReadOwner(ctx context.Context, job string) error {
	if s.store == nil {
		return nil
	}
	return s.store.catalog.Read(ctx, job)
}

// Run keeps the handlers up to date until ctx ends.
func (s *Shipper) Run(ctx context.Context) error {
	var running sync.WaitGroup
	errs := make([]error, 3)
	for i, d := range []*plugindir.Directory{s.Plugins, s.canaries, s.trials} {
		running.Go(func() { errs[i] = d.Run(ctx) })
	}
	running.Go(func() { s.watcher.run(ctx) })
	running.Go(func() { s.chores.run(ctx) })
	if s.store != nil {
		running.Go(func() { s.store.poll(ctx) })
	}
	running.Wait()
	s.chores.storeLastCounts(context.WithoutCancel(ctx))
	return errors.Join(errs...)
}

// Reconfigure is plugindir.Directory.Reconfigure for the versions that serve, and for canaries.
func (s *Shipper) Reconfigure(ctx context.Context) []error {
	s.jobs.notePlans(s.config().Plans)
	s.jobs.follow()
	defer s.jobs.follow() // which withdraws the versions that cannot work within their changed plans
	errs := s.Plugins.Reconfigure(ctx)
	for _, err := range s.jobs.withdrawals() { // the watcher may have withdrawn a version meanwhile, and Plugins then forgets its error
		if !slices.ContainsFunc(errs, func(reported error) bool { return reported.Error() == err.Error() }) {
			errs = append(errs, err)
		}
	}
	for _, err := range s.canaries.Reconfigure(ctx) {
		errs = append(errs, fmt.Errorf("the canary of %w", err))
	}
	return errs
}

// Close ends all commands, and closes all modules. Run must have returned.
func (s *Shipper) Close() {
	s.claims.close()
	for _, d := range []*plugindir.Directory{s.trials, s.canaries, s.Plugins} {
		if d != nil {
			d.Close()
		}
	}
}
