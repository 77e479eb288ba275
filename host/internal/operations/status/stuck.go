package status

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/operations"
	"github.com/guesthand/guesthand/host/internal/store/health"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// A broker may answer while nothing gets done. This file collects what package health says about that. It does not
// change Alive or Unready: a restart does not fix a broker, and a host without traffic could not even be asked.

// lookEvery is how often the host looks whether its queues get on.
const lookEvery = 5 * time.Second

// WatchProgress looks at the queues until ctx ends, and logs when a stop begins and when it is over.
func (h *Host) WatchProgress(ctx context.Context) {
	var counting sync.WaitGroup
	defer counting.Wait()
	var logged map[string]problems.Problem
	for range clock.Every(ctx, lookEvery) {
		for queue := range h.intakes {
			if h.intake(queue).WantsCounts() {
				counting.Go(func() { h.countIdle(ctx, queue) })
			}
		}
		logged = h.logStuck(logged)
	}
}

// countIdle counts the messages of a queue that receives none.
func (h *Host) countIdle(ctx context.Context, queue string) {
	ctx, cancel := context.WithTimeout(ctx, operations.CountBudget)
	defer cancel()
	n, err := h.Count(ctx, queue)
	if err != nil { // Problems asks the broker itself, and reports that
		h.Logger().Debug("could not count the messages of an idle queue", logkey.Queue, queue, logkey.Error, err)
		return
	}
	h.intake(queue).Counted(n)
}

// counted passes on counts that were read for another purpose.
func (h *Host) counted(queues []operations.QueueStatus) {
	for _, q := range queues {
		if q.Error == "" {
			h.intake(q.Queue).Counted(drivers.Counts{Depth: q.Depth, InFlight: q.InFlight, Delayed: q.Delayed})
		}
	}
}

// logStuck logs how the problems differ from the ones before, and returns them by id.
func (h *Host) logStuck(before map[string]problems.Problem) map[string]problems.Problem {
	now := map[string]problems.Problem{}
	for _, p := range h.StuckProblems(nil) {
		now[p.ID] = p
		if _, old := before[p.ID]; !old {
			h.Logger().Warn("stuck", logkey.Queue, p.Queue, logkey.Job, p.Job, logkey.Reason, p.Text)
		}
	}
	maps.DeleteFunc(before, func(id string, _ problems.Problem) bool { return now[id].ID != "" })
	for _, p := range before {
		h.Logger().Info("not stuck any more", logkey.Queue, p.Queue, logkey.Job, p.Job, logkey.Reason, p.Text)
	}
	return now
}

// intake returns the intake of a queue, after a look at the queue.
func (h *Host) intake(queue string) *health.Intake {
	d := h.Worker.Demand(queue)
	d.Held = d.Held || h.Peers.Of(queue).Size() > 1
	in := h.intakes[queue]
	in.Look(d)
	return in
}

// StuckProblems lists what does not get on at this host. It leaves out brokers that are away, which are a problem already.
func (h *Host) StuckProblems(away map[string]error) (all []problems.Problem) {
	add := func(queue, prefix string, stops []health.Stop) {
		for _, s := range stops {
			p := problems.New(problems.Stuck, queue, s.Job, prefix+s.What, s.Since.UTC()) // the same problem, whatever the latest cause is
			p.Text += ": " + s.Cause
			p.Count = s.Waiting
			all = append(all, p)
		}
	}
	for queue := range h.intakes {
		add(queue, "", h.queueStops(queue, away))
	}
	for broker := range h.Config().Brokers {
		add("", "broker "+broker+": ", h.brokerStops(broker, away))
	}
	return all
}

func (h *Host) queueStops(queue string, away map[string]error) []health.Stop {
	broker := h.Config().Queues[queue].Broker
	if away[broker] != nil {
		return nil
	}
	all := h.intake(queue).AppendStop(h.Worker.Stops(queue))
	if len(all) > 0 { // the driver's log would only say the same
		return all
	}
	return h.Brokers.Health(broker).Complaints.AppendStop(nil, queue)
}

func (h *Host) brokerStops(broker string, away map[string]error) []health.Stop {
	if away[broker] != nil {
		return nil
	}
	at := h.Brokers.Health(broker)
	all := at.Complaints.AppendStop(nil, "")
	all = at.JournalReads.AppendStop(all, "cannot read journals, so durable runs wait")
	all = at.JournalWrites.AppendStop(all, "cannot write journals, so durable runs wait")
	if l := h.Limits[broker]; l != nil {
		all = l.Questions().AppendStop(all, "cannot keep limits, so messages with limits wait")
	}
	return all
}

// isStuck reports whether there is a problem of the kind Stuck with a queue, or with a broker that it needs.
func (h *Host) isStuck(queue string, away map[string]error) bool {
	c := h.Config()
	return len(h.queueStops(queue, away))+len(h.brokerStops(c.Queues[queue].Broker, away))+
		len(h.brokerStops(c.BucketBroker(queue), away)) > 0
}
