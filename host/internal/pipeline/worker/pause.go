package worker

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/base/synced"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
)

// Pause is a queue, or one job of it, from which hosts take no messages.
type Pause struct {
	Queue string    `json:"queue"`
	Job   string    `json:"job,omitempty"` // "" pauses all jobs of the queue
	Since time.Time `json:"since"`
	Until time.Time `json:"until,omitzero"` // zero if the pause lasts until an operator resumes
	// ByHandler is true if a run has asked for the pause. Such a pause holds on all queues of the job, and does not survive a restart.
	ByHandler bool `json:"by_handler,omitempty"`
	// Here is true if only this host is paused. It is never set if no other host can use the broker.
	Here bool `json:"here,omitempty"`
	// ByCustomer is true if a customer's own token pauses or resumes. Such a token replaces and ends only such pauses.
	ByCustomer bool `json:"by_customer,omitempty"`
}

func (p Pause) over(now time.Time) bool { return !p.Until.IsZero() && !now.Before(p.Until) }

// Pauses are the queues and jobs that an operator has paused. The pauses of this host are stored in a file, so that they
// survive a restart. The pauses that hold for all hosts are stored at the brokers.
type Pauses struct {
	file string
	mu   sync.Mutex // is held while the file is written; readers use all, so they never wait for the disk
	all  atomic.Pointer[[]Pause]

	sharing  sync.Mutex
	byBroker map[string][]Pause
	shared   atomic.Pointer[[]Pause]
}

// pausesFormat is the format of the file. Format 1 is a JSON array of Pause.
const pausesFormat = 1

// OpenPauses reads this host's pauses from a file. A missing file means that nothing is paused.
func OpenPauses(file string) (*Pauses, error) {
	p := &Pauses{file: file, byBroker: map[string][]Pause{}}
	p.all.Store(new([]Pause))
	p.shared.Store(new([]Pause))
	b, err := os.ReadFile(file)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return p, nil
	case err != nil:
		return nil, fmt.Errorf("read pauses: %w", err)
	}
	if err := stored.Check(file, b, pausesFormat); err != nil {
		return nil, err
	}
	if err := json.Unmarshal(b, p.all.Load()); err != nil {
		return nil, fmt.Errorf("%s does not say which queues are paused: %w; fix it, or remove it to resume all", file, err)
	}
	return p, nil
}

// Share sets the pauses that hold for all hosts at a broker.
func (p *Pauses) Share(broker string, all []Pause) {
	p.sharing.Lock()
	defer p.sharing.Unlock()
	p.byBroker[broker] = all
	shared := slices.Concat(slices.Collect(maps.Values(p.byBroker))...)
	p.shared.Store(&shared)
}

// Set adds a pause for this host. It replaces an earlier pause of the same queue and job.
func (p *Pauses) Set(one Pause) error {
	return p.change(func(all []Pause) ([]Pause, error) { return WithPause(all, one) })
}

// Resume ends the pauses of this host that began before a time. If job is "", it ends the pauses of all jobs of the queue.
func (p *Pauses) Resume(queue, job string, before time.Time) error {
	return p.ResumeAs(Pause{Queue: queue, Job: job}, before)
}

// ResumeAs is Resume for a resume that may be a customer's.
func (p *Pauses) ResumeAs(resume Pause, before time.Time) error {
	ends := func(o Pause) bool {
		return resume.ends(o) && (o.Since.Before(before) || o.Since.After(time.Now())) // or the clock was set back since
	}
	if !slices.ContainsFunc(*p.all.Load(), ends) {
		return nil
	}
	return p.change(func(all []Pause) ([]Pause, error) { return slices.DeleteFunc(all, ends), nil })
}

// ends reports whether a resume ends a pause. Without a job, it ends all pauses of its queue.
func (p Pause) ends(other Pause) bool {
	return p.Queue == other.Queue && (p.Job == "" || p.Job == other.Job) && (!p.ByCustomer || other.ByCustomer)
}

// WithPause adds a pause to a list. It replaces an earlier pause of the same queue and job, and drops pauses that are over.
func WithPause(all []Pause, one Pause) ([]Pause, error) {
	all = slices.DeleteFunc(all, func(o Pause) bool {
		return (one.ends(o) && o.Job == one.Job) || o.over(time.Now())
	})
	if len(all) >= maxPauses {
		return nil, ErrTooManyPauses
	}
	return append(all, one), nil
}

// WithoutPauses removes the pauses that a resume ends from a list.
func WithoutPauses(all []Pause, resume Pause) []Pause { return slices.DeleteFunc(all, resume.ends) }

// Of lists the pauses of a queue: first those of this host, then those of all hosts.
func (p *Pauses) Of(queue string) (some []Pause) {
	for _, o := range slices.Concat(*p.all.Load(), *p.shared.Load()) {
		if o.Queue == queue && !o.over(time.Now()) {
			some = append(some, o)
		}
	}
	return some
}

// Own lists the pauses in the file.
func (p *Pauses) Own() []Pause { return slices.Clone(*p.all.Load()) }

// Size returns the size of the longer list: this host's, or that of all hosts at a broker.
func (p *Pauses) Size(broker string) drivers.BucketSize {
	p.sharing.Lock()
	defer p.sharing.Unlock()
	return drivers.BucketSize{Keys: max(len(*p.all.Load()), len(p.byBroker[broker])), MaxKeys: maxPauses}
}

// ErrTooManyPauses means that a list of pauses is full.
var ErrTooManyPauses = fmt.Errorf("%w: more than %d pauses", drivers.ErrInvalid, maxPauses)

// maxPauses bounds the list, because clients may pause jobs that do not exist.
const maxPauses = 1000

// change writes the new list to the file before the change takes effect.
func (p *Pauses) change(f func([]Pause) ([]Pause, error)) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	all, err := f(slices.Clone(*p.all.Load()))
	if err != nil {
		return err
	}
	text, err := json.MarshalIndent(all, "", "  ")
	if err == nil {
		err = synced.WriteFile(p.file, append(text, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("keep pauses: %w", err)
	}
	p.all.Store(&all)
	return nil
}

// left returns how long messages of this job on this queue must wait, at most admit.PauseCheck. If job is "", only
// pauses of the whole queue count.
func (p *Pauses) left(queue, job string, now time.Time) (d time.Duration) {
	for _, all := range [...]*[]Pause{p.all.Load(), p.shared.Load()} {
		for _, o := range *all {
			if o.Queue != queue || (o.Job != "" && o.Job != job) || o.over(now) {
				continue
			}
			if o.Until.IsZero() {
				return admit.PauseCheck
			}
			d = max(d, o.Until.Sub(now))
		}
	}
	return min(d, admit.PauseCheck)
}

// HandlerPauses lists the pauses that handlers have asked for, as pauses of the given queue. If job is not "", it lists only
// the pause of that job.
func (w *Worker) HandlerPauses(queue, job string) (some []Pause) {
	all := w.rooms.Pauses()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if job == "" || job == name {
			some = append(some, Pause{Queue: queue, Job: name, Until: all[name], ByHandler: true})
		}
	}
	return some
}

// ResumeHandler ends the pause that a handler has asked for. If job is "", it ends the pauses of all handlers.
func (w *Worker) ResumeHandler(job string) { w.rooms.Resume(job) }
