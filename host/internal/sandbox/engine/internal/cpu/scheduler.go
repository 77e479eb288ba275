// Package cpu divides the processors among the jobs that compute for long.
package cpu

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxCredit is how much unused processor time a job can save up, and later use before other jobs get theirs.
	maxCredit = 10 * time.Millisecond
	// loopAfter is how long a job's runs must have computed, without one of them returning, for the job to count as looping.
	loopAfter = 200 * time.Millisecond
	// othersFor is for how long after the beginning of another job's run one processor stays free of looping jobs.
	othersFor = 300 * time.Millisecond
	// maxHold is how long a run keeps a processor that others wait for. A run takes so long only if it is blocked.
	maxHold = 10 * time.Millisecond
)

// Scheduler divides the processors among the runs that need more than one time slice. Go would divide them by goroutine, so
// a job with many runs would get most of them, and all other work of the host would wait behind each of those runs.
//
// At most one such run computes on each processor. The others wait, and the job that has computed least goes next. Looping
// jobs also leave one processor free while other jobs have runs.
//
// The zero value is ready for use. Its methods may be called concurrently.
type Scheduler struct {
	looping atomic.Int32 // how many jobs are looping
	network networkYield

	mu         sync.Mutex
	processors int
	jobs       map[string]*job // the jobs that have a Turn
	holders    []*Turn         // the runs that have a processor
	waiting    int
	level      time.Duration // the highest job.used with which a run has got a processor
	othersAt   time.Time     // when a job that is not looping last began a run
	revoker    *time.Timer   // calls revoke; nil if no call is due
}

type job struct {
	name        string
	turns       int
	line        []*Turn
	used        time.Duration // compared with other jobs; it begins near the Scheduler's level
	sinceReturn time.Duration // processor time since a run with a Turn has returned
}

func (j *job) loops() bool { return j.sinceReturn >= loopAfter }

// Turn is one run's place in a Scheduler. The zero value has none yet.
type Turn struct {
	job     *job
	granted chan struct{} // gets a value when the run leaves the line with a processor
	since   time.Time     // when it got the processor
}

// Joined reports whether the run has called Await, and not Leave.
func (t *Turn) Joined() bool { return t.job != nil }

// Request describes a run that wants a processor.
type Request struct {
	Job string
	// Computed is the processor time of the time slice that has just ended. It is 0 if the run continues a slice after a
	// wait. Such a run goes before the other runs of its job, because it may hold locks at a server.
	Computed time.Duration
	// Done returns a channel that is closed when the run must end. It is called only if the run has to wait.
	Done func() <-chan struct{}
}

// NoteRun tells the scheduler that a run of a job begins.
func (s *Scheduler) NoteRun(name string, now time.Time) {
	if s.looping.Load() == 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if j := s.jobs[name]; j == nil || !j.loops() {
		s.othersAt = now
	}
}

// Await gives up the run's processor, and returns when the run has one again, or must end.
func (s *Scheduler) Await(t *Turn, r Request) {
	allTaken := s.lineUp(t, r)
	if len(t.granted) == 0 {
		select {
		case <-t.granted:
		case <-r.Done():
			s.Release(t)
			return
		}
	} else {
		<-t.granted
	}
	switch {
	case r.Computed == 0:
	case allTaken:
		s.network.yield()
	default:
		runtime.Gosched()
	}
}

// lineUp puts a run into its job's line. It reports whether runs have all processors afterwards.
func (s *Scheduler) lineUp(t *Turn, r Request) (allTaken bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.job == nil {
		s.join(t, r.Job)
	}
	s.withdraw(t)
	j := t.job
	j.used = max(j.used, s.level-maxCredit) + r.Computed
	s.setSinceReturn(j, j.sinceReturn+r.Computed)
	if r.Computed == 0 {
		j.line = slices.Insert(j.line, 0, t)
	} else {
		j.line = append(j.line, t)
	}
	s.waiting++
	s.dispatch()
	return len(s.holders) >= s.processors
}

func (s *Scheduler) join(t *Turn, name string) {
	j := s.jobs[name]
	if j == nil {
		if s.jobs == nil {
			s.jobs = map[string]*job{}
		}
		j = &job{name: name}
		s.jobs[name] = j
		s.processors = runtime.GOMAXPROCS(0) // it follows the limit of a container
	}
	j.turns++
	t.job = j
	t.granted = make(chan struct{}, 1)
}

// Release gives up the processor of a run that is going to wait for something else.
func (s *Scheduler) Release(t *Turn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at := slices.Index(t.job.line, t); at >= 0 {
		t.job.line = slices.Delete(t.job.line, at, at+1)
		s.waiting--
	}
	s.withdraw(t)
	s.dispatch()
}

// Leave ends a run's Turn. returned is true if the guest has ended by itself.
func (s *Scheduler) Leave(t *Turn, returned bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.withdraw(t)
	j := t.job
	j.turns--
	if returned || j.turns == 0 {
		s.setSinceReturn(j, 0)
	}
	if j.turns == 0 {
		delete(s.jobs, j.name)
	}
	*t = Turn{}
	s.dispatch()
}

// Close releases the scheduler's files. No run may be left.
func (s *Scheduler) Close() error { return s.network.close() }

// withdraw takes a run's processor away, if it has one.
func (s *Scheduler) withdraw(t *Turn) {
	if at := slices.Index(s.holders, t); at >= 0 {
		s.holders = slices.Delete(s.holders, at, at+1)
	}
	if len(t.granted) > 0 {
		<-t.granted
	}
}

func (s *Scheduler) setSinceReturn(j *job, d time.Duration) {
	looped := j.loops()
	j.sinceReturn = d
	switch {
	case j.loops() && !looped:
		s.looping.Add(1)
	case looped && !j.loops():
		s.looping.Add(-1)
	}
}

// dispatch gives the free processors to waiting runs.
func (s *Scheduler) dispatch() {
	for s.waiting > 0 && len(s.holders) < s.processors {
		now := time.Now()
		j := s.next(now)
		if j == nil {
			break
		}
		t := j.line[0]
		j.line[0] = nil
		j.line = j.line[1:]
		s.waiting--
		s.level = max(s.level, j.used)
		s.holders = append(s.holders, t)
		t.since = now
		t.granted <- struct{}{}
	}
	if s.waiting > 0 && s.revoker == nil {
		s.revoker = time.AfterFunc(maxHold, s.revoke)
	}
}

// next returns the waiting job that has computed least, among the jobs that may have another processor. It may return nil.
func (s *Scheduler) next(now time.Time) (minimum *job) {
	keepFree := now.Sub(s.othersAt) < othersFor && s.heldByLoops() >= max(1, s.processors-1)
	for _, j := range s.jobs {
		eligible := len(j.line) > 0 && !(keepFree && j.loops())
		if eligible && (minimum == nil || j.used < minimum.used) {
			minimum = j
		}
	}
	return minimum
}

func (s *Scheduler) heldByLoops() (n int) {
	for _, t := range s.holders {
		if t.job.loops() {
			n++
		}
	}
	return n
}

// revoke passes on the processors of blocked runs. Such a run may even be waiting for a run in the line.
func (s *Scheduler) revoke() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.revoker = nil
	s.holders = slices.DeleteFunc(s.holders, func(t *Turn) bool { return time.Since(t.since) >= maxHold })
	s.dispatch()
}
