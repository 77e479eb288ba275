// Package plugindir keeps the handlers of a plug-in directory loaded: as long as
// PLUGINS/resize.wasm exists, it serves the job resize. Files that are added, replaced or removed
// take effect while the host runs. A new version takes over completely or not at all.
//
// A new file goes through these steps:
//
//  1. A scan sees it. Scans follow file events, and also run every second, since network mounts
//     send no events.
//  2. When the module and its sidecar have not changed for a tenth of a second, both are read. The module
//     is compiled and started once.
//  3. When they have not changed for half a second, the module takes over. If they changed in the
//     meantime, the file waits again.
//
// If any step fails, the version before keeps serving. A run in flight finishes on the version that
// it started with.
//
// A version can also come from elsewhere, such as the store that all hosts share; see Assignment.
//
// With Options.OnDemand, a directory with many handlers is crowded. It checks each new version as above, but keeps its module only
// while messages need it:
//
//	new version ──▶ backlog ────── check ──────▶ loaded ◀── Demand ──┐     launch.go, load.go, demand.go
//	                   │                           │ unused          │
//	                   └────── checked before ──▶ idle ──────────────┘     checks.go, drop.go
package plugindir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Bounds on what is read and loaded at once.
const (
	maxModule  = 256 << 20 // bytes of a module file
	maxSidecar = 1 << 20   // bytes of a sidecar
	maxLoads   = 2         // modules compiled and started at the same time
)

// Options configures a Directory. Dir, Config, and Engine or Load are required.
type Options struct {
	Dir    string
	Engine *engine.Engine
	// Config returns the current configuration. Every load calls it, so a changed configuration
	// applies from the next load on. Reconfigure applies it to loaded handlers.
	Config func() *config.Config
	// Still is how long a file must be unchanged before it takes over. Default: 500 ms.
	Still time.Duration
	// Poll is the time between two scans if no file event comes. If scans are slow it grows, up to
	// ten times. Default: 1 s.
	Poll time.Duration
	// Polled turns file events off.
	Polled bool
	Logger *slog.Logger // default: slog.Default()
	// OnChange is called after each version that took over, was refused or was removed, one call at
	// a time. It must not call Reconfigure or Close. May be nil.
	OnChange func(Change)
	// OnHTTP is called after each HTTP request of a handler. result is one of the words in
	// egress.Options.OnCall. May be nil.
	OnHTTP func(job, result string)
	// OnCPU is told of the processor time that a handler has used outside of runs; see engine.Config.OnCPU. May be nil.
	OnCPU func(h *config.Handler, used time.Duration)
	// Origin returns what the module of a durable handler finds while it starts. If it is nil, that is different in each
	// process.
	Origin func(digest string) (*engine.Origin, error)
	// Home returns what the worker instances of a handler use without a message. May be nil.
	Home func(config.Handler) (engine.Home, error)
	// Kept is a directory for modules of durable handlers that were replaced. If it is "", none are kept.
	Kept string
	// Fetch returns a module that Kept lacks, or ErrNoVersion. May be nil.
	Fetch func(ctx context.Context, job, digest string) ([]byte, error)
	// OnServe is called like OnChange, after a version from the directory has taken over. note is that of its Upload, or
	// nil. May be nil.
	OnServe func(job, digest string, module, sidecar []byte, note any)
	// AssignedOnly makes the Directory ignore the files in Dir. It then serves only what Assign gives it.
	AssignedOnly bool
	// OnDemand lets a directory with many handlers have idle Plugins. The setting loaded says how many.
	OnDemand bool
	// Checks is a file in which such a directory remembers the versions that have started, or "". They count only for the same Build.
	Checks, Build string
	// Load replaces Engine.Load, for callers that add something around it.
	Load func(ctx context.Context, wasm []byte, c engine.Config) (*engine.Module, error)
}

func (o Options) withDefaults() Options {
	if o.Still <= 0 {
		o.Still = 500 * time.Millisecond
	}
	if o.Poll <= 0 {
		o.Poll = time.Second
	}
	o.Logger = cmp.Or(o.Logger, slog.Default())
	if o.OnServe == nil {
		o.OnServe = func(string, string, []byte, []byte, any) {}
	}
	if o.Load == nil && o.Engine != nil {
		o.Load = o.Engine.Load
	}
	return o
}

