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
// deploy.go and change.go have the commands. judge.go ends canaries, and hosts.go tells how far each host has come.
// A job in the store can belong to a plan and a customer (plans.go), and then has secrets (secrets.go).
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
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/cas"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/shipping/canary"
	"github.com/guesthand/guesthand/host/internal/shipping/catalog"
	"github.com/guesthand/guesthand/host/internal/shipping/filebucket"
	"github.com/guesthand/guesthand/host/internal/shipping/modules"
	"github.com/guesthand/guesthand/host/internal/shipping/pieces"
	"github.com/guesthand/guesthand/host/internal/shipping/record"
	"github.com/guesthand/guesthand/host/internal/shipping/seal"
	"github.com/guesthand/guesthand/host/internal/shipping/usage"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/plugindir"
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

// Options configures a Shipper. All fields are required.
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
}

// Shipper has the handlers of one host, with their versions. Its methods may be called concurrently.
type Shipper struct {
	// Plugins has the versions that serve.
	Plugins *plugindir.Directory
	// Canaries and Usage are for the stages.
	Canaries canary.Table
	Usage    usage.Meter
	// Owners is for the stages and the API.
	Owners Owners

	o      Options
	config func() *config.Config
	log    *slog.Logger
	// canaries has the versions of running canaries, and trials has versions for as long as it takes to start them once.
	canaries, trials *plugindir.Directory

	disk    disk
	history history
	store   *store // nil without [store] handlers
	jobs    following
	chores  chores
	joining sync.Mutex // see reserve

	// life ends with Close. Commands run under it, so that a command's death does not leave its change half done.
	life     context.Context
	end      context.CancelFunc
	mu       sync.Mutex // guards claimed, and the start of commands
	claimed  map[string]bool
	commands sync.WaitGroup
}

// disk is what a host keeps in its data directory.
type disk struct {
	uploads string
	pieces  *filebucket.Bucket
	// inUse is held for reading from the first write of a piece until a record has its version, and for writing by the sweep.
	inUse    sync.RWMutex
	lastKept atomic.Pointer[keptPieces]
	counts   counter
	served   *filebucket.Bucket // the deployed version of each job that last served here
}

// store is what hosts share.
type store struct {
	key     seal.Key
	board   cas.ReadBucket
	catalog *catalog.Catalog
	modules modules.Store
	counts  counter
	audit   audit
}

// Dir returns where a host keeps versions.
func Dir(c *config.Config) string { return filepath.Join(c.Data, "versions") }

// Open reads the records on the disk, and opens the plug-in directory. It does not use the store.
func Open(ctx context.Context, o Options) (_ *Shipper, err error) {
	s := &Shipper{o: o, config: o.Plugins.Config, log: o.Plugins.Logger, claimed: map[string]bool{}}
	s.life, s.end = context.WithCancel(context.WithoutCancel(ctx))
	s.jobs.init()
	s.jobs.notePlans(s.config().Plans)
	s.chores.init()
	defer func() {
		if err != nil {
			s.Close()
		}
	}()
	if err := s.openDirectories(); err != nil {
		return nil, err
	}
	if err := s.openDisk(ctx); err != nil {
		return nil, fmt.Errorf("versions of handlers: %w", err)
	}
	s.follow()
	return s, nil
}

func (s *Shipper) openDirectories() (err error) {
	o := s.o.Plugins
	o.OnServe = s.fileServes
	o.Fetch = s.earlier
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
	s.trials, err = plugindir.Open(o)
	return err
}

func (s *Shipper) openDisk(ctx context.Context) error {
	c := s.config()
	in := func(name string) *filebucket.Bucket { return filebucket.New(filepath.Join(Dir(c), name)) }
	s.disk.uploads = filepath.Join(Dir(c), "uploads")
	s.disk.pieces = in(piecesDir)
	s.disk.counts = counter{bucket: in("counts")}
	s.disk.served = in("served")
	if err := os.RemoveAll(s.disk.uploads); err != nil { // a crash may have left some
		return err
	}
	if err := s.history.open(ctx, in("files"), s.jobs.mark, s.log); err != nil || !c.Store.Handlers {
		return err
	}
	if err := s.readServed(ctx); err != nil {
		return err
	}
	st := &store{key: seal.Key(c.Store.Key), board: s.o.Bucket(drivers.BucketOptions{Name: catalog.BucketName})}
	shared := s.o.Bucket(drivers.BucketOptions{Name: modules.BucketName, MaxBytes: cmp.Or(c.Store.HandlersMax, defaultRoom),
		Expendable: true, LeaveRoom: true})
	st.modules = modules.Store{Pieces: pieces.Source{Own: s.disk.pieces, Shared: shared}, Board: st.board, Key: st.key,
		Needed: s.neededInStore}
	st.counts = counter{bucket: st.board, key: st.key}
	var err error
	st.catalog, err = catalog.Open(ctx, catalog.Options{Bucket: st.board, Key: st.key, Own: in(deployedDir), Logger: s.log,
		Changed: s.recordChanged, Restored: s.chores.restoreLater})
	s.store = st
	return err
}

