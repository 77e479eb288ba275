package shipping

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/canary"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/store/filebucket"
)

// following assigns the versions and canaries that the records name, and knows how far this host has come with them.
type following struct {
	log               *slog.Logger
	plugins, canaries *plugindir.Directory
	table             *canary.Table
	contents          *contents
	records           *records
	notes             *filebucket.Bucket // the deployed version of each job that last served here
	opened            time.Time

	wake chan struct{} // has room for one signal

	marking sync.Mutex // guards marked. Callbacks take it, so its holder calls nothing.
	marked  map[string]bool

	mu       sync.Mutex // guards what follows, and each job
	all      map[string]*job
	watched  map[string]bool           // the jobs that the watcher has work for
	served   map[string]record.Version // as in notes
	plans    map[string]config.Plan    // as the last reload left them
	editions map[string]int            // by plan; see terms
}

// job is what this host has done about one record.
type job struct {
	record   record.Record
	deployed bool     // the record is the one in the store
	main     *version // nil while the job's files count
	canary   *running // nil if the job has none
	told     report   // what the store has about this host
	toldAt   time.Time
}

// version is a version that this host has assigned.
type version struct {
	record.Version // zero if the job is removed
	terms          terms
	// urgent is true if what served before had other terms, and so must end even if this version cannot be loaded. following.mu guards it.
	urgent bool
	// withdrawnFor is the error of this version's previous try, if the version that served was withdrawn for it.
	withdrawnFor error
	serves       atomic.Bool
	err          atomic.Pointer[error] // of the latest load that has failed
}

// failure returns why the version has never served, or nil if it serves or has not been tried yet.
func (v *version) failure() error {
	err := v.err.Load()
	if err == nil || v.serves.Load() {
		return nil
	}
	return *err
}

// refused reports whether the version was read, and could not be loaded.
func (v *version) refused() bool {
	return v.failure() != nil && !errors.Is(v.failure(), plugindir.ErrUnread)
}

// running is a canary on this host.
type running struct {
	id string
	*version
	stage *canary.Canary
	// slow is runcounts.Usage.Slow of the serving version, as it was read at slowAt. Only the watcher uses them.
	slow   time.Duration
	slowAt time.Time
	// openAt is when the last review found that the canary must go on. It is nil if that review found anything else.
	openAt atomic.Pointer[time.Time]
}

// wasAccepted reports how the canary has ended. The record may already have the next one.
func (c *running) wasAccepted(r record.Record) bool {
	if r.Canary != nil && r.Canary.ID == c.id {
		return r.Canary.State == record.Accepted
	}
	serving, _ := r.Version(r.Serving)
	return serving.Same(c.Version)
}

// mark notes that the record of a job has changed, or that one of its loads has ended.
func (f *following) mark(job string) {
	f.marking.Lock()
	f.marked[job] = true
	f.marking.Unlock()
	chans.Ring(f.wake)
}

// follow assigns the versions of all marked jobs. It does not wait for their loads.
func (f *following) follow() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.marking.Lock()
	marked := f.marked
	f.marked = map[string]bool{}
	f.marking.Unlock()
	for name := range marked {
		j := f.all[name]
		if j == nil {
			j = &job{}
			f.all[name] = j
		}
		before := j.record.Revision
		f.contents.sweepLater()
		j.record, j.deployed = f.records.of(name)
		f.followServing(name, j, j.record.Revision != before)
		f.followCanary(name, j)
		f.table.SetRejected(name, j.record.NeverServed())
		f.watched[name] = true
	}
}

// followServing assigns the version that should serve. If the record has changed, a refused version gets another try.
func (f *following) followServing(name string, j *job, changed bool) {
	want, _ := j.record.Version(j.record.Serving)
	now := f.termsOf(j)
	before := cmp.Or(j.main, &version{}) // without one, a file may serve
	urgent := !before.terms.equal(now) || (before.urgent && !before.serves.Load())
	// Old settings and secrets may serve while the new ones are loaded, but not after that has failed. The version of another owner
	// must not get a single further message.
	withdraw := before.Owner != want.Owner || (urgent && before.failure() != nil)
	switch {
	case !j.deployed && j.main != nil:
		j.main = nil
		f.plugins.Assign(name, nil)
		return
	case !j.deployed:
		return
	case withdraw:
		urgent = false
		if f.isServed(name) {
			f.plugins.Assign(name, &plugindir.Assignment{})
		}
	case j.main != nil && j.main.Same(want) && j.main.terms.equal(now) && !(changed && j.main.failure() != nil):
		return
	}
	j.main = &version{Version: want, terms: now, urgent: urgent}
	if withdraw && before.Same(want) && before.terms.equal(now) && before.refused() {
		j.main.withdrawnFor = before.failure()
	}
	a := &plugindir.Assignment{}
	if want.Number != 0 {
		a = f.assignment(name, j.main, false)
		if last, ok := f.served[name]; ok && !last.Same(want) && last.Owner == want.Owner {
			a.Fallback = f.assignment(name, &version{Version: last, terms: now}, false)
		} else if j.record.Changed.Before(f.opened) { // a deploy that this host has seen waits for the host's own verdict
			a.Check = f.checkOf(want, j.record.CheckOf(want.Digest))
		}
	}
	f.plugins.Assign(name, a)
}

// checkOf returns a function for plugindir.Assignment.Check. It copies the module to the disk, as a start would: the host must be able
// to load it while the store is away, and to repair a store that has lost it.
func (f *following) checkOf(v record.Version, check string) func(context.Context) string {
	return func(ctx context.Context) string {
		if check == "" || f.contents.fetch(ctx, v.Module) != nil { // the whole load reports the error
			return ""
		}
		return check
	}
}

