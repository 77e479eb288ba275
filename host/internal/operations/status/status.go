// Package status has what a running host says about itself and the others: the overview, the problems, whether it is ready, and the
// metrics that are computed for a scrape.
package status

import (
	"context"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config/events"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/resources"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/operations"
	"github.com/guesthand/guesthand/host/internal/store/health"
	"github.com/guesthand/guesthand/host/internal/store/limit"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// Host watches a running host. Its methods may be called concurrently.
type Host struct {
	*operations.Operations
	Version   string
	Started   time.Time
	Metrics   *metrics.Metrics
	Limits    map[string]*limit.Limiter // by broker
	Resources resources.Set             // nil until the host has opened them
	Stopping  atomic.Bool               // true once the host drains

	shipping *shipping.Shipper
	states   stateCache
	sections sectionCache
	serving  peers.ServingHash
	dead     map[string]*dead.Index // by queue
	indexing *lazy.Refresher        // updates dead
	surveyed atomic.Pointer[peers.Survey]
	surveys  *lazy.Refresher           // updates surveyed
	refused  sync.Map                  // by job, the time.Time at which its newest module was refused
	intakes  map[string]*health.Intake // by queue

	acknowledged   *problems.Acknowledged
	scrapeSurveyed atomic.Int64 // when a scrape has last asked for a survey, in Unix nanoseconds
}

// New connects the metrics to the host, and creates the counters that need no module.
func New(o *operations.Operations, version string) *Host {
	h := &Host{Operations: o, Version: version, Started: time.Now(), Metrics: metrics.New(version), Limits: map[string]*limit.Limiter{},
		dead: map[string]*dead.Index{}, indexing: lazy.NewRefresher(), surveys: lazy.NewRefresher(), intakes: map[string]*health.Intake{}}
	h.surveyed.Store(&peers.Survey{})
	h.Metrics.SumByPlan(h.planOf)
	h.Metrics.WatchDatabases(h.databaseStates)
	h.Metrics.ExpectEvents(events.Dead, events.Rejected, events.Stalled, events.Reloaded, events.LeaseLost, events.Cancelled)
	h.expectRuns(metrics.Unknown)
	return h
}

// AddFeatures must be called when the features are open.
func (h *Host) AddFeatures() {
	h.shipping = feature.Of[shipping.Shipper](h.Features())
	var err error
	if h.acknowledged, err = problems.ReadAcknowledged(filepath.Join(h.Config().Data, problems.AcknowledgedFile)); err != nil {
		h.Logger().Warn("could not read the acknowledged problems, so they may return", logkey.Error, err)
	}
	h.Metrics.Watch(scraped{h})
}

// AddQueue must be called for each queue before the host runs.
func (h *Host) AddQueue(name string, caps drivers.Caps) {
	h.dead[name] = dead.NewIndex(h.DeadSite(), name)
	h.intakes[name] = health.NewIntake(name, caps, &h.Brokers.Health(h.Config().Queues[name].Broker).Complaints)
}

// Refresh reads what overviews need, until ctx ends.
func (h *Host) Refresh(ctx context.Context) {
	var surveying sync.WaitGroup
	surveying.Go(func() { h.surveys.Run(ctx, surveyEvery, h.refreshSurvey) })
	h.indexing.Run(ctx, time.Second, h.refreshDead)
	surveying.Wait()
}

// Survey returns what the hosts have last reported.
func (h *Host) Survey() *peers.Survey { return h.surveyed.Load() }

// PluginChanged notes a version of a plug-in that took over, was refused or was removed.
func (h *Host) PluginChanged(c plugindir.Change) {
	h.sections.outdate(c.Job)
	switch c.Kind {
	case plugindir.Loaded:
		h.countVersion(c.Job, true)
	case plugindir.Refused:
		h.countVersion(c.Job, false)
		h.refused.Store(c.Job, time.Now().UTC())
	case plugindir.Removed:
		h.refused.Delete(c.Job)
	}
}
