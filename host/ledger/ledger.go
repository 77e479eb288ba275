// Package ledger is kept only for compatibility, and for the types that the methods of host.Service take and return. It keeps a
// record of every run in a SQLite file.
package ledger

import (
	"context"

	"github.com/guesthand/guesthand/host/internal/ledger"
)

type (
	// Ledger is an open ledger.
	Ledger = ledger.Ledger
	// Options configures a Ledger.
	Options = ledger.Options
	// Row is one run as a host saw it.
	Row = ledger.Row
	// Filter selects rows.
	Filter = ledger.Filter
	// Message is what a run has kept of its message.
	Message = ledger.Message
	// Links leads from a run to other messages and to cohorts.
	Links = ledger.Links
	// Link names a message.
	Link = ledger.Link
	// HistoryFilter selects periods, and says how to add them up.
	HistoryFilter = ledger.HistoryFilter
	// Period is what ended in a minute or an hour.
	Period = ledger.Period
	// Periods adds up periods.
	Periods = ledger.Periods
	// Version is a module that began to serve a job.
	Version = ledger.Version
	// Origin is when the dead letters of a cause began.
	Origin = ledger.Origin
)

// The settlements of a Row.
const (
	Acked        = ledger.Acked
	Retried      = ledger.Retried
	Delayed      = ledger.Delayed
	DeadLettered = ledger.DeadLettered
	Rejected     = ledger.Rejected
	None         = ledger.None
	Failed       = ledger.Failed
	FellBack     = ledger.FellBack
)

// DeadLtr is the settlement of a message that became a dead letter.
//
// Deprecated: Use DeadLettered.
const DeadLtr = DeadLettered

// The steps of a HistoryFilter.
const (
	Minute = ledger.Minute
	Hour   = ledger.Hour
)

// DefaultLimit is the limit of a Filter without one.
const DefaultLimit = ledger.DefaultLimit

// Merged is the outcome of a unique or debounced message in whose place another one runs.
const Merged = ledger.Merged

// Open opens a ledger and creates the file if it is missing.
func Open(ctx context.Context, o Options) (*Ledger, error) { return ledger.Open(ctx, o) }
