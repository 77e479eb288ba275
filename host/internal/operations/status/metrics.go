package status

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// planOf returns the plan of a job's handler, or "".
func (h *Host) planOf(job string) string {
	p, _ := h.shipping.Plugins.Acquire(job)
	if p == nil {
		return ""
	}
	defer p.Release()
	return p.Handler().Plan
}

// countVersion counts a version that has taken over or was refused. If not all handlers can have series of their own, a version
// gives its job none: they are left for the jobs that run.
func (h *Host) countVersion(job string, ok bool) {
	if ok {
		h.Metrics.Replaced(job)
	}
	// Customers can have any number of first versions refused, whose plan is not known.
	mayBeCustomers := !h.Worker.HasHandler(job) && len(h.Config().Plans) > 0
	if h.planOf(job) == "" && !h.Metrics.Names(job) && (mayBeCustomers || h.shipping.Plugins.Len() > metrics.MaxJobs) {
		job = metrics.Other
	}
	if ok {
		h.expectRuns(job)
	}
	h.Metrics.Reloaded(job, ok)
}

// expectRuns creates the counters of a job on all queues that can have it.
func (h *Host) expectRuns(job string) {
	var queues []string
	for name, q := range h.Config().Queues {
		if q.Handler == "" || q.Handler == job {
			queues = append(queues, name)
		}
	}
	h.Metrics.Expect(job, queues)
}

func (h *Host) databaseStates() []metrics.DatabaseState {
	states := make([]metrics.DatabaseState, len(h.Resources))
	for i, db := range h.Resources {
		s := db.State()
		states[i] = metrics.DatabaseState{Database: db.Name, Size: s.Size, InUse: s.InUse, Idle: s.Idle, Waiting: s.Waiting,
			Healthy: len(s.Problems) == 0}
	}
	return states
}

// scraped implements metrics.Source.
type scraped struct{ *Host }

// QueueStates implements metrics.Source.
func (s scraped) QueueStates(ctx context.Context) []metrics.QueueState {
	all, away := s.brokerStates(ctx)
	states := make([]metrics.QueueState, len(all))
	for i, q := range all {
		states[i] = metrics.QueueState{Queue: q.Queue, Depth: q.Depth, InFlight: q.InFlight, Delayed: q.Delayed,
			Dead: q.Dead, Oldest: q.Oldest, Stuck: s.isStuck(q.Queue, away)}
		if q.Error != "" {
			states[i] = metrics.QueueState{Queue: q.Queue, Err: errors.New(q.Error)}
		}
	}
	return states
}

// HandlerStates implements metrics.Source.
func (s scraped) HandlerStates() []metrics.HandlerState {
	all := s.shipping.Plugins.Status()
	states := make([]metrics.HandlerState, len(all))
	for i, p := range all {
		states[i] = metrics.HandlerState{Job: p.Job, State: strings.ToLower(p.State.String()), Dialect: string(p.Dialect),
			Instances: string(p.Instances), Digest: p.Digest, Plan: p.Plan, Idle: p.Idle}
	}
	return states
}

// LedgerDropped implements metrics.Source.
func (s scraped) LedgerDropped() int64 {
	successes, others := s.Ledger.Dropped()
	return int64(successes + others)
}

// Collectors returns the metrics of the features, the stores, the problems and different versions.
func (s scraped) Collectors() []prometheus.Collector {
	return append(s.Features().Metrics(), s.Stores.Collector(), problemCounts{s.Host}, peers.SplitsMetric(s.Peers, s.Report))
}

// problemCounts is a prometheus.Collector for the problems.
type problemCounts struct{ host *Host }

func problemsDesc() *prometheus.Desc {
	return prometheus.NewDesc("guesthand_problems", "Problems of this host and of its queues, by their kind in status; absent while there is none.",
		[]string{"kind"}, nil)
}

func severitiesDesc() *prometheus.Desc {
	return prometheus.NewDesc("guesthand_status_problems", "Problems of all hosts as status lists them, by their kind and severity.",
		[]string{"kind", "severity"}, nil)
}

func (problemCounts) Describe(ch chan<- *prometheus.Desc) {
	ch <- problemsDesc()
	ch <- severitiesDesc()
}

// scrapeSurveyEvery bounds what scrapes cost, because each host is scraped, and a survey asks all the others. It is longer than
// lazy.OutdatedAfter, so the scrape waits for its survey.
const scrapeSurveyEvery = 20 * time.Second

func (c problemCounts) Collect(ch chan<- prometheus.Metric) {
	h := c.host
	var asking sync.WaitGroup
	if now := time.Now().UnixNano(); time.Duration(now-h.scrapeSurveyed.Load()) >= scrapeSurveyEvery {
		h.scrapeSurveyed.Store(now)
		asking.Go(h.surveys.Want)
	}
	queues, away := h.brokerStates(context.Background())
	asking.Wait()
	others := h.Survey()
	collectSeverities(ch, append(problems.Fold(problems.WithSummary(h.problems(queues, away, others))), problems.ByUrgency(h.allNotes(others))...))
	counts := map[problems.ProblemKind]int{}
	for _, p := range append(queueProblems(queues, away, h.Brokers.Faults()), h.ownProblems(away)...) {
		counts[p.Kind]++
	}
	for kind, n := range counts {
		ch <- prometheus.MustNewConstMetric(problemsDesc(), prometheus.GaugeValue, float64(n), string(kind))
	}
}

// collectSeverities also has a 0 for each kind, by which a rule can tell this host from an older one.
func collectSeverities(ch chan<- prometheus.Metric, all []problems.Problem) {
	counts := map[[2]string]int{}
	for _, k := range problems.Kinds {
		counts[[2]string{string(k.Name), string(k.Severity)}] = 0
	}
	for _, p := range all {
		counts[[2]string{string(p.Kind), string(p.Severity)}]++
	}
	desc := severitiesDesc()
	for labels, n := range counts {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(n), labels[:]...)
	}
}
