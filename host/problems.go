package host

import (
	"context"

	"github.com/guesthand/guesthand/host/internal/operations/status"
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
	return status.WithoutHost(ctx, o.ops)
}

// Problems implements Service.
func (h *Host) Problems(ctx context.Context) ([]Problem, error) { return h.status.Problems(ctx) }
