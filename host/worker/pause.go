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
	"github.com/guesthand/guesthand/host/internal/admit"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/base/synced"
)

// Pause is a queue, or one job of it, from which hosts take no messages.
type Pause struct {
	Queue string    `json:"queue"`
	Job   string    `json:"job,omitempty"` // "" for all
	Since time.Time `json:"since"`
	Until time.Time `json:"until,omitzero"` // zero: until it is resumed
	// ByHandler: a run asked for it, on all queues of its job. Such a pause does not survive a restart.
	ByHandler bool `json:"by_handler,omitempty"`
	// Here: only this host is paused. It is never set if no other host can use the broker.
	Here bool `json:"here,omitempty"`
}

func (p Pause) over(now time.Time) bool { return !p.Until.IsZero() && !now.Before(p.Until) }

// Pauses are the queues and jobs that an operator paused. Those of this host are kept in a file, so that they survive a
// restart. Those of all hosts are kept at the brokers.
type Pauses struct {
	file string
	mu   sync.Mutex // held while the file is written; readers do not wait for a disk
	all  atomic.Pointer[[]Pause]

	sharing  sync.Mutex
	byBroker map[string][]Pause
	shared   atomic.Pointer[[]Pause]
}

// pausesFormat is the format of the file. Format 1 is a JSON array of Pause.
const pausesFormat = 1

// OpenPauses reads the file, which may be missing.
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

// Set pauses this host. It replaces an earlier pause of the same queue and job.
func (p *Pauses) Set(one Pause) error {
	return p.change(func(all []Pause) ([]Pause, error) { return WithPause(all, one) })
}

// Resume ends the pauses of this host that began before a time: of one job of a queue, or of all for "".
func (p *Pauses) Resume(queue, job string, before time.Time) error {
	ends := func(o Pause) bool { return o.of(queue, job) && o.Since.Before(before) }
	if !slices.ContainsFunc(*p.all.Load(), ends) {
		return nil
	}
	return p.change(func(all []Pause) ([]Pause, error) { return slices.DeleteFunc(all, ends), nil })
}

// of reports whether the pause belongs to a job of a queue, or to any job for "".
func (p Pause) of(queue, job string) bool { return p.Queue == queue && (job == "" || p.Job == job) }

// WithPause adds a pause to a list. It replaces an earlier one of the same queue and job, and drops pauses that are over.
func WithPause(all []Pause, one Pause) ([]Pause, error) {
	all = slices.DeleteFunc(all, func(o Pause) bool {
		return o.Queue == one.Queue && o.Job == one.Job || o.over(time.Now())
	})
	if len(all) >= maxPauses {
		return nil, fmt.Errorf("%w: more than %d pauses", drivers.ErrInvalid, maxPauses)
	}
	return append(all, one), nil
}

// WithoutPauses removes the pauses of one job of a queue from a list, or of all its jobs for "".
func WithoutPauses(all []Pause, queue, job string) []Pause {
	return slices.DeleteFunc(all, func(o Pause) bool { return o.of(queue, job) })
}

// Of lists the pauses of a queue: first those of this host, then those of all hosts.
func (p *Pauses) Of(queue string) (some []Pause) {
	for _, o := range slices.Concat(*p.all.Load(), *p.shared.Load()) {
		if o.Queue == queue && !o.over(time.Now()) {
			some = append(some, o)
		}
	}
	return some
}

// maxPauses bounds the list, because clients may pause jobs that do not exist.
const maxPauses = 1000

// change writes the new list to the file before it takes effect.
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

// left returns how long messages of this job on this queue must wait; "" asks for the whole queue.
func (p *Pauses) left(queue, job string, now time.Time) (d time.Duration) {
	for _, all := range [...]*[]Pause{p.all.Load(), p.shared.Load()} {
		for _, o := range *all {
			if o.Queue != queue || o.Job != "" && o.Job != job || o.over(now) {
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

// HandlerPauses lists the pauses that handlers asked for, of one job, or of all jobs for "". They are given as pauses
// of this queue.
func (w *Worker) HandlerPauses(queue, job string) (some []Pause) {
	all := w.rooms.Pauses()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if job == "" || job == name {
			some = append(some, Pause{Queue: queue, Job: name, Until: all[name], ByHandler: true})
		}
	}
	return some
}

// ResumeHandler ends the pause that a handler asked for, or that of all handlers for "".
func (w *Worker) ResumeHandler(job string) { w.rooms.Resume(job) }
