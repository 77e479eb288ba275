package engine

import (
	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/cohort"
)

// cohortFinder is an Outbox of a running host.
type cohortFinder interface {
	Cohorts(queue string) *cohort.Store
}

func (r *runner) Cohorts() *cohort.Store {
	if f, ok := r.Outbox.(cohortFinder); ok {
		return f.Cohorts(r.Queue)
	}
	return nil
}

// Identity covers more than the id, because producers may use an id twice.
func (r *runner) Identity() string {
	member, _ := r.Header(abi.HeaderCohortMember)
	parts := []string{r.Queue, r.call().job(), r.ID, member, string(r.Payload)}
	if r.Mark != "" { // the journals and records of released hosts have none
		parts = append(parts, r.Mark)
	}
	return cohort.ID(parts...)
}
