package host

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

type (
	// Problem is something that a person should look at. Its fields are those of /v1/problems in docs/reference/api.md.
	Problem = problems.Problem
	// ProblemKind says what is wrong.
	ProblemKind = problems.ProblemKind
)

// The kinds of problems.
const (
	NoHost      = problems.NoHost      // no host runs on the data directory
	HostAway    = problems.HostAway    // another host does not answer
	BrokerAway  = problems.BrokerAway  // a broker does not answer
	Database    = problems.Database    // a database of handlers does not answer, is slow, or lacks what they need
	Stuck       = problems.Stuck       // a broker answers, but messages do not get on
	Broken      = problems.Broken      // the newest module of a job cannot be used
	Deployed    = problems.Deployed    // the store has a wrong record of a deploy, or a file is ignored in favour of one
	Split       = problems.Split       // hosts that share a queue keep serving different versions of a job
	NoHandler   = problems.NoHandler   // messages wait for a job that has no handler
	Failing     = problems.Failing     // all recent runs of a job failed, and their messages wait for a retry
	Interrupted = problems.Interrupted // messages start again and again, because their runs are cut off
	Refused     = problems.Refused     // runs succeed although the host has refused a part of their work
	Unscheduled = problems.Unscheduled // a program has a periodic job that no schedule starts
	DeadLetter  = problems.DeadLetter  // dead letters with one cause
	Starting    = problems.Starting    // a job spends most of its time on starting instances
	Paused      = problems.Paused      // a person paused a queue or job, without an end
)

// Problems implements Service.
func (o *Operations) Problems(ctx context.Context) ([]Problem, error) {
	queues, err := o.Queues(ctx)
	if err != nil {
		return nil, err
	}
	all := []Problem{problems.New(NoHost, "", "", "no host is running on "+o.config().Data, time.Time{})}
	others := peers.Take(ctx, o.peers)
	all = slices.Concat(all, queueProblems(queues, nil), others.Problems(), others.Notes())
	for _, q := range queues {
		if q.Dead == 0 {
			continue
		}
		list, err := o.Causes(ctx, q.Queue)
		if err != nil {
			return nil, err
		}
		all = append(all, problems.OfCauses(list)...)
	}
	return problems.ByUrgency(all), nil
}

// Problems implements Service.
func (h *Host) Problems(ctx context.Context) ([]Problem, error) {
	h.shipping.Audit(ctx)
	others := peers.Take(ctx, h.peers, h.report())
	h.states.expire()
	queues, away := h.brokerStates(ctx)
	if err := h.indexDead(ctx, queues, true); err != nil {
		return nil, err
	}
	list := h.problems(queues, away, others)
	list = append(list, problems.ByUrgency(append(h.Features().Notes(), others.Notes()...))...)
	return list, problems.AddBeginnings(ctx, h.ledger, list)
}

// problems returns the problems of all hosts, and the causes of the dead letters that were read so far.
func (h *Host) problems(queues []QueueStatus, away map[string]error, others *peers.Survey) []Problem {
	list := slices.Concat(queueProblems(queues, away), h.ownProblems(away), others.Problems())
	for _, q := range queues {
		if q.Dead > 0 && q.Error == "" {
			browse := h.worker.QueueInfo(q.Queue).Caps.BrowseDead
			list = append(list, problems.OfIndex(q.Queue, q.Dead, h.dead[q.Queue].Known(), browse)...)
		}
	}
	return problems.ByUrgency(list)
}

// queueProblems lists the pauses of all hosts that have no end, and a queue of each broker that cannot count its
// messages, unless the broker is known to be away.
func queueProblems(queues []QueueStatus, away map[string]error) (all []Problem) {
	listed := map[string]bool{}
	for _, q := range queues {
		if q.Error != "" && !listed[q.Broker] && away[q.Broker] == nil {
			listed[q.Broker] = true
			all = append(all, problems.New(BrokerAway, q.Queue, "", fmt.Sprintf("broker %s: %s", q.Broker, q.Error), time.Time{}))
		}
		for _, p := range q.Pauses {
			if p.Until.IsZero() && !p.ByHandler && !p.Here {
				paused := problems.New(Paused, q.Queue, p.Job, "paused until someone resumes it", p.Since)
				if q.Paused { // brokers do not count by job
					paused.Count = q.Depth
				}
				all = append(all, paused)
			}
		}
	}
	return all
}

// ownProblems lists what only this host can know. away has the errors of the brokers that did not answer.
func (h *Host) ownProblems(away map[string]error) []Problem {
	all := slices.Concat(problems.OfHandlers(h.worker, h.refusedAt), h.stuckProblems(away), problems.OfDatabases(h.resources),
		h.Features().Problems(away), h.stores.Problems(), h.journals.watch.Problems(), h.diskProblems())
	for broker, err := range away {
		all = append(all, problems.New(BrokerAway, "", "", fmt.Sprintf("broker %s: %v", broker, err), time.Time{}))
	}
	for queue := range h.Config().Queues {
		for _, p := range h.worker.Pauses.Of(queue) {
			if p.Here && p.Until.IsZero() {
				all = append(all, problems.New(Paused, queue, p.Job, "paused with --here until someone resumes it", p.Since))
			}
		}
	}
	for i := range all {
		all[i].Workers = []string{h.name}
	}
	return all
}

// refusedAt returns when the newest module of a job was refused, or the zero time.
func (h *Host) refusedAt(job string) time.Time {
	if at, ok := h.refused.Load(job); ok {
		return at.(time.Time)
	}
	return time.Time{}
}
