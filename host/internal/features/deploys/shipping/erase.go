package shipping

import (
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

// OwnedJob is a job of a plan.
type OwnedJob struct {
	Job string
	ownership.Owner
	Removed bool
}

// All returns the jobs of all plans, also the removed ones, by their names.
func (o *Owners) All() (all []OwnedJob) {
	for job, found := range o.byJob.Range {
		all = append(all, OwnedJob{job.(string), found.(owned).Owner, found.(owned).removed})
	}
	slices.SortFunc(all, func(a, b OwnedJob) int { return strings.Compare(a.Job, b.Job) })
	return all
}

// End is the removal of a plan's handler, or the taking of its name.
type End struct {
	Job string
	// At is zero if the same customer takes the name after a removal that was reported.
	At time.Time
	// Own is ownership.Owner.OwnRemoval.
	Own bool
}

// OnEnd sets a function that is called for each End. It must return at once.
func (o *Owners) OnEnd(f func(End)) { o.onEnd.Store(&f) }

// noteEnd is called before a record takes effect. A host that reads slowly may never see the removal between two owners.
func (o *Owners) noteEnd(r record.Record) {
	found, _ := o.byJob.Load(r.Job)
	before, known := found.(owned)
	f := o.onEnd.Load()
	switch same := before.ID == r.Owner.ID; {
	case !known || f == nil || (same && (before.removed || r.Serving != 0)):
	case before.removed && before.Pool() == r.Owner.Pool():
		(*f)(End{Job: r.Job})
	default:
		(*f)(End{r.Job, r.Changed, r.Owner.OwnRemoval})
	}
}

// DeployedBy reports whether a token has deployed one of the versions that the store has of a job.
func (s *Shipper) DeployedBy(job, token string) bool {
	r, _ := s.records.of(job)
	return slices.ContainsFunc(r.Versions, func(v record.Version) bool { return v.Token == token })
}

// admitNew is admit for a deploy or a draft. These may also take a name that an erasure has freed, unless a webhook still sends to it.
func (rs *records) admitNew(scope ownership.Scope, r record.Record) error {
	seesAll := scope.OnlyCustomer() == "" // such a token would see what the erasure has left in other queues
	if r.Serving == 0 && r.Owner.Exists() && !config.FeatureSendsTo(rs.config(), r.Job) &&
		rs.customers.ErasedAfter(r.Job, r.Owner.Customer, r.Changed, seesAll) {
		return nil
	}
	return admit(scope, r)
}
