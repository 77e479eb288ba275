// Package metrics counts what a host does and exports it to Prometheus. Names follow its
// conventions: base units, and _total for counters. The number of label values is bounded: queues
// and handlers that exist, known outcomes, and "unknown" for every job without a handler, since
// producers can send any job. The handlers of a plan share a label, and so do all jobs beyond MaxJobs.
//
// The labels job and handler have the same value. Prometheus has its own label job, and renames ours to exported_job.
//
// Counting costs the hot path a few atomic additions, because the series of a queue and job are
// looked up once and kept.
package metrics

import (
	"cmp"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/guesthand/guesthand/abi"
)

// Unknown is the job label of messages without a handler.
const Unknown = "unknown"

const namespace = "guesthand"

// The buckets are in seconds. A run may take microseconds, and a message may wait for hours.
var (
	runBuckets  = []float64{.0001, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300, 1800}
	waitBuckets = []float64{.001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60, 300, 1800, 7200, 43200}
)

// Metrics has the metrics of one host. Its methods may be called concurrently.
type Metrics struct {
	registry *prometheus.Registry
	// cpuCounters has the series of cpu by their label, because each run needs one.
	cpuCounters *sync.Map
	labels      *labels
	queues      *sync.Map // has each *Queue as a key

	runs, leaseLost, renewals, renewalErrors, settleErrors *prometheus.CounterVec
	deadLetters, reloads, calls, httpCalls                 *prometheus.CounterVec
	events, refused, cpu                                   *prometheus.CounterVec
	runSeconds, waitSeconds, callSeconds                   *prometheus.HistogramVec
	inFlight, memory                                       *prometheus.GaugeVec
}

// New returns a host's metrics. version is shown in guesthand_build_info.
func New(version string) *Metrics {
	m := &Metrics{registry: prometheus.NewRegistry(), cpuCounters: new(sync.Map), labels: new(labels), queues: new(sync.Map)}
	m.runs = m.counter("runs_total", "Runs that ended, by outcome.", "queue", "job", "handler", "outcome")
	m.leaseLost = m.counter("lease_lost_total", "Leases that were lost before the message was settled.", "queue")
	m.renewals = m.counter("renewals_total", "Leases that were renewed.", "queue")
	m.renewalErrors = m.counter("renewal_errors_total", "Renewals the broker did not confirm.", "queue")
	m.settleErrors = m.counter("settle_errors_total", "Settlements that failed; the message will be delivered again.", "queue")
	m.deadLetters = m.counter("dead_letters_total", "Messages that became dead letters here.", "queue", "job", "handler")
	m.reloads = m.counter("reloads_total", "Plug-in versions that were loaded, by result: ok or error.", "job", "handler", "result")
	m.calls = m.counter("calls_total", "Calls that handlers have made to the outside, by capability and result: ok or failed.",
		"job", "handler", "capability", "result")
	m.httpCalls = m.counter("http_calls_total", "HTTP requests of handlers, by result: the class of the status (2xx to 5xx), refused or failed.",
		"job", "handler", "result")
	m.cpu = m.counter("cpu_seconds_total", "Processor time of handlers, with their starts and without waits.", "job", "handler")
	m.events = m.counter("events_total", "Events, by kind.", "kind")
	m.refused = m.counter("admin_refused_total", "Requests refused on [admin] listen: a wrong host, origin, role, site or token.", "reason")
	m.runSeconds = m.histogram("run_seconds", "How long runs took.", runBuckets, "queue", "job", "handler")
	m.waitSeconds = m.histogram("wait_seconds", "Time from enqueueing a message to the start of its first run.", waitBuckets,
		"queue", "job", "handler")
	m.callSeconds = m.histogram("call_seconds", "How long the calls of handlers took, by capability.", runBuckets,
		"job", "handler", "capability")
	m.inFlight = m.gauge("in_flight", "Runs in progress.", "queue")
	m.memory = m.gauge("memory_bytes", "Linear memory of the handler's instance after its last run.", "job", "handler")
	for _, reason := range []string{"host", "origin", "role", "site", "token"} {
		m.refused.WithLabelValues(reason)
	}
	m.gauge("build_info", "The version of this host; always 1.", "version").WithLabelValues(version).Set(1)
	m.registry.MustRegister(collectors.NewGoCollector())
	m.registry.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

func (m *Metrics) counter(name, help string, labels ...string) *prometheus.CounterVec {
	v := prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: namespace, Name: name, Help: help}, labels)
	m.registry.MustRegister(v)
	return v
}

