// Package builtin has the list of the stages that every message passes.
package builtin

import (
	"github.com/guesthand/guesthand/host/internal/admit/merge"
	"github.com/guesthand/guesthand/host/internal/admit/merge/mergestage"
	"github.com/guesthand/guesthand/host/internal/capability/kv/kvstage"
	"github.com/guesthand/guesthand/host/internal/celeryresults"
	"github.com/guesthand/guesthand/host/internal/cohort/cohortstage"
	"github.com/guesthand/guesthand/host/internal/durable"
	"github.com/guesthand/guesthand/host/internal/followup"
	"github.com/guesthand/guesthand/host/internal/followup/tree"
	"github.com/guesthand/guesthand/host/internal/kept"
	"github.com/guesthand/guesthand/host/internal/meter"
	"github.com/guesthand/guesthand/host/internal/outbound/resources"
	"github.com/guesthand/guesthand/host/internal/payloads"
	"github.com/guesthand/guesthand/host/internal/recording"
	"github.com/guesthand/guesthand/host/internal/shipping/canary"
	"github.com/guesthand/guesthand/host/internal/shipping/usage"
	"github.com/guesthand/guesthand/host/internal/stage"
	"github.com/guesthand/guesthand/host/internal/transaction"
	"github.com/guesthand/guesthand/host/journal"
	"github.com/guesthand/guesthand/host/records"
)

// Stores has the places where the features keep their data. The function that gets a field says what nil means for it.
type Stores struct {
	Counters  func(queue string) *tree.Counters
	Cohorts   cohortstage.Cohorts
	Resources resources.Set
	Celery    *celeryresults.Backends
	Journals  func(queue string) (*journal.Store, error)
	Merges    func(queue string) *merge.Store
	Records   *records.Store
	Kept      func(queue string) *kept.Store
	Canaries  *canary.Table
	Hosts     func(queue string) int
	Usage     *usage.Meter
	Meter     *meter.Meter
}

// Stages returns the stages in their order. The order makes sure that:
//   - follow-up messages have their ids, and a cohort has agreed to take them, before a database commits them;
//   - a journal is opened when the database has said which of its steps are committed;
//   - a journal is kept for the decision that follows from storing Celery's result;
//   - a sender learns the end of a member only when its cohort has counted that end;
//   - stored values follow the final verdict;
//   - the meter sees each run of a module, also if another stage runs the message twice.
func Stages(s Stores) stage.List {
	transactions := transaction.New(s.Resources)
	journals := durable.New(s.Journals, transactions, s.Cohorts.Mark)
	return stage.List{
		canary.Stage(s.Canaries, canary.Options{LastVersion: journals.LastVersion, Resources: s.Resources, Hosts: s.Hosts}),
		usage.Stage(s.Usage),
		followup.Stage(s.Counters),
		s.Cohorts.Stage(),
		transactions.Stage(),
		s.Celery.Stage(),
		journals.Stage(),
		mergestage.Stage(s.Merges, transactions, journals),
		recording.Stage(s.Records),
		kept.Stage(s.Kept),
		kvstage.Stage(),
		meter.Stage(s.Meter),
		payloads.Stage(),
	}
}
