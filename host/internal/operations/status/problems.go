package status

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/disk"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/resources"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/operations"
	"github.com/guesthand/guesthand/host/internal/store/causes"
	"github.com/guesthand/guesthand/host/internal/store/problems"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

// WithoutHost lists the problems for a command while no host runs.
func WithoutHost(ctx context.Context, o *operations.Operations) ([]problems.Problem, error) {
	queues, err := o.Queues(ctx)
	if err != nil {
		return nil, err
	}
	all := []problems.Problem{problems.New(problems.NoHost, "", "", "no host is running on "+o.Config().Data, time.Time{})}
	others := peers.Take(ctx, o.Peers)
	all = slices.Concat(all, queueProblems(queues, nil, nil), others.Problems(), others.Notes())
	for _, q := range queues {
		if q.Dead == 0 {
			continue
		}
		list, err := o.DeadSite().Causes(ctx, q.Queue, dead.Filter{})
		if err != nil {
			return nil, err
		}
		all = append(all, ofCauses(list)...)
	}
	return problems.ByUrgency(all), nil
}

// Problems lists the problems of all hosts, the most urgent first.
func (h *Host) Problems(ctx context.Context) ([]problems.Problem, error) {
	h.shipping.Audit(ctx)
	others := h.takeSurvey(ctx)
	h.states.expire()
	queues, away := h.brokerStates(ctx)
	if err := h.indexDead(ctx, queues, true); err != nil {
		return nil, err
	}
	list := append(h.problems(queues, away, others), problems.ByUrgency(h.allNotes(others))...)
	return list, addBeginnings(ctx, h.Ledger, list)
}

// allNotes lists the notes of each host.
func (h *Host) allNotes(others *peers.Survey) []problems.Problem {
	return slices.DeleteFunc(append(h.notes(), others.Notes()...), h.acknowledged.Covers)
}

// takeSurvey asks the other hosts for their reports, and finds the hosts that are too old.
func (h *Host) takeSurvey(ctx context.Context) *peers.Survey {
	var older []problems.Problem
	var reading sync.WaitGroup
	reading.Go(func() { older = h.OlderHosts(ctx) })
	s := peers.Take(ctx, h.Peers, h.Report())
	reading.Wait()
	s.Older = older
	h.learnAcknowledged(s)
	return s
}

// problems returns the problems of all hosts, and the causes of the dead letters that were read so far.
func (h *Host) problems(queues []operations.QueueStatus, away map[string]error, others *peers.Survey) []problems.Problem {
	return problems.ByUrgency(h.ofEachHost(queues, away, others))
}

// ofEachHost is problems before those of several hosts are joined.
func (h *Host) ofEachHost(queues []operations.QueueStatus, away map[string]error, others *peers.Survey) []problems.Problem {
	list := slices.Concat(queueProblems(queues, away, h.Brokers.Faults()), h.ownProblems(away),
		slices.DeleteFunc(others.Problems(), h.acknowledged.Covers))
	for _, q := range queues {
		if q.Dead > 0 && q.Error == "" {
			browse := h.Worker.QueueInfo(q.Queue).Caps.BrowseDead
			list = append(list, ofIndex(q.Queue, q.Dead, h.dead[q.Queue].Known(), browse)...)
		}
	}
	for i, p := range list {
		if p.Owner == "" && slices.Contains(ofScripts, p.Kind) {
			if owner := h.shipping.Owners.Of(p.Job).Customer; !causes.HasOthersThan(p.Cause, owner) { // the owner cannot fix a wrong address
				list[i].Owner = owner
			}
		}
	}
	return list
}

// ofScripts are the kinds of problems that a job's customer can cause. For a broken module, only the host that has tried it knows that.
var ofScripts = []problems.ProblemKind{problems.Failing, problems.Refused, problems.Starting, problems.Lacking, problems.DeadLetter,
	problems.NoHandler, problems.Paused, problems.Stuck, problems.Interrupted, problems.Unscheduled}

