package meter

import (
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	kinds "github.com/guesthand/guesthand/host/internal/sandbox/instance/builtin"
	"github.com/guesthand/guesthand/host/internal/store/limit"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
)

// Meter passes the processor time of handlers on to the book, the metrics and the budgets. Its methods may be called concurrently.
type Meter struct {
	Book    *Book
	Metrics *metrics.Metrics
	Config  func() *config.Config
	Limits  func(queue string) *limit.Limiter
	// Handlers returns how many handlers the host has.
	Handlers func() int
	// Lives has the present lives of customers. NextLife differs for an erased one, whose name pays for no further start or draft.
	Lives, NextLife ownership.Lives

	// workers has the latest settings of each job with worker instances. A reload may change them without starting those again.
	workers sync.Map
}

// Stage returns the stage that counts every run, however it ends and whatever becomes of its result.
func Stage(m *Meter) stage.Stage {
	return stage.Stage{Discard: m.countRest, Settled: m.countRest, Run: func(next stage.Runner) stage.Runner {
		return func(a *stage.Attempt, p *plugindir.Plugin) {
			next(a, p)
			if !a.Result.Started.IsZero() {
				m.count(a, Use{Runs: 1, CPU: a.Result.CPU})
			}
		}
	}}
}

// counted is the part of an attempt's Result.CPU that the meter has. Only the attempts of customers' handlers have this note.
type counted time.Duration

// countRest counts what later stages have added to Result.CPU for a customer's handler, also if the message had no run.
func (m *Meter) countRest(a *stage.Attempt) {
	if a.Handler == nil || a.Handler.Plan == "" {
		return
	}
	if rest := a.Result.CPU - time.Duration(*stage.Note[counted](&a.Notes)); rest > 0 {
		m.count(a, Use{CPU: rest})
	}
}

func (m *Meter) count(a *stage.Attempt, u Use) {
	h := a.Handler
	used := u.CPU
	if h.Plan != "" {
		*stage.Note[counted](&a.Notes) = counted(a.Result.CPU)
	}
	account := Account{Queue: a.Queue.Name, Job: a.Job, Customer: a.Customer(), Plan: h.Plan}
	account.Life = m.Lives.Of(account.Customer).ID()
	m.Book.add(entry{account, account.Customer != h.Customer}, u)
	m.Metrics.UsedCPU(a.Job, h.Plan, used)
	if limits := servingLimits(a); len(limits) > 0 {
		m.Limits(a.Queue.Name).Charge(h.Job, limits, a.Delivery, used)
	}
	if kinds.Named(h.Instances).Background {
		m.workers.Store(h.Job, h.Limits)
	}
}

// servingLimits returns the limits that have admitted a message. For a canary's run, they are those of the serving version.
func servingLimits(a *stage.Attempt) []limit.Limit {
	if a.Tentative {
		if serving, _ := a.Queue.Host.Plugins.Acquire(a.Job); serving != nil {
			defer serving.Release()
			return serving.Handler().Limits
		}
	}
	return a.Handler.Limits
}

// Loaded implements plugindir.Options.OnCPU for the versions that serve. How often hosts load a customer's handler depends on their
// number and on other customers. So such a start is neither billed nor taken from a budget.
func (m *Meter) Loaded(h *config.Handler, used time.Duration) {
	if h.Plan == "" {
		m.Outside(h, used)
		return
	}
	m.Book.add(startOf(h, m.Lives), Use{HostStarts: used})
	m.observe(h, used)
}

func startOf(h *config.Handler, lives ownership.Lives) entry {
	return entry{Account: Account{Job: h.Job, Customer: h.Customer, Plan: h.Plan, Life: lives.Of(h.Customer).ID()}}
}

// observe adds processor time that belongs to no run to the metrics.
func (m *Meter) observe(h *config.Handler, used time.Duration) {
	series := h.Job
	if !m.Metrics.Names(h.Job) && m.Handlers() > metrics.MaxJobs { // every handler is checked, but the series are for the jobs that run
		series = metrics.Other
	}
	m.Metrics.UsedCPU(series, h.Plan, used)
}

// Outside bills processor time that belongs to no run, such as the start with which a deploy is checked.
func (m *Meter) Outside(h *config.Handler, used time.Duration) {
	m.Book.add(startOf(h, m.NextLife), Use{CPU: used})
	m.observe(h, used)
	limits := h.Limits
	if latest, ok := m.workers.Load(h.Job); ok && kinds.Named(h.Instances).Background {
		limits = latest.([]limit.Limit)
	}
	if len(limits) == 0 {
		return
	}
	var charged []*limit.Limiter
	for name, q := range m.Config().Queues {
		mayRun := q.Handlers() == nil || slices.Contains(q.Handlers(), h.Job)
		if l := m.Limits(name); mayRun && l != nil && !slices.Contains(charged, l) {
			l.Charge(h.Job, limits, nil, used)
			charged = append(charged, l)
		}
	}
}