// Validate returns an error that names the missing option.
func (o Options) Validate() error {
	switch {
	case o.Dir == "":
		return errors.New("plugin directory: Dir is needed")
	case o.Engine == nil && o.Load == nil:
		return errors.New("plugin directory: Engine is needed")
	case o.Config == nil:
		return errors.New("plugin directory: Config is needed")
	}
	return nil
}

// Directory is a plug-in directory in use. Its methods may be called concurrently.
type Directory struct {
	o Options

	table  table
	opened time.Time
	grown  chan struct{} // tells tend that a module was loaded; has room for one signal

	existed  atomic.Bool // a scan has read the directory
	upgraded bool        // Options.Checks is from another build, so the checks of other hosts probably are too

	// report is held from a change of state until the change is logged and OnChange has returned,
	// so that changes are reported in order. Lock it before mu.
	report chans.Mutex

	mu       sync.Mutex
	jobs     map[string]*job
	assigned map[string]*assigned // by job
	notes    map[string]*note     // by file name
	epoch    int                  // goes up to have every file loaded again
	changed  chan struct{}        // closed and replaced when a load ends, or when Run must check for work
	scanTook time.Duration        // duration of the last scan
	closed   bool

	// Each job is also active, in the backlog, or at rest.
	active  map[string]*job    // the jobs that launch and removeGone look at
	backlog []*job             // due jobs that nothing waits for, the next one last; only the ones with inBacklog count
	loads   []*job             // running loads, the oldest first; at most maxLoads
	wakes   map[*job]time.Time // running wakes, with their beginning
	demands map[string]*Demand // by job
	loaded  map[string]*job    // the jobs that have a module
	checks  map[string]check   // from Options.Checks, until the job has been tried
	unsaved bool               // Options.Checks is outdated

	// squeezed is true once memory has been scarce while a customer held much of it. Even a few handlers are then dropped.
	squeezed    bool
	hoarderWoke time.Time // when such a customer last got a wake

	earlier earlier
	digests digests
	open    struct {
		sync.Mutex
		versions map[string]int // by job, without the earlier ones
	}
}

// job is the state of one job's files. Directory.mu guards it.
type job struct {
	name  string
	seen  stamp     // the files, as the last scan saw them
	since time.Time // when they last changed

	tried      stamp // the version that was last loaded or refused
	triedEpoch int
	retryAt    time.Time // when to retry a version that was refused temporarily; zero: never
	slowStarts int       // how often in a row that version has used up start_timeout
	loading    bool
	loadsFor   string             // the customer of the running load, or ""
	began      time.Time          // start of the running load
	interrupt  context.CancelFunc // cancels the running load
	makingWay  bool               // the running load was cancelled to make way for another
	turns      int                // how often loads of this version made way for others
	concluded  int                // how many loads have ended
	inBacklog  bool

	wakeErr     error     // why the idle version could not be loaded; nil if it could
	wakeAt      time.Time // when to try that again
	failedWakes int

	upload     *upload   // a deployed module that is to replace the file; nil if there is none
	expected   int       // calls of Expect that have not ended
	withdrawn  bool      // an empty Assignment has ended the serving version, which must not wait for an expected one
	shownUntil time.Time // until when Status shows a refused upload, if the job has no file

	serving *Plugin // nil: no version
	digest  string  // of the newest version that was read; "" if none was
	err     error   // why the newest version does not serve; nil if it does
	logged  string  // the last logged error
}

// customer returns whose handler the job's newest version is, or "" for a job of the operator.
func (j *job) customer() string {
	if j.seen.assigned == nil {
		return ""
	}
	return j.seen.assigned.Customer
}

func (j *job) isIdle() bool   { return j.serving != nil && j.serving.Idle() }
func (j *job) isLoaded() bool { return j.serving != nil && !j.serving.Idle() }