// queueProblems lists the pauses of all hosts that have no end, and a queue of each broker that cannot count its
// messages, unless the broker is known to be away, or the queue has vanished.
func queueProblems(queues []operations.QueueStatus, away map[string]error, known faults) (all []problems.Problem) {
	listed := map[string]bool{}
	for _, q := range queues {
		if q.Error != "" && !listed[q.Broker] && away[q.Broker] == nil && !known.missing(q.Queue) {
			listed[q.Broker] = true
			all = append(all, problems.New(problems.BrokerAway, q.Queue, "", fmt.Sprintf("broker %s: %s", q.Broker, q.Error), time.Time{}))
		}
		for _, p := range q.Pauses {
			if p.Until.IsZero() && !p.ByHandler && !p.Here {
				paused := problems.New(problems.Paused, q.Queue, p.Job, "paused until someone resumes it", p.Since)
				if q.Unshared != "" {
					paused.Text += ", but on no other host, because " + q.Unshared
				}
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
func (h *Host) ownProblems(away map[string]error) []problems.Problem {
	known := faults(h.Brokers.Faults())
	stuck := slices.DeleteFunc(h.StuckProblems(away), func(p problems.Problem) bool { return known.missing(p.Queue) })
	all := slices.Concat(known.problems(), ofHandlers(h.Worker, h.refusedAt, h.shipping.Owners.Of), stuck, ofDatabases(h.Resources),
		h.Features().Problems(away), h.Stores.Problems(), h.Journals.Watch.Problems(), h.diskProblems())
	all = append(all, ofBrokers(away, h.Lists.Failures(), h.Config().Store.Broker)...)
	all = append(all, h.backlogProblems()...)
	for queue := range h.Config().Queues {
		for _, p := range h.Worker.Pauses.Of(queue) {
			if p.Here && p.Until.IsZero() {
				all = append(all, problems.New(problems.Paused, queue, p.Job, "paused with --here until someone resumes it", p.Since))
			}
		}
	}
	for i := range all {
		all[i].Workers = []string{h.Name()}
	}
	return slices.DeleteFunc(all, h.acknowledged.Covers)
}

// ofBrokers lists the brokers that do not answer, and the brokers whose lists cannot be read. store is the broker of [store].
func ofBrokers(away map[string]error, unread map[string]sharedlist.Failure, store string) (all []problems.Problem) {
	usesCopy := func(f sharedlist.Failure) string {
		return "the host uses its last copy of these lists: " + strings.Join(f.Lists, "; ")
	}
	for broker, err := range away {
		p := problems.New(problems.BrokerAway, "", "", fmt.Sprintf("broker %s: %v", broker, err), time.Time{})
		if broker == store {
			p.Text += "; it is the store, so durable runs and messages with limits wait"
		}
		if f, failed := unread[broker]; failed {
			p.Text += "; " + usesCopy(f)
		}
		all = append(all, p)
	}
	for broker, f := range unread {
		if away[broker] == nil {
			all = append(all, problems.New(problems.Unread, "", "", fmt.Sprintf("broker %s: %v; %s", broker, f.Err, usesCopy(f)), f.Since))
		}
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

// ofDatabases lists what stops or slows the handlers that have a database.
func ofDatabases(databases resources.Set) (all []problems.Problem) {
	for _, db := range databases {
		state := db.State()
		for _, found := range state.Problems {
			p := problems.New(problems.Database, "", "", db.String()+" "+found.What, found.Since.UTC()) // the same problem, whatever the latest cause is
			p.Text += ": " + found.Cause
			p.Count = state.Waiting
			all = append(all, p)
		}
	}
	return all
}

// FullDisk returns an error if the disk of the data directory, the ledger or an embedded broker is full.
func FullDisk(c *config.Config) error {
	dirs := []string{c.Data}
	if c.Ledger.Driver != "none" {
		dirs = append(dirs, filepath.Dir(c.Ledger.Path))
	}
	for _, name := range slices.Sorted(maps.Keys(c.Brokers)) {
		if dir := c.Brokers[name].Dir(); dir != "" {
			dirs = append(dirs, dir)
		}
	}
	for _, dir := range dirs {
		if err := disk.Full(dir); err != nil {
			return err
		}
	}
	return nil
}

// diskProblems reports a full disk, and a ledger that cannot write, for example because of a quota.
func (h *Host) diskProblems() []problems.Problem {
	const loss = "runs wait in memory, and are dropped when too many wait or the host stops"
	var text string
	c, trouble := h.Config(), h.Ledger.Trouble()
	switch full := FullDisk(c); {
	case full != nil && trouble.Err != nil:
		text = fmt.Sprintf("%v. The ledger cannot write: %s", full, loss)
	case full != nil:
		text = full.Error()
	case trouble.Err != nil:
		text = fmt.Sprintf("the ledger cannot write to %s: %v; check its disk, quota and permissions. Until then, %s", c.Ledger.Path, trouble.Err, loss)
	default:
		return nil
	}
	return []problems.Problem{problems.New(problems.Disk, "", "", text, trouble.Since)}
}
