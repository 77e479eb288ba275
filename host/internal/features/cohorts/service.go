package cohorts

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// CohortSettings gives its name to the field of NewCohort, which users have.
type CohortSettings = cohort.Settings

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

// Service has the operations on cohorts. host.Host, host.Operations and the API's client implement it. An unknown id is
// drivers.ErrNotFound.
type Service interface {
	// OpenCohort returns drivers.ErrUnsupported if the queue has no store, or while an older host runs.
	OpenCohort(ctx context.Context, c NewCohort) (cohort.Status, error)
	// AddMembers sends messages as members. If the broker fails, they may have been added; repeat the call with the same key.
	AddMembers(ctx context.Context, id string, m NewMembers) (cohort.Added, error)
	// SealCohort lets a cohort end. From then on only its members can add to it.
	SealCohort(ctx context.Context, id string) (cohort.Status, error)
	// CancelCohort makes waiting members end without a run.
	CancelCohort(ctx context.Context, id string) (cohort.Status, error)
	// Cohort describes one cohort.
	Cohort(ctx context.Context, id string) (cohort.Status, error)
	// Cohorts lists up to 100 cohorts of each store, newest first.
	Cohorts(ctx context.Context) ([]cohort.Status, error)
	// Members lists members in the order in which they were added.
	Members(ctx context.Context, id string, f cohort.Filter) (cohort.Members, error)
}

// Deleter is a Service that can delete cohorts.
type Deleter interface {
	DeleteCohort(ctx context.Context, id string) (cohort.Status, error)
}

// OpenCohort implements Service.
func (c *Cohorts) OpenCohort(ctx context.Context, n NewCohort) (cohort.Status, error) {
	if err := cmp.Or(c.site.Known(n.Queue), c.site.CheckProduced(n.Queue, n.Then)); err != nil {
		return cohort.Status{}, err
	}
	if n.Then.ID != "" {
		return cohort.Status{}, fmt.Errorf("a closing message gets its id from its cohort: %w", drivers.ErrInvalid)
	}
	store := c.storeOf(n.Queue)
	if store == nil {
		return cohort.Status{}, cohort.NoStore(n.Queue)
	}
	opened, err := store.Open(ctx, cohort.ID(n.Queue, cmp.Or(n.Key, rand.Text())), n.CohortSettings, cohort.To(n.Queue, n.Then))
	if err == nil && opened.Then != "" && opened.Ended.IsZero() {
		c.labelClosing(ctx, n.Queue, cohort.Closing(opened, n.Then))
	}
	return opened, err
}

// AddMembers implements Service.
func (c *Cohorts) AddMembers(ctx context.Context, id string, m NewMembers) (cohort.Added, error) {
	added, err := inStoreOf(c, id, func(store *cohort.Store) (cohort.Added, error) {
		found, err := store.Get(ctx, id)
		if err != nil {
			return cohort.Added{}, err
		}
		a := cohort.Addition{Key: cmp.Or(m.Key, rand.Text()), Seal: m.Seal}
		for i, one := range m.Messages {
			if err := c.site.CheckProduced(cmp.Or(m.Queue, found.Queue), one); err != nil {
				return cohort.Added{}, cohort.Refuse(drivers.ErrInvalid, "message %d of %d: %v", i+1, len(m.Messages), err)
			}
			a.Messages = append(a.Messages, cohort.To(cmp.Or(m.Queue, found.Queue), one))
		}
		return store.Add(ctx, id, a)
	})
	if cohort.Refused(err) {
		err = fmt.Errorf("%w; no message of this request was sent", err)
	}
	return added, err
}

// SealCohort implements Service.
func (c *Cohorts) SealCohort(ctx context.Context, id string) (cohort.Status, error) {
	return inStoreOf(c, id, func(s *cohort.Store) (cohort.Status, error) { return s.Seal(ctx, id) })
}

// CancelCohort implements Service.
func (c *Cohorts) CancelCohort(ctx context.Context, id string) (cohort.Status, error) {
	return inStoreOf(c, id, func(s *cohort.Store) (cohort.Status, error) { return s.Cancel(ctx, id) })
}

// DeleteCohort implements Deleter.
func (c *Cohorts) DeleteCohort(ctx context.Context, id string) (cohort.Status, error) {
	return inStoreOf(c, id, func(s *cohort.Store) (cohort.Status, error) { return s.Delete(ctx, id) })
}

// Cohort implements Service.
func (c *Cohorts) Cohort(ctx context.Context, id string) (cohort.Status, error) {
	return inStoreOf(c, id, func(s *cohort.Store) (cohort.Status, error) { return s.Get(ctx, id) })
}

// Members implements Service.
func (c *Cohorts) Members(ctx context.Context, id string, f cohort.Filter) (cohort.Members, error) {
	return inStoreOf(c, id, func(s *cohort.Store) (cohort.Members, error) { return s.Members(ctx, id, f) })
}

// Cohorts implements Service.
func (c *Cohorts) Cohorts(ctx context.Context) (all []cohort.Status, err error) {
	for broker, store := range c.stores {
		some, err := store.List(ctx)
		if err != nil {
			return nil, fmt.Errorf("cohorts at broker %s: %w", broker, err)
		}
		all = append(all, some...)
	}
	slices.SortFunc(all, func(a, b cohort.Status) int { return b.Opened.Compare(a.Opened) })
	return all, nil
}

// inStoreOf calls f for each store until one has the cohort. A broker that is away does not hide the cohorts of the others.
func inStoreOf[T any](c *Cohorts, id string, f func(*cohort.Store) (T, error)) (none T, failed error) {
	for _, store := range c.stores {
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