// onlyRefusal reports whether the job is known only so that Status can show why its upload was refused.
func (j *job) onlyRefusal() bool {
	return j.serving == nil && j.seen.absent() && j.expected == 0 && time.Now().Before(j.shownUntil)
}

// Open scans the directory, which must exist. Run then loads the modules in it.
func Open(o Options) (*Directory, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	d := newDirectory(o)
	if err := checkDir(d.o.Dir); err != nil && !d.o.AssignedOnly && !d.mayBeMissing(err) {
		return nil, err
	}
	if err := d.scan(true); err != nil {
		return nil, err
	}
	if o.Checks != "" {
		d.readChecks()
	}
	return d, nil
}

func newDirectory(o Options) *Directory {
	d := &Directory{
		o:        o.withDefaults(),
		opened:   time.Now(),
		grown:    make(chan struct{}, 1),
		jobs:     map[string]*job{},
		assigned: map[string]*assigned{},
		notes:    map[string]*note{},
		changed:  make(chan struct{}),
		active:   map[string]*job{},
		wakes:    map[*job]time.Time{},
		demands:  map[string]*Demand{},
		loaded:   map[string]*job{},
	}
	d.open.versions = map[string]int{}
	return d
}

// mayBeMissing reports whether an error only says that the directory is missing, on a host that gets its handlers from the store.
func (d *Directory) mayBeMissing(err error) bool {
	missing := errors.Is(err, ErrNoDirectory) || errors.Is(err, os.ErrNotExist)
	return missing && !d.existed.Load() && d.o.Config().Store.Handlers
}

// Wait returns when Run has tried every file in the directory, or when ctx ends. It waits for files
// that are still being written, but only for four times Options.Still.
func (d *Directory) Wait(ctx context.Context) { d.wait(ctx, 4*d.o.Still) }

func (d *Directory) wait(ctx context.Context, writing time.Duration) {
	began := time.Now()
	for {
		ended, busy := d.busy(time.Since(began) < writing)
		if !busy {
			return
		}
		select {
		case <-ended:
		case <-time.After(d.o.Still / 4): // a file may have become still
		case <-ctx.Done():
			return
		}
	}
}

// busy reports whether files are loading or due for loading. If written is set, files that are
// still being written count too. ended is closed when the next load ends.
func (d *Directory) busy(written bool) (ended <-chan struct{}, busy bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.backlog) > 0 {
		return d.changed, true
	}
	for _, j := range d.active {
		still := time.Since(j.since) >= d.o.Still
		if j.loading || d.dueLocked(j) && (still || written || j.upload != nil) {
			return d.changed, true
		}
	}
	return d.changed, false
}

// ErrNoDirectory: the configured plug-in directory does not exist.
var ErrNoDirectory = errors.New("does not exist: create it or set plugins to another one")

func checkDir(dir string) error {
	fi, err := os.Stat(dir)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("plugin directory %s %w", dir, ErrNoDirectory)
	case err != nil:
		return fmt.Errorf("plugin directory: %w", err)
	case !fi.IsDir():
		return fmt.Errorf("plugin directory %s is a file", dir)
	}
	return nil
}

// Arrived reports whether an Absent job has a new file that no scan has seen yet.
func (d *Directory) Arrived(job string) bool {
	if !config.ValidJob(job) {
		return false
	}
	if _, err := os.Stat(filepath.Join(d.o.Dir, job+moduleExt)); err != nil {
		return false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.assigned[job] == nil
}

// Close removes every job. Modules are closed after the runs in flight have released them. Stop Run
// before. It is safe to call Close twice.
func (d *Directory) Close() {
	d.mu.Lock()
	d.closed = true
	d.mu.Unlock()
	d.waitIdle()

	d.report.Lock() // the last load may still be reporting
	defer d.report.Unlock()
	d.mu.Lock()
	var gone []*Plugin
	for name, j := range d.jobs {
		if j.serving != nil {
			gone = append(gone, j.serving)
		}
		d.endUploadLocked(j, errStopping)
		delete(d.jobs, name)
		d.publish(name)
	}
	d.mu.Unlock()
	for _, p := range gone {
		p.Release()
	}
	d.earlier.close()
}
