package host

import (
	"context"

	"github.com/guesthand/guesthand/host/internal/features/cohorts"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// The fields of these types are those of /v1/cohorts in docs/reference/api.md.
type (
	// CohortService has the operations on cohorts. Host, Operations and the API's client implement it.
	CohortService = cohorts.Service
	// Cohort describes messages that are counted together.
	Cohort = cohort.Status
	// CohortSettings are a cohort's Name and Timeout, and whether dead letters Hold back its end.
	CohortSettings = cohort.Settings
	// NewCohort describes a cohort to open: its CohortSettings, its Queue, a Key by which the call can be repeated, and the closing
	// message, Then.
	NewCohort = cohorts.NewCohort
	// NewMembers are Messages for a Queue that join a cohort together, or not at all. With a Key the call can be repeated, and
	// with Seal they are the last ones.
	NewMembers = cohorts.NewMembers
	// Added says which numbers new members got.
	Added = cohort.Added
	// MemberFilter selects members by their State, From a number on, up to a Limit.
	MemberFilter = cohort.Filter
	// Members is a part of a list of members: its Items, and where the Next part begins.
	Members = cohort.Members
)

// MaxMembers is the size of the largest cohort.
const MaxMembers = cohort.MaxMembers

// ErrCohortClosed is the answer of a cohort that is sealed or has ended.
var ErrCohortClosed = cohort.ErrClosed

var _ CohortService = (*Operations)(nil)

func (o *Operations) cohorts() *cohorts.Cohorts { return feature.Of[cohorts.Cohorts](o.Features()) }

// OpenCohort implements CohortService.
func (o *Operations) OpenCohort(ctx context.Context, c NewCohort) (Cohort, error) {
	return o.cohorts().OpenCohort(ctx, c)
}

// AddMembers implements CohortService.
func (o *Operations) AddMembers(ctx context.Context, id string, m NewMembers) (Added, error) {
	return o.cohorts().AddMembers(ctx, id, m)
}

// SealCohort implements CohortService.
func (o *Operations) SealCohort(ctx context.Context, id string) (Cohort, error) {
	return o.cohorts().SealCohort(ctx, id)
}

// CancelCohort implements CohortService.
func (o *Operations) CancelCohort(ctx context.Context, id string) (Cohort, error) {
	return o.cohorts().CancelCohort(ctx, id)
}

// DeleteCohort removes a cohort with the results of its members, and returns what it was. If the cohort has not ended, and
// the store has room for it to end, the error is drivers.ErrInvalid.
func (o *Operations) DeleteCohort(ctx context.Context, id string) (Cohort, error) {
	return o.cohorts().DeleteCohort(ctx, id)
}

// Cohort implements CohortService.
func (o *Operations) Cohort(ctx context.Context, id string) (Cohort, error) {
	return o.cohorts().Cohort(ctx, id)
}

// Members implements CohortService.
func (o *Operations) Members(ctx context.Context, id string, f MemberFilter) (Members, error) {
	return o.cohorts().Members(ctx, id, f)
}

// Cohorts implements CohortService.
func (o *Operations) Cohorts(ctx context.Context) ([]Cohort, error) {
	return o.cohorts().Cohorts(ctx)
}
