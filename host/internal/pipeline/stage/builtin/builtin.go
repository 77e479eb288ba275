// Package builtin has the host's own stages, and puts those of the features among them.
package builtin

import (
	"context"
	"slices"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/config/resources"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit/merge"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit/merge/mergestage"
	"github.com/guesthand/guesthand/host/internal/pipeline/celeryresults"
	"github.com/guesthand/guesthand/host/internal/pipeline/durable"
	"github.com/guesthand/guesthand/host/internal/pipeline/followup"
	"github.com/guesthand/guesthand/host/internal/pipeline/kvstage"
	"github.com/guesthand/guesthand/host/internal/pipeline/payloads"
	"github.com/guesthand/guesthand/host/internal/pipeline/recording"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/transaction"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// Stores has the places where the stages keep their data. The function that gets a field says what nil means for it.
type Stores struct {
	Counters  func(queue string) *tree.Counters
	Resources resources.Set
	Celery    *celeryresults.Backends
	Journals  func(queue string) (*journal.Store, error)
	Watch     *durable.Watch
	Merges    func(queue string) *merge.Store
	Records   *records.Store
}

// Core is the stages that every worker has.
type Core struct {
	stores       Stores
	transactions *transaction.Transactions
	journals     *durable.Journals
}

// New returns the stages for these stores.
func New(s Stores) *Core {
	transactions := transaction.New(s.Resources)
	mark := func(a *stage.Attempt, h *config.Handler) string { return a.Queue.Host.Stages.Mark(a, h) }
	journals := durable.New(s.Journals, transactions, mark)
	journals.Watch = s.Watch
	return &Core{s, transactions, journals}
}

// LastVersion returns the digest of the module that a durable message last ran on, or "".
func (c *Core) LastVersion(ctx context.Context, a *stage.Attempt) (string, error) {
	return c.journals.LastVersion(ctx, a)
}

// With returns all stages in their order, with each of the added ones at its stage.Place. The order makes sure that:
//   - follow-up messages have their ids, and each stage at BeforeCommit has checked them, before a database commits them;
//   - a journal is opened when the database has said which of its steps are committed;
//   - a journal is kept for the decision that follows from storing Celery's result;
//   - a sender learns the end of a message only when the stages before the commit have stored that end;
//   - stored values follow the final verdict;
//   - the meter sees each run of a module, also if another stage runs the message twice.
func (c *Core) With(added ...stage.Stage) stage.List {
	at := func(place stage.Place) stage.List {
		return slices.DeleteFunc(slices.Clone(added), func(s stage.Stage) bool { return s.Place != place })
	}
	return slices.Concat(
		at(stage.First),
		stage.List{followup.Stage(c.stores.Counters)},
		at(stage.BeforeCommit),
		stage.List{
			c.transactions.Stage(),
			c.stores.Celery.Stage(),
			c.journals.Stage(),
			mergestage.Stage(c.stores.Merges, c.transactions, c.journals),
			recording.Stage(c.stores.Records),
		},
		at(stage.AfterCommit),
		stage.List{kvstage.Stage(), payloads.Stage()},
	)
}
