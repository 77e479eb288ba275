package status

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// Report is what this host tells others about itself.
func (h *Host) Report() peers.Report {
	r := peers.Report{Sections: h.sections.all(h.Config(), h.shipping.Plugins), HostStatus: h.Status()}
	r.Changing = peers.Changing(h.shipping.Plugins.Status()) // read after the digests, so that it covers each change in them
	r.Now = time.Now()
	return r
}

// pingBudget is how long brokers may take to answer while another host waits for a report.
const pingBudget = 2 * time.Second

// FullReport is a report with what the overviews of other hosts need.
func (h *Host) FullReport(ctx context.Context) peers.Report {
	ctx, cancel := context.WithTimeout(ctx, pingBudget)
	defer cancel()
	own := h.ownProblems(h.Brokers.Ping(ctx))
	r := h.Report()
	r.Problems, r.Batches, r.Failures = own, h.Batches.List(), map[string]worker.Failure{}
	r.Notes, r.Acknowledged = slices.DeleteFunc(h.notes(), h.acknowledged.Covers), h.acknowledged.All()
	for job := range r.Handlers {
		if f, ok := h.Worker.LastFailure(job); ok {
			r.Failures[job] = f
		}
	}
	return r
}

// Status returns the line of this host in `guesthand hosts`.
func (h *Host) Status() peers.HostStatus {
	r := h.brief()
	for i, q := range r.Queues {
		r.Queues[i].Jobs = h.Worker.QueueMetrics(q.Queue).Totals()
	}
	maps.Insert(r.Handlers, h.shipping.Plugins.Ready)
	return r
}

// Entry returns what describes this host to the others. A host writes it every few seconds, so it must stay cheap with many handlers.
func (h *Host) Entry() peers.Entry {
	return peers.Entry{HostStatus: peers.Brief(h.brief()), Serving: h.serving.Of(h.shipping.Plugins.Ready)}
}

// brief is Status without the handlers and the totals of jobs.
func (h *Host) brief() peers.HostStatus {
	c := h.Config()
	r := peers.HostStatus{Worker: h.Name(), Version: h.Version, Address: c.Admin.Listen, Started: h.Started.UTC(),
		Unready: append([]string{}, h.Unready(nil)...), Handlers: map[string]string{}, Queues: []peers.HostQueue{}}
	for _, name := range slices.Sorted(maps.Keys(c.Queues)) {
		m := h.Worker.QueueMetrics(name)
		r.Queues = append(r.Queues, peers.HostQueue{Queue: name, Running: m.Running()})
		r.Running += m.Running()
	}
	return r
}

// Unready lists why this host should get no work now. away has the errors of the brokers that did not answer.
func (h *Host) Unready(away map[string]error) []string {
	if h.Stopping.Load() {
		return []string{"stopping"}
	}
	var why []string
	for name, err := range away {
		why = append(why, fmt.Sprintf("broker %s does not answer: %v", name, err))
	}
	anyJob := false // a queue takes every job that has a handler
	for name, q := range h.Config().Queues {
		if q.Handler == "" {
			anyJob = true
			continue
		}
		p, state := h.shipping.Plugins.Acquire(q.Handler)
		if p == nil {
			why = append(why, fmt.Sprintf("queue %s: its handler %s is %s", name, q.Handler, state))
			continue
		}
		p.Release()
	}
	serves := false
	for range h.shipping.Plugins.Ready {
		serves = true
		break
	}
	if anyJob && !serves {
		why = append(why, fmt.Sprintf("no handler serves: %s has no module that loads", h.Config().Plugins))
	}
	slices.Sort(why)
	return why
}

// sectionCache keeps the hashes of the handlers' settings, because each report has all of them, and few change.
type sectionCache struct {
	mu       sync.Mutex
	hashes   map[string]string // by section
	outdated map[string]bool   // by job
}

// outdate must follow each change of a job's handler.
func (s *sectionCache) outdate(job string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.outdated == nil {
		s.outdated = map[string]bool{}
		s.hashes = map[string]string{}
	}
	s.outdated[job] = true
}

// all is config.Config.Sections for the handlers that serve.
func (s *sectionCache) all(c *config.Config, plugins *plugindir.Directory) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := map[string]config.Handler{}
	for job := range s.outdated {
		delete(s.hashes, "handlers."+job)
		if p, _ := plugins.Acquire(job); p != nil {
			changed[job] = *p.Handler()
			p.Release()
		}
	}
	clear(s.outdated)
	all := c.Sections(changed)
	for job := range changed {
		s.hashes["handlers."+job] = all["handlers."+job]
	}
	maps.Copy(all, s.hashes)
	return all
}
