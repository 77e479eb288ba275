package status

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/operations"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// Overview is what the page shows first. What it says about other hosts is a few seconds old.
type Overview struct {
	Version  string            `json:"version"`
	Worker   string            `json:"worker"`
	Started  time.Time         `json:"started"`
	Now      time.Time         `json:"now"`
	Unready  []string          `json:"unready"` // why it should get no work; empty if it is ready
	Queues   []QueueOverview   `json:"queues"`
	Handlers []HandlerOverview `json:"handlers"`
	Hosts    []HostOverview    `json:"hosts"`
	Serving  []ModuleOverview  `json:"serving"`
	// Problems are the most urgent ones, of ProblemCount in all. Those with an owner count as one, and follow the others.
	Problems     []problems.Problem `json:"problems"`
	ProblemCount int                `json:"problem_count"`
	Batches      []dead.Batch       `json:"batches"` // newest first
	// LedgerDropped is how many runs the ledger could not keep.
	LedgerDropped int64 `json:"ledger_dropped"`
}

// QueueOverview is a queue with what the hosts run of it.
type QueueOverview struct {
	operations.QueueStatus
	Running int              `json:"running"` // runs in progress on all hosts
	Ended   int64            `json:"ended"`   // attempts on all hosts since they started
	Rate    float64          `json:"rate"`    // attempts a second on all hosts, in the last seconds
	Jobs    []metrics.Totals `json:"jobs"`    // on this host since its start
}

// HostOverview is the short form of a HostStatus.
type HostOverview struct {
	Worker  string    `json:"worker"`
	Version string    `json:"version"`
	Address string    `json:"address"`
	Started time.Time `json:"started"`
	Running int       `json:"running"`
	Unready []string  `json:"unready"`
	Silent  bool      `json:"silent"`
	Differs []string  `json:"differs"`
}

// ModuleOverview says on how many hosts a version of a job serves.
type ModuleOverview struct {
	Job    string `json:"job"`
	Digest string `json:"digest"`
	Hosts  int    `json:"hosts"`
}

// HandlerOverview is a handler with its most recent failed run on any host. If only other hosts have the handler,
// its state is absent.
type HandlerOverview struct {
	plugindir.Status
	LastError   string    `json:"last_error"`
	LastErrorAt time.Time `json:"last_error_at,omitzero"`
	// CanaryPercent is the share of the job's messages that a running canary gets, or 0.
	CanaryPercent float64 `json:"canary_percent,omitempty"`
}

// stateCache keeps the brokers' answers for a moment, so that many open pages and scrapers cost brokers no more
// than one.
type stateCache struct {
	mu     chans.Mutex
	asked  time.Time
	queues []operations.QueueStatus
	away   map[string]error // brokers that did not answer
}

// expire makes the next caller ask the brokers.
func (s *stateCache) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked = time.Time{}
}

const (
	stateFresh  = 2 * time.Second
	stateBudget = 3 * time.Second
)

// brokerStates asks the brokers, or returns their answers of a moment ago. Pauses are always up to date.
func (h *Host) brokerStates(ctx context.Context) (queues []operations.QueueStatus, away map[string]error) {
	s := &h.states
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.asked) >= stateFresh {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stateBudget)
		defer cancel()
		var pinging sync.WaitGroup
		pinging.Go(func() { s.away = h.Brokers.Ping(ctx) })
		s.queues = h.CountAll(ctx)
		pinging.Wait()
		for i, q := range s.queues {
			if err := s.away[q.Broker]; err != nil && q.Error != "" {
				s.queues[i].Error = err.Error() // the cause of the other error
			}
		}
		s.asked = time.Now()
		h.counted(s.queues)
	}
	queues = slices.Clone(s.queues)
	if err := h.AddPauses(queues); err != nil {
		h.Logger().Error("cannot read the pauses", logkey.Error, err)
	}
	return queues, s.away
}

// An overview must not wait for a silent host or for 100,000 dead letters. So the host reads these in the background,
// and only while someone asks for overviews. surveyEvery is the time between two surveys.
const surveyEvery = 3 * time.Second

// refreshSurvey replaces the survey that overviews use.
func (h *Host) refreshSurvey(ctx context.Context) {
	s := h.takeSurvey(ctx)
	s.Follow(h.surveyed.Load())
	h.surveyed.Store(s)
}

