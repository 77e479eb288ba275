package metrics

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// QueueState is the state of a queue, as its broker reports it.
type QueueState struct {
	Queue                          string
	Depth, InFlight, Delayed, Dead int
	// Oldest is when the oldest unfinished message was enqueued; zero if there is none or it is
	// unknown.
	Oldest time.Time
	// Stuck is true if the broker answers, but messages of the queue do not get on.
	Stuck bool
	// Err is the broker's error. If it is set, only Queue is valid.
	Err error
}

// HandlerState is the state of one handler in the plug-in directory.
type HandlerState struct {
	Job, State, Dialect, Instances, Digest string
	Plan                                   string
	Idle                                   bool // it is ready, but not in memory
}

// Source provides the current state. Each scrape calls it.
type Source interface {
	QueueStates(ctx context.Context) []QueueState
	HandlerStates() []HandlerState
	// LedgerDropped returns how many rows the ledger has dropped.
	LedgerDropped() int64
}

// scrapeBudget is the longest time that a scrape waits for brokers.
const scrapeBudget = 3 * time.Second

// Watch adds the source's state to the metrics, and its own collectors if it has some.
func (m *Metrics) Watch(s Source) {
	if own, ok := s.(interface{ Collectors() []prometheus.Collector }); ok {
		m.registry.MustRegister(own.Collectors()...)
	}
	labels := []string{"queue"}
	d := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(prometheus.BuildFQName(namespace, "", name), help, labels, nil)
	}
	m.registry.MustRegister(&state{source: s, labels: m.labels,
		depth:   d("queue_depth", "Unfinished messages at the broker, in flight and delayed included.", labels...),
		leased:  d("queue_leased", "Messages the broker has handed out, to any host.", labels...),
		delayed: d("queue_delayed", "Delayed messages that are not due yet.", labels...),
		dead:    d("queue_dead_letters", "Dead letters kept.", labels...),
		oldest:  d("queue_oldest_seconds", "Age of the oldest unfinished message; absent if the broker does not report it.", labels...),
		up:      d("queue_up", "1 if the broker answered for the queue, else 0.", labels...),
		stuck:   d("queue_stuck", "1 if the broker answers, but this host cannot get messages of the queue on, else 0.", labels...),
		info:    d("handler_info", "A handler in the plug-in directory; always 1.", "job", "handler", "state", "dialect", "instances", "digest"),
		count:   d("handlers", "Handlers by plan and state: loaded, idle, loading or broken.", "plan", "state"),
		dropped: d("ledger_dropped_total", "Runs missing from the ledger because it could not keep up."),
	})
}

// state is a prometheus.Collector that asks the source.
type state struct {
	source                                         Source
	depth, leased, delayed, dead, oldest, up, info *prometheus.Desc
	labels                                         *labels
	stuck, count, dropped                          *prometheus.Desc
}

func (s *state) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{s.depth, s.leased, s.delayed, s.dead, s.oldest, s.up, s.stuck, s.info, s.count, s.dropped} {
		ch <- d
	}
}

func (s *state) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	ctx, cancel := context.WithTimeout(context.Background(), scrapeBudget)
	defer cancel()
	for _, q := range s.source.QueueStates(ctx) {
		if q.Err != nil {
			gauge(s.up, 0, q.Queue)
			continue
		}
		gauge(s.up, 1, q.Queue)
		stuck := 0.0
		if q.Stuck {
			stuck = 1
		}
		gauge(s.stuck, stuck, q.Queue)
		gauge(s.depth, float64(q.Depth), q.Queue)
		gauge(s.leased, float64(q.InFlight), q.Queue)
		gauge(s.delayed, float64(q.Delayed), q.Queue)
		gauge(s.dead, float64(q.Dead), q.Queue)
		switch {
		case !q.Oldest.IsZero():
			gauge(s.oldest, max(0, time.Since(q.Oldest).Seconds()), q.Queue)
		case q.Depth == 0:
			gauge(s.oldest, 0, q.Queue)
		}
	}
	infos, counts := s.sumHandlers()
	for h := range infos {
		gauge(s.info, 1, h.Job, h.Job, h.State, h.Dialect, h.Instances, h.Digest)
	}
	for h, n := range counts {
		gauge(s.count, float64(n), h.Plan, h.State)
	}
	ch <- prometheus.MustNewConstMetric(s.dropped, prometheus.CounterValue, float64(s.source.LedgerDropped()))
}

// sumHandlers returns the labels of guesthand_handler_info, and the values of guesthand_handlers.
func (s *state) sumHandlers() (infos map[HandlerState]bool, counts map[HandlerState]int) {
	infos = map[HandlerState]bool{}
	counts = map[HandlerState]int{}
	all := s.source.HandlerStates()
	for _, h := range all {
		state := h.State
		if state == "ready" && h.Idle {
			state = "idle"
		} else if state == "ready" {
			state = "loaded"
		}
		counts[HandlerState{Plan: h.Plan, State: state}]++
		switch {
		case h.Plan != "":
			h = HandlerState{Job: planLabel(h.Plan), State: h.State}
		case len(all) > MaxJobs && !s.labels.names(h.Job):
			h = HandlerState{Job: Other, State: h.State}
		}
		infos[h] = true
	}
	return infos, counts
}
