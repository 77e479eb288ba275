package shipping

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/shipping/canary"
	"github.com/guesthand/guesthand/host/internal/shipping/record"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/plugindir"
)

// following is how far this host has come in serving what the records say.
type following struct {
	wake chan struct{} // has room for one signal

	marking sync.Mutex // guards marked. Callbacks take it, so its holder calls nothing.
	marked  map[string]bool

	mu       sync.Mutex // guards what follows, and each job
	all      map[string]*job
	watched  map[string]bool           // the jobs that watch has work for
	served   map[string]record.Version // as in disk.served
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
	// slow is usage.Usage.Slow of the serving version, as it was read at slowAt. Only watch uses them.
	slow   time.Duration
	slowAt time.Time
}

// wasAccepted reports how the canary has ended. The record may already have the next one.
func (c *running) wasAccepted(r record.Record) bool {
	if r.Canary != nil && r.Canary.ID == c.id {
		return r.Canary.State == record.Accepted
	}
	serving, _ := r.Version(r.Serving)
	return serving.Same(c.Version)
}

func (f *following) init() {
	f.wake = make(chan struct{}, 1)
	f.marked = map[string]bool{}
	f.all = map[string]*job{}
	f.watched = map[string]bool{}
	f.served = map[string]record.Version{}
	f.editions = map[string]int{}
}

// mark notes that the record of a job has changed, or that one of its loads has ended.
func (f *following) mark(job string) {
	f.marking.Lock()
	f.marked[job] = true
	f.marking.Unlock()
	signal(f.wake)
}

func signal(wake chan struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// follow assigns the versions of all marked jobs. It does not wait for their loads.
func (s *Shipper) follow() {
	f := &s.jobs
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
		s.chores.sweepLater()
		j.record, j.deployed = s.recordOf(name)
		s.followServing(name, j, j.record.Revision != before)
		s.followCanary(name, j)
		s.Canaries.SetRejected(name, j.record.NeverServed())
		f.watched[name] = true
	}
}

