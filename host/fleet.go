package host

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/fleet"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/plugindir"
)

type (
	// HostStatus is one line of `guesthand hosts`. Its fields are those of /v1/hosts in docs/reference/api.md.
	HostStatus = peers.HostStatus
	// HostQueue is what a host has run of a Queue since its start: the runs that are Running, and the totals of its Jobs.
	HostQueue = peers.HostQueue
)

// newFleets returns the fleet of each broker at which queues keep values. o is the same for all, without buckets.
// changed gets the shared state of each.
func newFleets(c *config.Config, b *Brokers, o fleet.Options, changed func(broker string, s peers.State) error) map[string]*fleet.Fleet {
	all := map[string]*fleet.Fleet{}
	for name := range c.Queues {
		broker := c.BucketBroker(name)
		if all[broker] != nil {
			continue
		}
		o.Bucket, o.Existing = b.bucket(broker, drivers.BucketOptions{Name: fleet.Bucket}), nil
		if c.Brokers[broker].Alone() {
			o.Existing = b.bucket(broker, drivers.BucketOptions{Name: fleet.Bucket, Existing: true})
		}
		o.Changed = func(state json.RawMessage) error {
			s, err := peers.Decode(state)
			if err != nil {
				return fmt.Errorf("broker %s: %w", broker, err)
			}
			return changed(broker, s)
		}
		all[broker] = fleet.New(o)
	}
	return all
}

// sharedChanged is called for each new state.
func (h *Host) sharedChanged(broker string, s peers.State) error {
	h.followers[broker].Changed(s)
	return h.sharePauses(broker, s.Pauses)
}

// readShared reads what holds for all hosts, before the first message arrives.
func (h *Host) readShared(ctx context.Context) {
	var reading sync.WaitGroup
	for broker, f := range h.peers.Fleets {
		reading.Go(func() {
			if err := f.Sync(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, drivers.ErrUnsupported) {
				h.log.Warn("cannot read yet which queues are paused and which messages were cancelled", logkey.Broker, broker, logkey.Error, err)
			}
		})
	}
	reading.Wait()
}

// answer answers another host.
func (h *Host) answer(ctx context.Context, text json.RawMessage) (any, error) {
	var q ask.Question
	if err := json.Unmarshal(text, &q); err != nil {
		return nil, err
	}
	switch {
	case q.Problems:
		return h.fullReport(ctx), nil
	case q.History != nil:
		own, err := h.lookup().OwnHistory(ctx, *q.History)
		return []peers.OwnHistory{own}, err
	case q.Calls != nil:
		return h.calls(ctx, *q.Calls, h.worker.Holds(q.Calls.Queue, q.Calls.ID))
	case q.Batches:
		return h.batches.List(), nil
	case q.StopBatch != "":
		return []bool{h.batches.Stop(q.StopBatch)}, nil
	case q.Replayed != nil:
		return []dead.ReplayNews{h.replayed.After(q.Replayed)}, nil
	case q.Origins != nil:
		h.site().KeepOrigins(q.Origins)
		return []any{}, nil
	case q.WriteUsage:
		return []any{}, h.usage().Meter.Book.Write(ctx)
	case q.Report:
		return h.report(), nil
	case q.Runs != nil, q.Waiting != nil, q.Last != nil:
		return h.lookup().Answer(ctx, q)
	}
	if answer, err := h.Features().Answer(ctx, &q); answer != nil || err != nil {
		return answer, err
	}
	return nil, fmt.Errorf("this version does not know the question %s", text)
}

// report is what this host tells others about itself.
func (h *Host) report() peers.Report {
	r := peers.Report{Sections: h.sections.all(h.Config(), h.plugins), HostStatus: h.status()}
	r.Changing = peers.Changing(h.plugins.Status()) // read after the digests, so that it covers each change in them
	r.Now = time.Now()
	return r
}

// pingBudget is how long brokers may take to answer while another host waits for a report.
const pingBudget = 2 * time.Second

// fullReport is a report with what the overviews of other hosts need.
func (h *Host) fullReport(ctx context.Context) peers.Report {
	ctx, cancel := context.WithTimeout(ctx, pingBudget)
	defer cancel()
	own := h.ownProblems(h.brokers.Ping(ctx))
	r := h.report()
	r.Problems, r.Batches, r.Failures = own, h.batches.List(), map[string]worker.Failure{}
	r.Notes = h.Features().Notes()
	for job := range r.Handlers {
		if f, ok := h.worker.LastFailure(job); ok {
			r.Failures[job] = f
		}
	}
	return r
}

func (h *Host) status() HostStatus {
	c := h.Config()
	r := HostStatus{Worker: h.name, Version: h.version, Address: c.Admin.Listen, Started: h.started.UTC(),
		Unready: append([]string{}, h.unready(nil)...), Handlers: map[string]string{}, Queues: []HostQueue{}}
	for _, name := range slices.Sorted(maps.Keys(c.Queues)) {
		m := h.worker.QueueMetrics(name)
		r.Queues = append(r.Queues, HostQueue{Queue: name, Running: m.Running(), Jobs: m.Totals()})
		r.Running += m.Running()
	}
	for _, s := range h.plugins.Status() {
		if s.State == plugindir.Ready {
			r.Handlers[s.Job] = s.Digest
		}
	}
	return r
}

// Hosts implements Service.
func (h *Host) Hosts(ctx context.Context) (Gathered[HostStatus], error) {
	return peers.Hosts(ctx, h.peers, h.report())
}

// Hosts implements Service.
func (o *Operations) Hosts(ctx context.Context) (Gathered[HostStatus], error) {
	return peers.Hosts(ctx, o.peers)
}
