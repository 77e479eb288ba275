package host

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/cohort"
)

// The fields of these types are those of /v1/cohorts in docs/reference/api.md.
type (
	// Cohort describes messages that are counted together.
	Cohort = cohort.Status
	// CohortSettings are a cohort's Name and Timeout, and whether dead letters Hold back its end.
	CohortSettings = cohort.Settings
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

// NewCohort describes a cohort to open.
type NewCohort struct {
	CohortSettings
	Queue string          // of the closing message, and of members that name no other
	Key   string          // may be ""; the same key and queue open the same cohort
	Then  drivers.Message // the closing message; without a job there is none
}

// NewMembers are messages that join a cohort together, or not at all.
type NewMembers struct {
	Queue    string // "": that of the cohort
	Key      string // may be ""; a second call with the same key adds nothing
	Messages []drivers.Message
	Seal     bool // these are the last ones
}

// CohortService has the operations on cohorts. Host, Operations and the API's client implement it. An unknown id is
// drivers.ErrNotFound.
type CohortService interface {
	// OpenCohort returns drivers.ErrUnsupported if the queue has no store, or while an older host runs.
	OpenCohort(ctx context.Context, c NewCohort) (Cohort, error)
	// AddMembers sends messages as members. If the broker fails, they may have been added; repeat the call with the same key.
	AddMembers(ctx context.Context, id string, m NewMembers) (Added, error)
	// SealCohort lets a cohort end. From then on only its members can add to it.
	SealCohort(ctx context.Context, id string) (Cohort, error)
	// CancelCohort makes waiting members end without a run.
	CancelCohort(ctx context.Context, id string) (Cohort, error)
	// Cohort describes one cohort.
	Cohort(ctx context.Context, id string) (Cohort, error)
	// Cohorts lists up to 100 cohorts of each store, newest first.
	Cohorts(ctx context.Context) ([]Cohort, error)
	// Members lists members in the order in which they were added.
	Members(ctx context.Context, id string, f MemberFilter) (Members, error)
}

var _ CohortService = (*Operations)(nil)

// OpenCohort implements CohortService.
func (o *Operations) OpenCohort(ctx context.Context, c NewCohort) (Cohort, error) {
	if err := cmp.Or(o.brokers.known(c.Queue), o.checkProduced(c.Queue, c.Then)); err != nil {
		return Cohort{}, err
	}
	if c.Then.ID != "" {
		return Cohort{}, fmt.Errorf("a closing message gets its id from its cohort: %w", drivers.ErrInvalid)
	}
	store := o.cohortsOf(c.Queue)
	if store == nil {
		return Cohort{}, cohort.NoStore(c.Queue)
	}
	opened, err := store.Open(ctx, cohort.ID(c.Queue, cmp.Or(c.Key, rand.Text())), c.CohortSettings, cohort.To(c.Queue, c.Then))
	if err == nil && opened.Then != "" && opened.Ended.IsZero() {
		o.labelClosing(ctx, c.Queue, cohort.Closing(opened, c.Then))
	}
	return opened, err
}

// AddMembers implements CohortService.
func (o *Operations) AddMembers(ctx context.Context, id string, m NewMembers) (Added, error) {
	added, err := inStoreOf(o, id, func(store *cohort.Store) (Added, error) {
		c, err := store.Get(ctx, id)
		if err != nil {
			return Added{}, err
		}
		a := cohort.Addition{Key: cmp.Or(m.Key, rand.Text()), Seal: m.Seal}
		for i, one := range m.Messages {
			if err := o.checkProduced(cmp.Or(m.Queue, c.Queue), one); err != nil {
				return Added{}, cohort.Refuse(drivers.ErrInvalid, "message %d of %d: %v", i+1, len(m.Messages), err)
			}
			a.Messages = append(a.Messages, cohort.To(cmp.Or(m.Queue, c.Queue), one))
		}
		return store.Add(ctx, id, a)
	})
	if cohort.Refused(err) {
		err = fmt.Errorf("%w; no message of this request was sent", err)
	}
	return added, err
}

// SealCohort implements CohortService.
func (o *Operations) SealCohort(ctx context.Context, id string) (Cohort, error) {
	return inStoreOf(o, id, func(s *cohort.Store) (Cohort, error) { return s.Seal(ctx, id) })
}

// CancelCohort implements CohortService.
func (o *Operations) CancelCohort(ctx context.Context, id string) (Cohort, error) {
	return inStoreOf(o, id, func(s *cohort.Store) (Cohort, error) { return s.Cancel(ctx, id) })
}

// DeleteCohort removes a cohort with the results of its members, and returns what it was. If the cohort has not ended, the
// error is drivers.ErrInvalid.
func (o *Operations) DeleteCohort(ctx context.Context, id string) (Cohort, error) {
	return inStoreOf(o, id, func(s *cohort.Store) (Cohort, error) { return s.Delete(ctx, id) })
}

// Cohort implements CohortService.
func (o *Operations) Cohort(ctx context.Context, id string) (Cohort, error) {
	return inStoreOf(o, id, func(s *cohort.Store) (Cohort, error) { return s.Get(ctx, id) })
}

// Members implements CohortService.
func (o *Operations) Members(ctx context.Context, id string, f MemberFilter) (Members, error) {
	return inStoreOf(o, id, func(s *cohort.Store) (Members, error) { return s.Members(ctx, id, f) })
}

// Cohorts implements CohortService.
func (o *Operations) Cohorts(ctx context.Context) (all []Cohort, err error) {
	for broker, store := range o.cohorts {
		some, err := store.List(ctx)
		if err != nil {
			return nil, fmt.Errorf("cohorts at broker %s: %w", broker, err)
		}
		all = append(all, some...)
	}
	slices.SortFunc(all, func(a, b Cohort) int { return b.Opened.Compare(a.Opened) })
	return all, nil
}

// inStoreOf calls f for each store until one has the cohort. A broker that is away does not hide the cohorts of the others.
func inStoreOf[T any](o *Operations, id string, f func(*cohort.Store) (T, error)) (none T, failed error) {
	for _, store := range o.cohorts {
		switch answer, err := f(store); {
		case errors.Is(err, drivers.ErrNotFound):
		case err == nil, cohort.Refused(err):
			return answer, err
		default:
			failed = err
		}
	}
	return none, cmp.Or(failed, cohort.Unknown(id))
}
