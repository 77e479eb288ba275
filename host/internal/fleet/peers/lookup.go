package peers

import (
	"context"
	"errors"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// Lookup finds runs and messages in the ledgers, at the brokers and on the other hosts. A running host uses it, and so
// does a command while no host runs.
type Lookup struct {
	Config func() *config.Config
	Ledger *ledger.Ledger // nil if nothing is recorded, or nothing was run yet
	Worker *worker.Worker // nil if no host runs
	Peers  ask.Peers
	Queue  func(ctx context.Context, name string) (drivers.Queue, error)
	Pauses func() (*worker.Pauses, error)
	Finder ownership.Finder
	Ends   *Ends // nil if no host runs
	// Censuses may be nil. No message then counts as gone.
	Censuses *Censuses
	// Unsent reports whether a message that has a label already may still be on its way to the broker. It may be nil.
	Unsent func(ctx context.Context, queue, id string) bool
	// Kept returns the store that has the results of a queue, or nil.
	Kept func(queue string) *resultstore.Store
	// Older reports whether a host of an older version, which keeps no results, takes messages of the queue.
	Older func(ctx context.Context, queue string) bool
}

// ErrNoLedger is the answer to questions about runs if none are recorded.
var ErrNoLedger = errors.New(`no runs are recorded, because [ledger] driver is "none"`)

// Answer answers the questions of other hosts about runs and messages.
func (l Lookup) Answer(ctx context.Context, q ask.Question) (any, error) {
	var answer any
	var err error
	switch {
	case q.Runs != nil:
		f := *q.Runs
		f.Since = q.Here(f.Since)
		f.OrAlias = q.OrAlias
		answer, err = l.Runs(ctx, f)
	case q.Waiting != nil:
		answer, err = l.known(ctx, *q.Waiting)
	default:
		answer, err = l.last(ctx, q.Queue, q.Job, q.Last, q.MaxResult)
	}
	if errors.Is(err, ErrNoLedger) {
		return []any{}, nil
	}
	return answer, err
}
