package shipping

import (
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/config/whose"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
)

// OwnedJob is a job of a plan.
type OwnedJob struct {
	Job string
	whose.Owner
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

// OnEnd sets a function that is called when the handler of a plan is removed, and when its name is taken. at is the time of that.
// It is zero if the same customer takes the name after a removal that was reported. The function must return at once.
func (o *Owners) OnEnd(f func(job string, at time.Time)) { o.onEnd.Store(&f) }

// noteEnd is called before a record takes effect. A host that reads slowly may never see the removal between two owners.
func (o *Owners) noteEnd(r record.Record) {
	found, _ := o.byJob.Load(r.Job)
	before, known := found.(owned)
	f := o.onEnd.Load()
	switch same := before.ID == r.Owner.ID; {
	case !known || f == nil || (same && (before.removed || r.Serving != 0)):
	case before.removed && before.Customer == r.Owner.Customer:
		(*f)(r.Job, time.Time{})
	default:
		(*f)(r.Job, r.Changed)
	}
}