// followServing assigns the version that should serve. If the record has changed, a refused version gets another try.
func (s *Shipper) followServing(name string, j *job, changed bool) {
	want, _ := j.record.Version(j.record.Serving)
	now := s.jobs.termsOf(j)
	before := cmp.Or(j.main, &version{}) // without one, a file may serve
	urgent := !before.terms.equal(now) || (before.urgent && !before.serves.Load())
	// Old settings and secrets may serve while the new ones are loaded, but not after that has failed. The version of another owner
	// must not get a single further message.
	withdraw := before.Owner != want.Owner || (urgent && before.failure() != nil)
	switch {
	case !j.deployed && j.main != nil:
		j.main = nil
		s.Plugins.Assign(name, nil)
		return
	case !j.deployed:
		return
	case withdraw:
		urgent = false
		if s.isServed(name) {
			s.Plugins.Assign(name, &plugindir.Assignment{})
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
		a = s.assignment(name, j.main, false)
		if last, ok := s.jobs.served[name]; ok && !last.Same(want) && last.Owner == want.Owner {
			a.Fallback = s.assignment(name, &version{Version: last, terms: now}, false)
		}
	}
	s.Plugins.Assign(name, a)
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
func (s *Shipper) isServed(job string) bool {
	p, _ := s.Plugins.Acquire(job)
	if p != nil {
		p.Release()
	}
	return p != nil
}

func (s *Shipper) assignment(name string, v *version, trusted bool) *plugindir.Assignment {
	return &plugindir.Assignment{Trusted: trusted, Resolve: resolverOf(name, v.terms.owner),
		Read:    func(ctx context.Context) (module, sidecar []byte, err error) { return s.read(ctx, v.Version) },
		Digest:  v.Digest,
		Sidecar: func(ctx context.Context) ([]byte, error) { return s.content(ctx, v.Sidecar) },
		OnLoad: func(err error) {
			if err == nil {
				v.serves.Store(true)
			} else {
				v.err.Store(&err)
			}
			s.jobs.mark(name)
		}}
}

// followCanary starts and ends the job's canary.
func (s *Shipper) followCanary(name string, j *job) {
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
		s.Canaries.Set(name, nil)
		s.canaries.Assign(name, nil)
	}
	if want == nil {
		return
	}
	v, _ := j.record.Version(want.Version)
	next := &version{Version: v, terms: s.jobs.termsOf(j)}
	next.terms.owner = j.record.CanaryOwner()
	if j.canary != nil {
		if !j.canary.terms.equal(next.terms) { // if the canary cannot be loaded under them, the hosts reject it
			j.canary = &running{id: want.ID, version: next, stage: j.canary.stage}
			s.canaries.Assign(name, s.assignment(name, next, !j.deployed))
		}
		return
	}
	j.canary = &running{id: want.ID, version: next, stage: &canary.Canary{ID: want.ID, Digest: v.Digest, Rules: want.Rules,
		Acquire: func() (*plugindir.Plugin, plugindir.State) { return s.canaries.Acquire(name) }}}
	s.canaries.Assign(name, s.assignment(name, j.canary.version, !j.deployed))
	s.Canaries.Set(name, j.canary.stage)
}

// watch follows the records, tells the other hosts how far this one has come, and judges canaries.
func (s *Shipper) watch(ctx context.Context) {
	failed := false
	for {
		s.follow()
		var errs []error
		for _, name := range s.jobs.watchedNames() {
			if err := s.watchJob(ctx, name); err != nil {
				errs = append(errs, err)
			}
			if ctx.Err() != nil {
				return
			}
		}
		if len(errs) > 0 && !failed {
			s.log.Warn("could not report on a deploy or a canary, trying again", logkey.Error, errs[0])
		}
		failed = len(errs) > 0
		var again <-chan time.Time
		if failed {
			again = time.After(troubleTick)
		} else if len(s.jobs.watchedNames()) > 0 {
			again = time.After(tick)
		}
		select {
		case <-again:
		case <-s.jobs.wake:
		case <-ctx.Done():
			return
		}
	}
}

func (f *following) watchedNames() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Sorted(maps.Keys(f.watched))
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

// watchJob does the work of watch for one job, and ends the watch if nothing more will happen without a mark.
func (s *Shipper) watchJob(ctx context.Context, name string) error {
	f := &s.jobs
	f.mu.Lock()
	delete(f.watched, name)
	j := *f.all[name]
	f.mu.Unlock()

	if j.record.Running() != nil {
		s.endHangs(ctx, j)
	}
	now := s.reportOf(name, j)
	s.noteServed(ctx, name, j)
	told, err := s.tell(ctx, name, j, now)
	isKnown := err == nil
	if j.record.Running() != nil {
		err = errors.Join(err, s.judge(ctx, j))
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if isKnown {
		f.all[name].told = now
	}
	if told {
		f.all[name].toldAt = time.Now()
	}
	draining := now.State == Loading && j.record.Serving == 0
	if err != nil || draining || j.record.Running() != nil {
		f.watched[name] = true
	}
	return err
}

// lastServed is a value of disk.served.
type lastServed struct {
	Job     string         `json:"job"`
	Version record.Version `json:"version"`
}

func (s *Shipper) readServed(ctx context.Context) error {
	return s.disk.served.Each(ctx, func(file string, text []byte) error {
		var last lastServed
		if err := json.Unmarshal(text, &last); err != nil {
			s.log.Warn("the note of a version that has served is damaged, and is ignored", "file", file, logkey.Error, err)
		} else {
			s.jobs.served[last.Job] = last.Version
		}
		return nil
	})
}

// noteServed remembers the deployed version that serves here. If this host refuses the next one, it has that version to fall back
// on after a restart.
func (s *Shipper) noteServed(ctx context.Context, name string, j job) {
	f := &s.jobs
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
		err = s.disk.served.Delete(ctx, key)
	} else if err == nil {
		err = s.disk.served.Put(ctx, key, text, 0)
	}
	if err != nil && !errors.Is(err, drivers.ErrNotFound) {
		s.log.Warn("could not note which version serves", logkey.Job, name, logkey.Error, err)
	}
}