func (m *Metrics) gauge(name, help string, labels ...string) *prometheus.GaugeVec {
	v := prometheus.NewGaugeVec(prometheus.GaugeOpts{Namespace: namespace, Name: name, Help: help}, labels)
	m.registry.MustRegister(v)
	return v
}

func (m *Metrics) histogram(name, help string, buckets []float64, labels ...string) *prometheus.HistogramVec {
	o := prometheus.HistogramOpts{Namespace: namespace, Name: name, Help: help, Buckets: buckets}
	v := prometheus.NewHistogramVec(o, labels)
	m.registry.MustRegister(v)
	return v
}

// Handler answers scrapes. If one collector fails, the others are still exported.
func (m *Metrics) Handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError, MaxRequestsInFlight: 4})
}

// Reloaded counts a plug-in version that was loaded or refused.
func (m *Metrics) Reloaded(job string, ok bool) {
	job = m.labels.of(job)
	result := "ok"
	if !ok {
		result = "error"
	}
	m.reloads.WithLabelValues(job, job, "ok")
	m.reloads.WithLabelValues(job, job, "error")
	m.reloads.WithLabelValues(job, job, result).Inc()
}

// Expect creates the counters of a job that may run on these queues, at 0. Prometheus does not see the increase with which a
// series begins. Histograms have many series and no alert needs their first event, so they begin with it.
func (m *Metrics) Expect(job string, queues []string) {
	job = m.labels.of(job)
	for _, queue := range queues {
		m.deadLetters.WithLabelValues(queue, job, job)
		for _, word := range abi.Words() {
			m.runs.WithLabelValues(queue, job, job, word)
		}
	}
	if job == Unknown {
		return
	}
	for _, result := range []string{"2xx", "3xx", "4xx", "5xx", "refused", "failed"} {
		m.httpCalls.WithLabelValues(job, job, result)
	}
}

// ExpectEvents creates the counters of these kinds of events, at 0.
func (m *Metrics) ExpectEvents(kinds ...string) {
	for _, kind := range kinds {
		m.events.WithLabelValues(kind)
	}
}

// Call counts a handler's call of a capability.
func (m *Metrics) Call(job, capability string, ok bool) {
	job = m.labels.of(job)
	result := "ok"
	if !ok {
		result = "failed"
	}
	m.calls.WithLabelValues(job, job, capability, result).Inc()
}

// CallTook records the duration of such a call.
func (m *Metrics) CallTook(job, capability string, d time.Duration) {
	job = m.labels.of(job)
	m.callSeconds.WithLabelValues(job, job, capability).Observe(d.Seconds())
}

// UsedCPU counts processor time that a handler has used. It needs the plan, because a handler starts before it serves its job.
func (m *Metrics) UsedCPU(job, plan string, d time.Duration) {
	label := job
	if plan != "" {
		label = planLabel(plan)
	}
	counter, ok := m.cpuCounters.Load(label) // most jobs are their own label
	if !ok && plan == "" {
		label = m.labels.of(job)
		counter, ok = m.cpuCounters.Load(label)
	}
	if !ok {
		counter, _ = m.cpuCounters.LoadOrStore(label, m.cpu.WithLabelValues(label, label))
	}
	counter.(prometheus.Counter).Add(d.Seconds())
}

// HTTPCall counts a handler's HTTP call.
func (m *Metrics) HTTPCall(job, result string) {
	job = m.labels.of(job)
	m.httpCalls.WithLabelValues(job, job, result).Inc()
}

// Refused counts a request that the API refused.
func (m *Metrics) Refused(reason string) { m.refused.WithLabelValues(reason).Inc() }

// Event counts an event.
func (m *Metrics) Event(kind string) { m.events.WithLabelValues(kind).Inc() }

// Queue is one queue's counters.
type Queue struct {
	m    *Metrics
	name string
	jobs sync.Map // of *Job by name

	inFlight prometheus.Gauge
	running  atomic.Int64
	// LeaseLost, Renewed and NotRenewed count leases. SettleErrors counts settlements that were
	// given up.
	LeaseLost, Renewed, NotRenewed, SettleErrors prometheus.Counter
}

