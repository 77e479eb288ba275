package host

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/limit"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/metrics"
	"github.com/guesthand/guesthand/host/plugindir"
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
	// Problems are the most urgent ones, of ProblemCount in all.
	Problems     []Problem `json:"problems"`
	ProblemCount int       `json:"problem_count"`
	Batches      []Batch   `json:"batches"` // newest first
	// LedgerDropped is how many runs the ledger could not keep.
	LedgerDropped int64 `json:"ledger_dropped"`
}

// An overview has at most overviewCauses causes of dead letters, and overviewOthers problems of each other kind, because
// pages get one each second.
const (
	overviewCauses = 50
	overviewOthers = 10
)

func mostUrgent(all []Problem) []Problem {
	seen := map[ProblemKind]int{}
	return slices.DeleteFunc(all, func(p Problem) bool {
		seen[p.Kind]++
		return seen[p.Kind] > overviewCauses || p.Kind != DeadLetter && seen[p.Kind] > overviewOthers
	})
}

// QueueOverview is a queue with what the hosts run of it.
type QueueOverview struct {
	QueueStatus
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

// HandlerOverview is a handler with its most recent failed run on any host. If only other hosts have the handler,
// its state is absent.
type HandlerOverview struct {
	plugindir.Status
	LastError   string    `json:"last_error"`
	LastErrorAt time.Time `json:"last_error_at,omitzero"`
}

// Setup has the settings in force of queues and handlers.
type Setup struct {
	File     string         `json:"file"`
	Customer limit.Key      `json:"customer"` // where messages name their customer; "" if they do not
	Queues   []QueueSetup   `json:"queues"`
	Handlers []HandlerSetup `json:"handlers"`
}

// QueueSetup is a queue's settings, with what its broker can do.
type QueueSetup struct {
	Queue       string       `json:"queue"`
	Broker      string       `json:"broker"`
	Driver      string       `json:"driver"`
	Concurrency int          `json:"concurrency"`
	LeaseMS     int64        `json:"lease_ms"`
	RetentionMS int64        `json:"retention_ms"` // 0: for ever
	Handler     string       `json:"handler"`      // "" for the message's job
	Retry       string       `json:"retry"`
	Caps        drivers.Caps `json:"caps"`
	Findings    []string     `json:"findings"` // warnings about the broker's own settings
}

// HandlerSetup is a handler's settings in force.
type HandlerSetup struct {
	Job         string   `json:"job"`
	TimeoutMS   int64    `json:"timeout_ms"`
	Memory      uint64   `json:"memory_bytes"`
	Concurrency int      `json:"concurrency"` // 0: as many as the queue has
	Rate        string   `json:"rate"`
	Limits      []string `json:"limits,omitempty"` // that all hosts keep together, as in the configuration
	Instances   string   `json:"instances"`
	Retry       string   `json:"retry"`  // "" for the queue's
	Grants      []string `json:"grants"` // what the configuration allows it
}

// stateCache keeps the brokers' answers for a moment, so that many open pages and scrapers cost brokers no more
// than one.
type stateCache struct {
	mu     sync.Mutex
	asked  time.Time
	queues []QueueStatus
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
func (h *Host) brokerStates(ctx context.Context) (queues []QueueStatus, away map[string]error) {
	s := &h.states
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.asked) >= stateFresh {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stateBudget)
		defer cancel()
		var pinging sync.WaitGroup
		pinging.Go(func() { s.away = h.brokers.Ping(ctx) })
		s.queues = h.countAll(ctx)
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
	if err := h.addPauses(queues); err != nil {
		h.log.Error("cannot read the pauses", logkey.Error, err)
	}
	return queues, s.away
}

// Overview returns how everything stands now. Brokers are asked at most every two seconds, however many callers
// there are.
func (h *Host) Overview(ctx context.Context) Overview {
	var reading sync.WaitGroup
	reading.Go(h.surveys.want)
	reading.Go(h.indexing.want)
	queues, away := h.brokerStates(ctx)
	reading.Wait()
	all := h.surveyed.Load()
	o := Overview{Version: h.version, Worker: h.name, Started: h.started.UTC(), Now: time.Now().UTC(),
		Unready: append([]string{}, h.unready(away)...), Queues: []QueueOverview{}, Handlers: []HandlerOverview{},
		Hosts: []HostOverview{}, Batches: h.batches.list(), LedgerDropped: scraped{h}.LedgerDropped()}
	problems := h.problems(queues, away, all)
	o.Problems, o.ProblemCount = mostUrgent(problems), len(problems)
	if err := h.addBeginnings(ctx, o.Problems); err != nil {
		h.log.Debug("could not read when problems began", logkey.Error, err)
	}
	for _, s := range queues {
		m := h.worker.QueueMetrics(s.Queue)
		own := HostQueue{Jobs: m.Totals()}
		o.Queues = append(o.Queues, QueueOverview{QueueStatus: s, Running: m.Running(), Ended: own.ended(),
			Rate: all.rates[s.Queue], Jobs: own.Jobs})
	}
	for _, s := range h.plugins.Status() {
		f, _ := h.worker.LastFailure(s.Job)
		o.Handlers = append(o.Handlers, HandlerOverview{Status: s, LastError: f.Text, LastErrorAt: f.At.UTC()})
	}
	for _, r := range all.Items {
		o.Hosts = append(o.Hosts, HostOverview{Worker: r.Worker, Version: r.Version, Address: r.Address,
			Started: r.here(r.Started), Running: r.Running, Unready: append([]string{}, r.Unready...), Silent: r.Silent,
			Differs: r.Differs})
		if !r.is(h.name, h.started) {
			o.add(&r)
		}
	}
	o.Batches = newestFirst(o.Batches)[:min(len(o.Batches), maxBatches)]
	return o
}

// add adds what another host reported.
func (o *Overview) add(r *hostReport) {
	for i := range o.Queues {
		q := r.queue(o.Queues[i].Queue)
		o.Queues[i].Running += q.Running
		o.Queues[i].Ended += q.ended()
	}
	for job, digest := range r.Handlers {
		i, found := slices.BinarySearchFunc(o.Handlers, job, func(h HandlerOverview, job string) int { return cmp.Compare(h.Job, job) })
		if !found {
			s := plugindir.Status{Job: job, State: plugindir.Absent, Digest: digest}
			o.Handlers = slices.Insert(o.Handlers, i, HandlerOverview{Status: s})
		}
		f := r.Failures[job]
		if r.here(f.At).After(o.Handlers[i].LastErrorAt) {
			o.Handlers[i].LastError, o.Handlers[i].LastErrorAt = f.Text, r.here(f.At)
		}
	}
	for _, b := range r.Batches {
		b.Begins = r.here(b.Begins)
		o.Batches = append(o.Batches, b)
	}
}

// Setup returns the settings in force of queues and handlers.
func (h *Host) Setup() Setup {
	c := h.Config()
	s := Setup{File: c.File, Customer: c.Customer, Queues: []QueueSetup{}, Handlers: []HandlerSetup{}}
	handlers := h.plugins.Handlers()
	for _, name := range slices.Sorted(maps.Keys(c.Queues)) {
		q, info := c.Queues[name], h.worker.QueueInfo(name)
		v := QueueSetup{Queue: name, Broker: q.Broker, Driver: c.Brokers[q.Broker].Driver, Concurrency: q.Concurrency,
			LeaseMS: info.Lease.Milliseconds(), RetentionMS: info.Retention.Milliseconds(), Handler: q.Handler,
			Retry: c.Policy(name, handlers[q.Handler]).String(), Caps: info.Caps, Findings: []string{}}
		if warnings, err := CheckQueue(c, name, info, handlers); err == nil {
			v.Findings = append(v.Findings, warnings...)
		}
		for _, f := range info.Findings {
			if f.Warning {
				v.Findings = append(v.Findings, f.Text)
			}
		}
		s.Queues = append(s.Queues, v)
	}
	for _, p := range h.plugins.Status() {
		if settings, ok := handlers[p.Job]; ok && p.Instances == engine.Reuse { // it may be the module's own default
			settings.Instances = string(p.Instances)
			handlers[p.Job] = settings
		}
	}
	for _, job := range slices.Sorted(maps.Keys(handlers)) {
		s.Handlers = append(s.Handlers, handlerSetup(handlers[job]))
	}
	return s
}

func handlerSetup(c config.Handler) HandlerSetup {
	v := HandlerSetup{Job: c.Job, TimeoutMS: c.Timeout.Milliseconds(), Memory: c.Memory, Concurrency: c.Concurrency,
		Instances: c.Instances, Grants: grants(c)}
	if c.Rate.N > 0 {
		v.Rate = fmt.Sprintf("%d per %s", c.Rate.N, config.FormatDuration(c.Rate.Per))
	}
	for _, l := range c.Limits {
		text := fmt.Sprintf("running = %d", l.Running)
		if l.Running == 0 {
			text = fmt.Sprintf("rate = %q", config.Rate{N: l.Starts, Per: l.Per})
		}
		if l.Key != "" {
			text += fmt.Sprintf(", key = %q", l.Key)
		}
		v.Limits = append(v.Limits, text)
	}
	if c.Retry != nil {
		v.Retry = c.Retry.String()
	}
	return v
}

// grants names what the configuration allows a handler, without the values of secrets.
func grants(c config.Handler) []string {
	g := []string{}
	if c.HTTP != nil {
		for _, t := range c.HTTP.Allow {
			g = append(g, "http "+t.String())
		}
	}
	if c.KV != nil {
		g = append(g, "kv")
	}
	for _, queue := range c.Send {
		g = append(g, "send "+queue)
	}
	for _, name := range slices.Sorted(maps.Keys(c.Secrets)) {
		g = append(g, "secret "+name)
	}
	return g
}

// GroupsBy reports whether the configuration tells the customers of a job apart by this header.
func (h *Host) GroupsBy(queue, job, header string) bool {
	c := h.Config()
	q := c.Queues[queue]
	limits := c.Handlers[q.Route(job)].Limits // not a sidecar's: it could name a header with a proxy's secret
	return c.Customer.IsHeader(header) || q.Fair.IsHeader(header) ||
		slices.ContainsFunc(limits, func(l limit.Limit) bool { return l.Key.IsHeader(header) })
}