// withdrawals returns an error for each job that has lost its handler, because its version cannot be loaded under new terms.
func (f *following) withdrawals() (errs []error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for name, j := range f.all {
		if j.main != nil && j.main.withdrawnFor != nil && !j.main.serves.Load() {
			errs = append(errs, fmt.Errorf("plugin %s: %w", name, j.main.withdrawnFor))
		}
	}
	return errs
}

// isServed reports whether a version of the job gets its messages on this host.
func (f *following) isServed(job string) bool {
	p, _ := f.plugins.Acquire(job)
	if p != nil {
		p.Release()
	}
	return p != nil
}

// inUse reports whether a version or a canary of the job may still run on this host.
func (f *following) inUse(job string) bool { return f.plugins.InUse(job) || f.canaries.InUse(job) }

func (f *following) assignment(name string, v *version, trusted bool) *plugindir.Assignment {
	return ownedBy(v.terms.owner, &plugindir.Assignment{Trusted: trusted, Resolve: resolverOf(name, v.terms.owner),
		Read:    func(ctx context.Context) (module, sidecar []byte, err error) { return f.contents.read(ctx, v.Version) },
		Digest:  v.Digest,
		Sidecar: func(ctx context.Context) ([]byte, error) { return f.contents.get(ctx, v.Sidecar) },
		OnLoad: func(err error) {
			if err == nil {
				v.serves.Store(true)
			} else {
				v.err.Store(&err)
			}
			f.mark(name)
		}})
}

// followCanary starts and ends the job's canary.
func (f *following) followCanary(name string, j *job) {
	want := j.record.Running()
	if j.canary != nil && (want == nil || want.ID != j.canary.id) {
		if j.canary.wasAccepted(j.record) {
			j.canary.stage.Accept()
		} else {
			j.canary.stage.Reject()
		}
		// Until an accepted canary serves here, the messages that it has sent or begun must still find it.
		takingOver := want == nil && j.main != nil && j.main.Same(j.canary.Version) && !j.main.serves.Load()
		if takingOver {
			return
		}
		j.canary = nil
		f.table.Set(name, nil)
		f.canaries.Assign(name, nil)
	}
	if want == nil {
		return
	}
	v, _ := j.record.Version(want.Version)
	next := &version{Version: v, terms: f.termsOf(j)}
	next.terms.owner = j.record.CanaryOwner()
	if j.canary != nil {
		if !j.canary.terms.equal(next.terms) { // if the canary cannot be loaded under them, the hosts reject it
			j.canary = &running{id: want.ID, version: next, stage: j.canary.stage}
			f.canaries.Assign(name, f.assignment(name, next, !j.deployed))
		}
		return
	}
	j.canary = &running{id: want.ID, version: next, stage: &canary.Canary{ID: want.ID, Digest: v.Digest, Rules: want.Rules,
		Acquire: func() (*plugindir.Plugin, plugindir.State) { return f.canaries.Acquire(name) }}}
	f.canaries.Assign(name, f.assignment(name, j.canary.version, !j.deployed))
	f.table.Set(name, j.canary.stage)
}

func (f *following) watchedNames() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Sorted(maps.Keys(f.watched))
}

// forgetTold makes the watcher report on each job again.
func (f *following) forgetTold() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for name, j := range f.all {
		j.told = report{}
		f.watched[name] = true
	}
}

// look returns a copy of a job's state, and whether this host knows the job.
func (f *following) look(name string) (job, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	j := f.all[name]
	if j == nil {
		return job{}, false
	}
	return *j, true
}

// beginWatch takes a job off the watched ones, and returns a copy of its state.
func (f *following) beginWatch(name string) job {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.watched, name)
	return *f.all[name]
}

// endWatch lets note change the state of a job. The job is watched again if again is true.
func (f *following) endWatch(name string, again bool, note func(*job)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	note(f.all[name])
	if again {
		f.watched[name] = true
	}
}

// lastServed is a value of following.notes.
type lastServed struct {
	Job     string         `json:"job"`
	Version record.Version `json:"version"`
}

func (f *following) readServed(ctx context.Context) error {
	return f.notes.Each(ctx, func(file string, text []byte) error {
		var last lastServed
		if err := json.Unmarshal(text, &last); err != nil {
			f.log.Warn("the note of a version that has served is damaged, and is ignored", "file", file, logkey.Error, err)
		} else {
			f.served[last.Job] = last.Version
		}
		return nil
	})
}

// servedIDs returns the contents of the versions on which this host can fall back.
func (f *following) servedIDs() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return record.IDs(slices.Collect(maps.Values(f.served))...)
}

// noteServed remembers the deployed version that serves here. If this host refuses the next one, it has that version to fall back
// on after a restart.
func (f *following) noteServed(ctx context.Context, name string, j job) {
	var now record.Version
	if j.main != nil && j.main.Number != 0 {
		if !j.main.serves.Load() {
			return
		}
		now = j.main.Version
	}
	f.mu.Lock()
	before := f.served[name]
	f.served[name] = now
	if now.Number == 0 {
		delete(f.served, name)
	}
	f.mu.Unlock()
	if before.Same(now) {
		return
	}
	key := []byte(record.Key(name))
	text, err := json.Marshal(lastServed{name, now})
	if now.Number == 0 {
		err = f.notes.Delete(ctx, key)
	} else if err == nil {
		err = f.notes.Put(ctx, key, text, 0)
	}
	if err != nil && !errors.Is(err, drivers.ErrNotFound) {
		f.log.Warn("could not note which version serves", logkey.Job, name, logkey.Error, err)
	}
}