// Overview returns how everything stands now.
func (h *Host) Overview(ctx context.Context) Overview {
	var reading sync.WaitGroup
	reading.Go(h.surveys.Want)
	reading.Go(h.indexing.Want)
	queues, away := h.brokerStates(ctx)
	reading.Wait()
	all := h.surveyed.Load()
	o := Overview{Version: h.Version, Worker: h.Name(), Started: h.Started.UTC(), Now: time.Now().UTC(),
		Unready: append([]string{}, h.Unready(away)...), Queues: []QueueOverview{}, Handlers: []HandlerOverview{},
		Hosts: []HostOverview{}, Batches: h.Batches.List(),
		Serving: []ModuleOverview{}, LedgerDropped: scraped{h}.LedgerDropped()}
	list := h.problems(queues, away, all)
	folded := problems.Fold(problems.WithSummary(list))
	o.ProblemCount = len(folded)
	owned := slices.DeleteFunc(slices.Clone(list), func(p problems.Problem) bool { return p.Owner == "" })
	o.Problems = mostUrgent(append(append([]problems.Problem{}, folded...), owned...)) // never null in JSON
	if err := addBeginnings(ctx, h.Ledger, o.Problems); err != nil {
		h.Logger().Debug("could not read when problems began", logkey.Error, err)
	}
	for _, s := range queues {
		m := h.Worker.QueueMetrics(s.Queue)
		own := peers.HostQueue{Jobs: m.Totals()}
		o.Queues = append(o.Queues, QueueOverview{QueueStatus: s, Running: m.Running(), Ended: peers.Ended(own),
			Rate: all.Rates[s.Queue], Jobs: own.Jobs})
	}
	for _, s := range h.shipping.Plugins.Status() {
		f, _ := h.Worker.LastFailure(s.Job)
		handler := HandlerOverview{Status: s, LastError: f.Text, LastErrorAt: f.At.UTC()}
		if c := h.shipping.Canary(s.Job); c != nil {
			handler.CanaryPercent = c.Percent
		}
		o.Handlers = append(o.Handlers, handler)
		if s.State == plugindir.Ready {
			o.serves(s.Job, s.Digest)
		}
	}
	for _, r := range all.Items {
		o.Hosts = append(o.Hosts, HostOverview{Worker: r.Worker, Version: r.Version, Address: r.Address,
			Started: r.Here(r.Started), Running: r.Running, Unready: append([]string{}, r.Unready...), Silent: r.Silent,
			Differs: r.Differs})
		if !r.Is(h.Name(), h.Started) {
			o.add(&r)
		}
	}
	o.Batches = dead.NewestFirst(o.Batches)[:min(len(o.Batches), dead.MaxBatches)]
	return o
}

// serves counts one more host that has a module.
func (o *Overview) serves(job, digest string) {
	one := ModuleOverview{Job: job, Digest: digest}
	i, found := slices.BinarySearchFunc(o.Serving, one, func(a, b ModuleOverview) int {
		return cmp.Or(cmp.Compare(a.Job, b.Job), cmp.Compare(a.Digest, b.Digest))
	})
	if !found {
		o.Serving = slices.Insert(o.Serving, i, one)
	}
	o.Serving[i].Hosts++
}

// add adds what another host reported.
func (o *Overview) add(r *peers.Report) {
	for i := range o.Queues {
		q := r.Queue(o.Queues[i].Queue)
		o.Queues[i].Running += q.Running
		o.Queues[i].Ended += peers.Ended(q)
	}
	for job, digest := range r.Handlers {
		o.serves(job, digest)
		i, found := slices.BinarySearchFunc(o.Handlers, job, func(h HandlerOverview, job string) int { return cmp.Compare(h.Job, job) })
		if !found {
			s := plugindir.Status{Job: job, State: plugindir.Absent, Digest: digest}
			o.Handlers = slices.Insert(o.Handlers, i, HandlerOverview{Status: s})
		}
		f := r.Failures[job]
		if r.Here(f.At).After(o.Handlers[i].LastErrorAt) {
			o.Handlers[i].LastError, o.Handlers[i].LastErrorAt = f.Text, r.Here(f.At)
		}
	}
	for _, b := range r.Batches {
		b.Begins = r.Here(b.Begins)
		o.Batches = append(o.Batches, b)
	}
}

// shownOthers is the most problems of a kind in an overview, apart from dead letters.
const shownOthers = 10

// mostUrgent keeps only the first problems of each kind, because pages get an overview each second.
func mostUrgent(all []problems.Problem) []problems.Problem {
	type group struct {
		kind  problems.ProblemKind
		owned bool // so that customers' problems do not push out the operator's
	}
	seen := map[group]int{}
	return slices.DeleteFunc(all, func(p problems.Problem) bool {
		g := group{p.Kind, p.Owner != ""}
		seen[g]++
		return seen[g] > dead.ShownCauses || p.Kind != problems.DeadLetter && seen[g] > shownOthers
	})
}
