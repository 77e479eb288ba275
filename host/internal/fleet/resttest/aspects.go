package resttest

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/features/quota"
	"github.com/guesthand/guesthand/host/internal/features/trees"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/operations"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// Aspect is a part of what it means to be at rest.
type Aspect string

// The aspects that Restless can excuse.
const (
	Queues     Aspect = "the queues"          // no broker has a message; dead letters may stay
	Held       Aspect = "the held messages"   // the host holds no message
	Running    Aspect = "the runs"            // no host counts a run in progress
	Unfinished Aspect = "the unfinished list" // `runs --unfinished` is empty
	Cohorts    Aspect = "the cohorts"         // no member waits
	Trees      Aspect = "the trees"           // the latest trees have ended, or say which runs they lack
	Bytes      Aspect = "the waiting bytes"   // no customer has any
)

// log is the aspect that only ExpectError excuses.
const log Aspect = "the log"

// Service is a *host.Host or an *admin.Client. It names neither, so that the tests inside those packages can use the check.
type Service interface {
	Queues(ctx context.Context) ([]operations.QueueStatus, error)
	Hosts(ctx context.Context) (ask.Gathered[peers.HostStatus], error)
	Handlers(ctx context.Context) ([]plugindir.Status, error)
	Runs(ctx context.Context, f ledger.Filter) ([]ledger.Row, error)
	AllWaiting(ctx context.Context, f ledger.Filter) (ask.Gathered[worker.Waiting], error)
	Cohorts(ctx context.Context) ([]cohort.Status, error)
}

// A Service is also one of these two.
type (
	inProcess interface{ Features() feature.Parts }
	remote    interface {
		Tree(ctx context.Context, q trees.Query) (trees.Tree, error)
		Customers() customers.Remote
	}
)

// question asks a host about one aspect, and describes what is not at rest.
type question struct {
	aspect Aspect
	ask    func(context.Context, Service) ([]string, error)
}

// questions has causes before their effects, so that the dearer questions are usually asked only once.
var questions = []question{
	{Queues, fullQueues}, {Held, heldMessages}, {Running, runsInProgress}, {Unfinished, unfinishedMessages}, {Cohorts, waitingMembers},
	{Trees, openTrees}, {Bytes, waitingBytes},
}

func fullQueues(ctx context.Context, s Service) (found []string, err error) {
	queues, err := s.Queues(ctx)
	for _, q := range queues {
		if q.Error != "" {
			found = append(found, fmt.Sprintf("queue %s cannot be counted: %s", q.Queue, q.Error))
		} else if q.Depth != 0 || q.InFlight != 0 || q.Delayed != 0 {
			found = append(found, fmt.Sprintf("queue %s has %d messages, %d in flight and %d delayed", q.Queue, q.Depth, q.InFlight, q.Delayed))
		}
	}
	return found, err
}

func heldMessages(ctx context.Context, s Service) (found []string, err error) {
	queues, err := s.Queues(ctx)
	for _, q := range queues {
		if q.Here != 0 {
			found = append(found, fmt.Sprintf("it holds %d messages of queue %s", q.Here, q.Queue))
		}
	}
	return found, err
}

func runsInProgress(ctx context.Context, s Service) (found []string, err error) {
	hosts, err := s.Hosts(ctx)
	for _, h := range hosts.Items {
		if h.Running != 0 && !h.Silent { // a silent host has the figures of its last announcement
			found = append(found, fmt.Sprintf("%s counts %d runs in progress", h.Worker, h.Running))
		}
	}
	return found, err
}

func unfinishedMessages(ctx context.Context, s Service) (found []string, err error) {
	all, err := s.AllWaiting(ctx, ledger.Filter{})
	for _, w := range all.Items {
		found = append(found, fmt.Sprintf("message %s of %s/%s is listed as %s after attempt %d", w.ID, w.Queue, w.Job, w.Why, w.Attempt))
	}
	return found, err
}

func waitingMembers(ctx context.Context, s Service) (found []string, err error) {
	all, err := s.Cohorts(ctx)
	for _, c := range all {
		if c.Waiting != 0 {
			found = append(found, fmt.Sprintf("cohort %s is %s, and %d of its %d members wait", c.ID, c.State, c.Waiting, c.Total))
		}
	}
	return found, err
}

// Each tree costs a question to all hosts. So the check takes only the first maxTrees trees that a host's latest maxRuns runs name.
const (
	maxRuns  = 200
	maxTrees = 20
)

func openTrees(ctx context.Context, s Service) (found []string, err error) {
	rows, err := s.Runs(ctx, ledger.Filter{Limit: maxRuns, MaxResult: 1})
	if errors.Is(err, peers.ErrNoLedger) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var marks []string
	for _, r := range rows {
		if r.Tree != "" && len(marks) < maxTrees && !slices.Contains(marks, r.Tree) {
			marks = append(marks, r.Tree)
		}
	}
	for _, mark := range marks {
		tree, err := treeOf(ctx, s, trees.Query{ID: mark})
		if err != nil {
			return found, fmt.Errorf("tree %s: %w", mark, err)
		}
		if saysWhy := len(tree.Silent)+len(tree.Missing) > 0; !tree.Ended && !saysWhy {
			found = append(found, fmt.Sprintf("tree %s is %s, with the jobs %+v", mark, tree.State, tree.Jobs))
		}
	}
	return found, nil
}

func treeOf(ctx context.Context, s Service, q trees.Query) (trees.Tree, error) {
	if h, ok := s.(inProcess); ok {
		return feature.Of[trees.Trees](h.Features()).Tree(ctx, q)
	}
	return s.(remote).Tree(ctx, q)
}

func waitingBytes(ctx context.Context, s Service) (found []string, err error) {
	all, err := bytesOf(ctx, s)
	for customer, n := range all {
		if n != 0 {
			found = append(found, fmt.Sprintf("customer %s has %d bytes waiting", customer, n))
		}
	}
	slices.Sort(found)
	return found, err
}

func bytesOf(ctx context.Context, s Service) (map[string]int64, error) {
	if h, ok := s.(inProcess); ok {
		return feature.Of[quota.Quota](h.Features()).Waiting(), nil
	}
	// Only plans count bytes, and the list of customers reads all dead letters.
	handlers, err := s.Handlers(ctx)
	if err != nil || !slices.ContainsFunc(handlers, func(h plugindir.Status) bool { return h.Plan != "" }) {
		return nil, err
	}
	list, err := s.(remote).Customers().List(ctx, "", "")
	all := map[string]int64{}
	for _, c := range list.Items {
		all[c.Customer] = c.WaitingBytes
	}
	return all, err
}