func (s *Shipper) recordChanged(r record.Record) {
	s.Owners.note(r)
	s.jobs.mark(r.Job)
}

// HasDeployed reports whether the host knows jobs from the store.
func (s *Shipper) HasDeployed() bool { return s.store != nil && len(s.store.catalog.All()) > 0 }

// Sync reads the store once. Call it before Run, so that no file serves a job that has a deployed version.
func (s *Shipper) Sync(ctx context.Context) error {
	if s.store == nil {
		return nil
	}
	defer s.follow()
	return s.store.catalog.Poll(ctx, true)
}

// Run keeps the handlers up to date until ctx ends.
func (s *Shipper) Run(ctx context.Context) error {
	var running sync.WaitGroup
	errs := make([]error, 3)
	for i, d := range []*plugindir.Directory{s.Plugins, s.canaries, s.trials} {
		running.Go(func() { errs[i] = d.Run(ctx) })
	}
	running.Go(func() { s.watch(ctx) })
	running.Go(func() { s.tidy(ctx) })
	if s.store != nil {
		running.Go(func() { s.poll(ctx) })
	}
	running.Wait()
	s.storeLastCounts(context.WithoutCancel(ctx))
	return errors.Join(errs...)
}

// poll reads the changes of other hosts.
func (s *Shipper) poll(ctx context.Context) {
	failed := false
	for wait := tick; clock.Sleep(ctx, wait); {
		err := s.store.catalog.Poll(ctx, false)
		wait = tick
		if err != nil {
			wait = troubleTick
		}
		if err != nil && !failed && ctx.Err() == nil {
			s.log.Warn("cannot read the deployed handlers, so the host serves what it has; trying again", logkey.Error, err)
		}
		failed = err != nil
	}
}

// Reconfigure is plugindir.Directory.Reconfigure for the versions that serve, and for canaries.
func (s *Shipper) Reconfigure(ctx context.Context) []error {
	s.jobs.notePlans(s.config().Plans)
	s.follow()
	defer s.follow() // which withdraws the versions that cannot work within their changed plans
	errs := s.Plugins.Reconfigure(ctx)
	for _, err := range s.jobs.withdrawals() { // watch may have withdrawn a version meanwhile, and Plugins then forgets its error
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
	s.mu.Lock()
	s.end()
	s.mu.Unlock()
	s.commands.Wait()
	for _, d := range []*plugindir.Directory{s.trials, s.canaries, s.Plugins} {
		if d != nil {
			d.Close()
		}
	}
}

// recordOf returns the record that describes a job, and whether that is the one in the store.
func (s *Shipper) recordOf(job string) (r record.Record, deployed bool) {
	if s.store != nil {
		if r, ok := s.store.catalog.Get(job); ok && !r.UsesFile {
			return r, true
		}
	}
	r = s.history.get(job)
	if !s.hasHandler(job) { // its file is gone or broken
		r.Serving = 0
	}
	return r, false
}

// hasHandler reports whether a version of the job serves here, or is being loaded.
func (s *Shipper) hasHandler(job string) bool {
	p, state := s.Plugins.Acquire(job)
	if p != nil {
		p.Release()
	}
	return state == plugindir.Ready || state == plugindir.Loading
}

// source returns where the pieces of versions are.
func (s *Shipper) source() pieces.Source {
	if s.store == nil {
		return pieces.Source{Own: s.disk.pieces}
	}
	return s.store.modules.Pieces
}

// content returns the content with an id, or nil for "".
func (s *Shipper) content(ctx context.Context, id string) ([]byte, error) {
	if id == "" {
		return nil, nil
	}
	s.disk.inUse.RLock()
	defer s.disk.inUse.RUnlock()
	return s.source().Get(ctx, id)
}

// read returns the module and the sidecar of a version.
func (s *Shipper) read(ctx context.Context, v record.Version) (module, sidecar []byte, err error) {
	if module, err = s.content(ctx, v.Module); err == nil {
		sidecar, err = s.content(ctx, v.Sidecar)
	}
	if errors.Is(err, pieces.ErrMissing) {
		return nil, nil, fmt.Errorf("read version %d: %w; deploy its module again", v.Number, err)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("read version %d: %w", v.Number, err)
	}
	return module, sidecar, nil
}

// earlier implements plugindir.Options.Fetch.
func (s *Shipper) earlier(ctx context.Context, job, digest string) ([]byte, error) {
	versions := s.history.get(job).Versions
	// Under a pin, only modules count that this host has accepted. Otherwise a host without the pin could choose this host's code.
	if s.store != nil && s.config().Handlers[job].SHA256 == "" {
		deployed, _ := s.store.catalog.Get(job) // it also has versions after the job has returned to its file
		versions = append(versions, deployed.Versions...)
	}
	for _, v := range versions {
		if v.Digest == digest {
			return s.content(ctx, v.Module)
		}
	}
	return nil, plugindir.ErrNoVersion
}
