package plugindir

import (
	"cmp"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/startfail"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Status is the state of one job, as the API and the page show it.
type Status struct {
	Job   string `json:"job"`
	File  string `json:"file"` // the module's path
	State State  `json:"state"`
	// Pending is true while the newest version is still being written or loaded.
	Pending bool `json:"pending"`
	// Error says why the newest version does not serve; "" if it does.
	Error string `json:"error"`
	// RefusedDigest is the digest of that version, if the file could be read.
	RefusedDigest string `json:"refused_digest"`

	// These describe the serving version and are zero if there is none.
	Digest       string           `json:"digest"` // SHA-256, hex
	Size         int              `json:"size"`   // of the module file, bytes
	Loaded       time.Time        `json:"loaded"`
	Dialect      engine.Dialect   `json:"dialect"`
	Instances    engine.Instances `json:"instances"`
	InstancesWhy string           `json:"instances_why"`
	Warning      string           `json:"warning"` // about the module and its sidecar
	// NoImage says what each message costs because the module has no memory image, why, and what helps. It is "" if it has one.
	NoImage string `json:"no_image,omitempty"`
	// Idle is true while the version is not in memory. Its next message loads it.
	Idle bool `json:"idle,omitempty"`
	// Plan and Customer are "" unless the handler was deployed within a plan.
	Plan     string `json:"plan,omitempty"`
	Customer string `json:"customer,omitempty"`
	// OwnFault reports that the module itself causes Error, and not the host or its configuration.
	OwnFault bool `json:"-"`

	err      error
	fileless bool // see job.onlyRefusal
}

// isOwnFault reports whether a module itself is the reason why it cannot be used. A compilation may also lack the machine's memory.
func isOwnFault(err error) bool {
	_, cannotStart := errors.AsType[*engine.StartError](err)
	_, refused := errors.AsType[*engine.RefusedError](err)
	return cannotStart || (refused && engine.CauseOf(err) != startfail.CompileMemory)
}

// Status returns the state of every job that has a file, sorted by name.
func (d *Directory) Status() []Status {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := make([]Status, 0, len(d.jobs))
	for _, j := range d.jobs {
		all = append(all, d.statusLocked(j))
	}
	slices.SortFunc(all, func(a, b Status) int { return cmp.Compare(a.Job, b.Job) })
	return all
}

// Ready yields each job whose Status is Ready, with its digest. It holds the directory's lock meanwhile, and allocates nothing.
func (d *Directory) Ready(yield func(job, digest string) bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for name, j := range d.jobs {
		if j.serving != nil && j.wakeErr == nil && !yield(name, j.serving.version.facts.Digest) {
			return
		}
	}
}

// Len returns the length of Status.
func (d *Directory) Len() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.jobs)
}

// Handlers returns the settings of every serving handler, by job.
func (d *Directory) Handlers() map[string]config.Handler {
	d.mu.Lock()
	defer d.mu.Unlock()
	all := make(map[string]config.Handler, len(d.jobs))
	for name, j := range d.jobs {
		if j.serving != nil {
			all[name] = j.serving.handler
		}
	}
	return all
}

func (d *Directory) statusLocked(j *job) Status {
	s := Status{
		Job:     j.name,
		File:    filepath.Join(d.o.Dir, j.name+moduleExt),
		State:   Broken,
		Pending: d.pendingLocked(j),
		err:     j.err,

		fileless: j.onlyRefusal(),
	}
	if j.err != nil {
		s.Error, s.RefusedDigest = j.err.Error(), j.digest
		s.OwnFault = isOwnFault(j.err)
	}
	switch {
	case j.serving != nil:
		f := &j.serving.version.facts
		s.State = Ready
		s.Digest, s.Size, s.Loaded = f.Digest, f.Size, f.Since
		s.Dialect, s.Instances, s.InstancesWhy = f.Dialect, f.Instances, f.InstancesWhy
		s.Warning, s.NoImage = j.serving.warning(), f.NoImage
		s.Idle = j.isIdle()
		s.Plan, s.Customer = j.serving.handler.Plan, j.serving.handler.Customer
		if j.wakeErr != nil {
			s.State = Broken
			s.Error = j.wakeErr.Error()
			s.OwnFault = isOwnFault(j.wakeErr)
		}
	case s.Pending:
		s.State = Loading
	}
	return s
}

// Notes returns remarks about files that are not handlers: a bad name, settings without a module.
func (d *Directory) Notes() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	var texts []string
	for _, file := range slices.Sorted(maps.Keys(d.notes)) {
		texts = append(texts, d.notes[file].text)
	}
	return texts
}

// Kind is what happened to a job.
type Kind int

// The kinds of change.
const (
	// Loaded: a version took over. It may be the same module with new settings.
	Loaded Kind = iota + 1
	// Refused: the newest version cannot serve; Err says why. Reported once for each version.
	Refused
	// Removed: the file was removed, and the job with it.
	Removed
)

// Change is one thing that happened to a job.
type Change struct {
	Job    string
	Kind   Kind
	Digest string // of the version that took over or was refused; "" if it could not be read
	Old    string // of the version that served before; "" if none did
	Err    error  // for Refused
	// Recalled is true if the version has served before the host's restart, and is not loaded yet.
	Recalled bool
}

// AwaitReports returns when OnChange and OnServe have returned for each version that has taken over so far. Neither may call it.
func (d *Directory) AwaitReports() {
	d.report.Lock()
	defer d.report.Unlock()
}

// tell logs a change and calls OnChange. The caller holds report but not mu.
func (d *Directory) tell(c Change) {
	log := d.o.Logger.With("job", c.Job)
	switch {
	case c.Kind == Removed:
		log.Info("plugin removed", "old", short(c.Old))
	case c.Kind == Refused && c.Old != "":
		log.Error("plugin refused, the old version keeps serving", "error", c.Err, "digest", short(c.Digest), "old", short(c.Old))
	case c.Kind == Refused:
		log.Error("plugin refused", "error", c.Err, "digest", short(c.Digest))
	case c.Recalled:
		log.Debug("plugin was checked before", "digest", short(c.Digest))
	case c.Old == "":
		log.Info("plugin loaded", "digest", short(c.Digest))
	case c.Old == c.Digest:
		log.Info("plugin settings changed", "digest", short(c.Digest))
	default:
		log.Info("plugin replaced", "digest", short(c.Digest), "old", short(c.Old))
	}
	if d.o.OnChange != nil {
		d.o.OnChange(c)
	}
}

// short cuts a digest for log lines; what is left still identifies the version.
func short(digest string) string {
	return digest[:min(12, len(digest))]
}
