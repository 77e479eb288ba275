// Package service has the calls that the API and the commands need beyond host.Service.
//
// host.Service is released, so it cannot get new methods. Each later call has a small interface here. host.Operations and the API's
// client implement all of them, but a Service of another program may not.
package service

import (
	"context"
	"fmt"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/operations"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// released is the part of host.Service on which the later calls fall back.
type released interface {
	Cancel(ctx context.Context, queue, id string) (operations.Cancelled, error)
	Promote(ctx context.Context, queue, id string) error
	Causes(ctx context.Context, queue string) ([]causes.Cause, error)
	Dead(ctx context.Context, queue string) (drivers.DeadLetters, error)
}

// Awaiter is a Service that keeps results for their senders.
type Awaiter interface {
	Await(ctx context.Context, r resultstore.Ref) (*ledger.Row, error)
}

// Backlogger is a Service that lists the messages which wait at a queue's broker.
type Backlogger interface {
	Backlog(ctx context.Context, q peers.BacklogQuery) (peers.Backlog, error)
}

// DeadFilterer is a Service that selects dead letters by their job and their customer.
type DeadFilterer interface {
	EachDead(ctx context.Context, queue string, f dead.Filter, after string, visit func(drivers.DeadLetter) bool) error
	CausesOf(ctx context.Context, queue string, f dead.Filter) ([]causes.Cause, error)
}

// DeadFiltererOf returns s if it is a DeadFilterer. Otherwise it returns one that refuses every filter but the empty one.
func DeadFiltererOf(s released) DeadFilterer {
	if f, ok := s.(DeadFilterer); ok {
		return f
	}
	return unfiltered{s}
}

type unfiltered struct{ s released }

var errNoFilter = fmt.Errorf("this program cannot select dead letters by job or customer: %w", drivers.ErrUnsupported)

func (u unfiltered) EachDead(ctx context.Context, queue string, f dead.Filter, after string, visit func(drivers.DeadLetter) bool) error {
	if f != (dead.Filter{}) {
		return errNoFilter
	}
	d, err := u.s.Dead(ctx, queue)
	if err != nil {
		return err
	}
	return dead.Read(ctx, d, after, visit)
}

func (u unfiltered) CausesOf(ctx context.Context, queue string, f dead.Filter) ([]causes.Cause, error) {
	if f != (dead.Filter{}) {
		return nil, errNoFilter
	}
	return u.s.Causes(ctx, queue)
}

// Targeter is a Service that can tell messages with the same id apart.
type Targeter interface {
	CancelTarget(ctx context.Context, queue string, t worker.Target) (operations.Cancelled, error)
	PromoteTarget(ctx context.Context, queue string, t worker.Target) error
}

// TargeterOf returns s if it is a Targeter. Otherwise it returns a Targeter that passes on targets with only an id, and refuses
// all other targets with drivers.ErrUnsupported.
func TargeterOf(s released) Targeter {
	if t, ok := s.(Targeter); ok {
		return t
	}
	return byID{s}
}

// byID is the Targeter of a Service that knows only ids.
type byID struct{ s released }

var errOnlyIDs = fmt.Errorf("this program finds messages only by their id, not by job, ticket or entry: %w", drivers.ErrUnsupported)

func (b byID) CancelTarget(ctx context.Context, queue string, t worker.Target) (operations.Cancelled, error) {
	if t.Narrow() {
		return "", errOnlyIDs
	}
	return b.s.Cancel(ctx, queue, t.ID)
}

func (b byID) PromoteTarget(ctx context.Context, queue string, t worker.Target) error {
	if t.Narrow() {
		return errOnlyIDs
	}
	return b.s.Promote(ctx, queue, t.ID)
}
