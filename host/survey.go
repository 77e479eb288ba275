package host

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/host/worker"
)

// An overview must not wait for a silent host or for 100,000 dead letters. So the host reads these in the background,
// and only while someone asks for overviews.

// refresher repeats a slow reading on demand.
type refresher struct {
	wake chan chan struct{}        // the channel is closed after the reading
	last atomic.Pointer[time.Time] // when a reading was last wanted
}

const (
	// If no reading was wanted for outdatedAfter, the next overview waits up to firstWait for a new one.
	outdatedAfter = 15 * time.Second
	firstWait     = 2 * time.Second
	// surveyEvery is the time between two surveys.
	surveyEvery = 3 * time.Second
	// pingBudget is how long brokers may take to answer while another host waits for a report.
	pingBudget = 2 * time.Second
)

func newRefresher() *refresher { return &refresher{wake: make(chan chan struct{}, 1)} }

// run calls read when it is wanted, with a rest after each call, until ctx ends.
func (r *refresher) run(ctx context.Context, rest time.Duration, read func(context.Context)) {
	for {
		select {
		case done := <-r.wake:
			read(ctx)
			close(done)
		case <-ctx.Done():
			return
		}
		select {
		case <-time.After(rest):
		case <-ctx.Done():
			return
		}
	}
}

// want asks for a new reading. It waits for it only if the last one is outdated.
func (r *refresher) want() {
	last, done := r.last.Swap(new(time.Now())), make(chan struct{})
	select {
	case r.wake <- done:
	default:
		return
	}
	if last == nil || time.Since(*last) > outdatedAfter {
		select {
		case <-done:
		case <-time.After(firstWait):
		}
	}
}

// survey is what all hosts reported at one time.
type survey struct {
	Gathered[hostReport]
	rates map[string]float64 // runs a second since the survey before, by queue
}

// survey asks the other hosts for their full reports.
func (o *Operations) survey(ctx context.Context, own ...hostReport) *survey {
	all, err := o.reports(ctx, question{Report: true, Problems: true}, own...)
	if err != nil {
		all.Silent = append(all.Silent, err.Error())
	}
	return &survey{Gathered: all, rates: map[string]float64{}}
}

// fullReport is a report with what the overviews of other hosts need.
func (h *Host) fullReport(ctx context.Context) hostReport {
	ctx, cancel := context.WithTimeout(ctx, pingBudget)
	defer cancel()
	problems := h.ownProblems(h.brokers.Ping(ctx))
	r := h.report()
	r.Problems, r.Batches, r.Failures = problems, h.batches.list(), map[string]worker.Failure{}
	for job := range r.Handlers {
		if f, ok := h.worker.LastFailure(job); ok {
			r.Failures[job] = f
		}
	}
	return r
}

// refreshSurvey replaces the survey that overviews use.
func (h *Host) refreshSurvey(ctx context.Context) {
	s := h.survey(ctx, h.report())
	for _, old := range h.surveyed.Load().Items {
		for _, r := range s.Items {
			passed := r.Now.Sub(old.Now)
			if !r.is(old.Worker, old.Started) || passed <= 0 || passed > outdatedAfter {
				continue
			}
			for _, q := range r.Queues {
				s.rates[q.Queue] += float64(q.ended()-old.queue(q.Queue).ended()) / passed.Seconds()
			}
		}
	}
	h.surveyed.Store(s)
}

// is reports whether the status is that of a certain process. In a container, a host keeps its name after a restart.
func (s *HostStatus) is(worker string, started time.Time) bool {
	return s.Worker == worker && s.Started.Equal(started)
}

// queue returns what the host has run of a queue, which may be nothing.
func (s *HostStatus) queue(name string) HostQueue {
	for _, q := range s.Queues {
		if q.Queue == name {
			return q
		}
	}
	return HostQueue{}
}

// ended returns how many attempts have ended.
func (q HostQueue) ended() (n int64) {
	for _, j := range q.Jobs {
		for _, count := range j.Outcomes {
			n += count
		}
	}
	return n
}

// here converts a time of the reporting host to the clock of this one.
func (r *hostReport) here(t time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	return t.Add(max(r.behind, 0) - max(r.ahead, 0)).UTC()
}