// Queue returns a queue's counters. Their series exist from the start, with zero.
func (m *Metrics) Queue(name string) *Queue {
	q := &Queue{m: m, name: name,
		inFlight:  m.inFlight.WithLabelValues(name),
		LeaseLost: m.leaseLost.WithLabelValues(name),
		Renewed:   m.renewals.WithLabelValues(name), NotRenewed: m.renewalErrors.WithLabelValues(name),
		SettleErrors: m.settleErrors.WithLabelValues(name),
	}
	m.queues.Store(q, nil)
	return q
}

// Start counts a run that begins.
func (q *Queue) Start() {
	q.inFlight.Inc()
	q.running.Add(1)
}

// End counts a run that ended. It must follow each Start.
func (q *Queue) End() {
	q.inFlight.Dec()
	q.running.Add(-1)
}

// Running returns the number of current runs.
func (q *Queue) Running() int { return int(q.running.Load()) }

// Job has the counters of one job on one queue.
type Job struct {
	q         *Queue
	label     string
	outcomes  sync.Map // of *outcome by its word
	run, wait prometheus.Observer
	dead      prometheus.Counter
	memory    prometheus.Gauge
	runs      atomic.Int64
	nanos     atomic.Int64 // duration of all runs together
}

// outcome counts an outcome twice: for scrapes, and for the page, because a Prometheus counter
// cannot be read.
type outcome struct {
	counter prometheus.Counter
	n       atomic.Int64
}

// Job returns a job's counters. Pass Unknown for a job without a handler, since the names that
// producers write must not create series.
func (q *Queue) Job(name string) *Job {
	if j, ok := q.jobs.Load(name); ok {
		return j.(*Job)
	}
	label := q.m.labels.of(name)
	j, _ := q.jobs.LoadOrStore(name, &Job{q: q, label: label,
		run: q.m.runSeconds.WithLabelValues(q.name, label, label), wait: q.m.waitSeconds.WithLabelValues(q.name, label, label),
		dead: q.m.deadLetters.WithLabelValues(q.name, label, label), memory: q.m.memory.WithLabelValues(label, label)})
	return j.(*Job)
}

// Ended counts the outcome of a run, or of a message that ended without one.
func (j *Job) Ended(word string) {
	c, ok := j.outcomes.Load(word)
	if !ok {
		c, _ = j.outcomes.LoadOrStore(word, &outcome{counter: j.q.m.runs.WithLabelValues(j.q.name, j.label, j.label, word)})
	}
	o := c.(*outcome)
	o.counter.Inc()
	o.n.Add(1)
}

// Ran records the duration of a run and the memory of its instance, in bytes.
func (j *Job) Ran(d time.Duration, memory uint64) {
	j.run.Observe(d.Seconds())
	j.runs.Add(1)
	j.nanos.Add(int64(d))
	j.memory.Set(float64(memory))
}

// Waited records how long a message waited for its first run.
func (j *Job) Waited(d time.Duration) { j.wait.Observe(max(0, d.Seconds())) }

// Died counts a dead letter.
func (j *Job) Died() { j.dead.Inc() }

// Totals is a job's counts on one queue since the host started.
type Totals struct {
	Job      string           `json:"job"`
	Outcomes map[string]int64 `json:"outcomes"`
	Runs     int64            `json:"runs"`   // without messages that never ran
	RunMS    float64          `json:"run_ms"` // duration of all runs together, in milliseconds
}

// Totals returns the totals of every job so far, sorted by name.
func (q *Queue) Totals() []Totals {
	all := []Totals{}
	q.jobs.Range(func(name, v any) bool {
		j := v.(*Job)
		t := Totals{Job: name.(string), Outcomes: map[string]int64{}, Runs: j.runs.Load(),
			RunMS: float64(j.nanos.Load()) / float64(time.Millisecond)}
		j.outcomes.Range(func(word, o any) bool {
			t.Outcomes[word.(string)] = o.(*outcome).n.Load()
			return true
		})
		all = append(all, t)
		return true
	})
	slices.SortFunc(all, func(a, b Totals) int { return cmp.Compare(a.Job, b.Job) })
	return all
}
