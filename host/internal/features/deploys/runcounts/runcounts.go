// Package runcounts counts the runs and failures of each module, and notes how long durable messages may need it.
package runcounts

import (
	"maps"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// Usage is what one module has done.
type Usage struct {
	Runs     int64 `json:"runs"`
	Failures int64 `json:"failures"`
	// Wakes is the latest time at which a durable message that has run on the module is due again, or has become a dead letter.
	Wakes time.Time `json:"wakes,omitzero"`
	// Lengths counts the runs that the handler has ended itself: those of up to 1 second, of up to 2, of up to 4, and so on.
	Lengths [16]int64 `json:"lengths,omitzero"`
}

// Slow returns a time that 99 % of the runs have not exceeded, or 0 if there were none.
func (u Usage) Slow() time.Duration {
	var all, longer int64
	for _, n := range u.Lengths {
		all += n
	}
	for i, n := range slices.Backward(u.Lengths[:]) {
		if longer += n; longer > all/100 {
			return time.Second << i
		}
	}
	return 0
}

// Modules has the usage of a job's modules, by digest.
type Modules map[string]Usage

// Add adds the usage of one module.
func (m Modules) Add(digest string, u Usage) {
	sum := m[digest]
	sum.Runs += u.Runs
	sum.Failures += u.Failures
	for i, n := range u.Lengths {
		sum.Lengths[i] += n
	}
	sum.Wakes = clock.Later(sum.Wakes, u.Wakes)
	m[digest] = sum
}

// AddAll adds the usage of several modules.
func (m Modules) AddAll(other Modules) {
	for digest, u := range other {
		m.Add(digest, u)
	}
}

// Meter collects the usage on this host until it is stored. Its methods may be called concurrently.
type Meter struct {
	jobs sync.Map // has a *pending for each job that has run
	// unstored is false if no job has usage, so that an idle host need not go through all jobs. It is set after each addition.
	unstored atomic.Bool
	listing  sync.Mutex // held by Jobs, which clears unstored for a moment
}

type pending struct {
	mu      sync.Mutex
	modules Modules
	// latest is what modules lacks of the module with this digest. Nearly every run has the module of the run before it.
	digest string
	latest Usage
}

// fold moves latest into modules.
func (p *pending) fold() {
	if p.latest.Runs > 0 {
		p.modules.Add(p.digest, p.latest)
		p.latest = Usage{}
	}
}

// Stage returns the stage that feeds a meter.
func Stage(m *Meter) stage.Stage {
	return stage.Stage{Place: stage.First, Discard: m.count, Settled: m.count}
}

func (m *Meter) count(a *stage.Attempt) {
	if a.Result.Started.IsZero() {
		return
	}
	decision := a.Decision()
	p := m.of(a.Job)
	p.mu.Lock()
	defer p.mu.Unlock()
	if a.Digest != p.digest {
		p.fold()
		p.digest = a.Digest
	}
	u := &p.latest
	u.Runs++
	if decision.Failure {
		u.Failures++
	}
	if a.Result.End.Cause == abi.Returned {
		u.Lengths[min(bits.Len64(uint64(a.Result.Duration/time.Second)), len(u.Lengths)-1)]++
	}
	if a.Input.Journal != nil && decision.Verdict != drivers.Ack {
		u.Wakes = clock.Later(u.Wakes, time.Now().Add(decision.Delay).UTC())
	}
	if !m.unstored.Load() { // a store for each run would make the slots contend
		m.unstored.Store(true)
	}
}

func (m *Meter) of(job string) *pending {
	p, ok := m.jobs.Load(job)
	if !ok {
		p, _ = m.jobs.LoadOrStore(job, &pending{modules: Modules{}})
	}
	return p.(*pending)
}

// Jobs returns the jobs that have usage which is not stored yet.
func (m *Meter) Jobs() (jobs []string) {
	m.listing.Lock()
	defer m.listing.Unlock()
	if !m.unstored.Swap(false) {
		return nil
	}
	m.jobs.Range(func(job, _ any) bool {
		if len(m.Peek(job.(string))) > 0 {
			jobs = append(jobs, job.(string))
			m.unstored.Store(true)
		}
		return true
	})
	return jobs
}

// Peek returns a copy of a job's usage that is not stored yet.
func (m *Meter) Peek(job string) Modules {
	p := m.of(job)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.fold()
	return maps.Clone(p.modules)
}

// Take is Peek, and begins to count from zero.
func (m *Meter) Take(job string) Modules {
	p := m.of(job)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.fold()
	taken := p.modules
	p.modules = Modules{}
	return taken
}

// GiveBack undoes Take, if the usage could not be stored.
func (m *Meter) GiveBack(job string, taken Modules) {
	p := m.of(job)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.modules.AddAll(taken)
	m.unstored.Store(true)
}
