package host

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/folders"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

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

// Setup returns the settings in force of queues and handlers.
func (h *Host) Setup() Setup {
	c := h.Config()
	s := Setup{File: c.File, Customer: c.Customer, Queues: []QueueSetup{}, Handlers: []HandlerSetup{}}
	handlers := h.plugins.Handlers()
	for _, name := range slices.Sorted(maps.Keys(c.Queues)) {
		q, info := c.Queues[name], h.ops.Worker.QueueInfo(name)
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
		Instances: c.Instances, Grants: Grants(c)}
	if c.Rate.N > 0 {
		v.Rate = fmt.Sprintf("%d per %s", c.Rate.N, config.FormatDuration(c.Rate.Per))
	}
	for _, l := range c.Limits {
		text := fmt.Sprintf("running = %d", l.Running)
		if l.CPU > 0 {
			text = fmt.Sprintf(`cpu = "%s/%s"`, config.FormatDuration(l.CPU), config.FormatDuration(l.Per))
		} else if l.Running == 0 {
			text = fmt.Sprintf("rate = %q", config.Rate{N: l.Starts, Per: l.Per})
		}
		if l.Key != "" {
			text += fmt.Sprintf(", key = %q", l.Key)
		}
		if strings.HasPrefix(l.Pool, c.Plan+"/") {
			text += " for the whole customer"
		}
		v.Limits = append(v.Limits, text)
	}
	if c.CPU > 0 {
		v.Limits = append(v.Limits, fmt.Sprintf("cpu = %q for each run", config.FormatDuration(c.CPU)))
	}
	if m := c.Unique; m != nil {
		v.Limits = append(v.Limits, fmt.Sprintf("unique by %s", cmp.Or(m.Key, "payload")))
	}
	if m := c.Debounce; m != nil {
		v.Limits = append(v.Limits, fmt.Sprintf("debounced for %s by %s", config.FormatDuration(m.Wait), cmp.Or(m.Key, "payload")))
	}
	if c.Retry != nil {
		v.Retry = c.Retry.String()
	}
	return v
}

// Grants names what the configuration allows a handler, without the values of secrets.
func Grants(c config.Handler) []string {
	g := []string{}
	if c.HTTP != nil {
		for _, t := range c.HTTP.Allow {
			g = append(g, "http "+t.String())
		}
		if aws := c.HTTP.AWS; aws != nil {
			g = append(g, "aws "+strings.Join(aws.Services, " and ")+" in "+strings.Join(aws.Regions, " and "))
		}
	}
	if c.KV != nil {
		g = append(g, "kv")
	}
	for _, k := range builtin.All {
		if grant := c.Grants[k.Key]; grant != nil {
			g = append(g, grantText(k, grant, c.Durable != nil))
		}
	}
	g = append(g, folders.GrantOf(c.Grants[folders.Key]).Lines()...)
	for _, queue := range c.Send {
		g = append(g, "send "+queue)
	}
	for _, name := range slices.Sorted(maps.Keys(c.Secrets)) {
		g = append(g, "secret "+name)
	}
	return g
}

// grantText returns a text such as "sql main (transaction)".
func grantText(k *capability.Kind, grant drivers.Settings, durable bool) string {
	if k.Resources == nil {
		return strings.TrimSpace(k.Key + " " + strings.Join(grant.List("allow"), " "))
	}
	text := k.Key + " " + grant.Text(k.Resources.Key)
	if durable || grant["transaction"] == true {
		text += " (transaction)"
	}
	return text
}

// HandlersOf returns the jobs whose handlers belong to a queue. If the queue does not list them, they are those in its jobs
// table, and those for which a running host has had a message of the queue. A job may appear twice.
func (h *Host) HandlersOf(queue string) []string {
	q, ok := h.Config().Queues[queue]
	if !ok || q.Handlers() != nil {
		return q.Handlers()
	}
	jobs, totals := slices.Collect(maps.Values(q.Jobs)), h.ops.Worker.QueueMetrics(queue).Totals()
	for _, r := range h.status.Survey().Items {
		totals = append(totals, r.Queue(queue).Jobs...)
	}
	for _, t := range totals {
		jobs = append(jobs, t.Job)
	}
	return jobs
}

// GroupsBy reports whether the configuration tells the customers or the keys of a job apart by this header.
func (h *Host) GroupsBy(queue, job, header string) bool {
	c := h.Config()
	q := c.Queues[queue]
	handler := c.Handlers[q.Route(job)] // not a sidecar's: it could name a header with a proxy's secret
	if m := cmp.Or(handler.Unique, handler.Debounce); m != nil && m.Key.IsHeader(header) {
		return true
	}
	return c.Customer.IsHeader(header) || q.Fair.IsHeader(header) ||
		slices.ContainsFunc(handler.Limits, func(l limit.Limit) bool { return l.Key.IsHeader(header) })
}

// PayloadLimit returns the largest payload that the handler of a queue's job takes. It is known only if this host has
// loaded that handler.
func (h *Host) PayloadLimit(queue, job string) (bytes int, known bool) {
	q, ok := h.Config().Queues[queue]
	if !ok {
		return 0, false
	}
	plugin, _ := h.plugins.Acquire(q.Route(job))
	if plugin == nil {
		return 0, false
	}
	defer plugin.Release()
	return plugin.Handler().Payload, true
}
