package usage

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

var routes = []api.Route{
	{Pattern: "GET /v1/usage", Roles: api.Read, Reach: api.ByJob, Handle: answer, Operation: api.Operation{
		ID: "getUsage", Summary: "The processor time of jobs and customers, on all hosts", Answer: meter.Report{},
		Parameters: "month since until by top queue job customer", Own: map[string]api.Parameter{
			"month": api.Query("string", "A calendar month in UTC, such as 2026-01, or this or last"),
			"top":   api.Query("integer", "The most items; all by default"),
		}}},
}

// Service is a host that adds up the processor time of handlers.
type Service interface {
	Usage(ctx context.Context, q meter.Query) (meter.Report, error)
}

func answer(r *api.Request) (any, error) {
	q, err := meter.QueryOf(r.URL.Query())
	if err := cmp.Or(err, q.Validate()); err != nil {
		return nil, api.WithStatus(http.StatusBadRequest, err)
	}
	s, ok := r.Host.(Service)
	if !ok {
		return nil, fmt.Errorf("this host does not measure processor time: %w", drivers.ErrUnsupported)
	}
	c := r.Caller
	if !c.Limited() {
		return s.Usage(r.Context(), q)
	}
	q.Visible, q.Present = VisibleTo(c, r.Host), c.Scope.OnlyCustomer() != ""
	report, err := s.Usage(r.Context(), q)
	report.Silent = api.WithoutReasons(report.Silent) // they name brokers and files
	return report, err
}

// VisibleTo returns a meter.Query.Visible for a caller. host is that of api.Caller.OwnHandlers.
func VisibleTo(c api.Caller, host any) func(meter.Account) bool {
	named := api.Caller{Places: c.Places}
	own := named.OwnHandlers(host)
	return func(a meter.Account) bool {
		if only := c.Scope.OnlyCustomer(); only != "" && a.Customer != only { // the job's name may have belonged to another customer
			return false
		}
		// The job of a draft may never get an owner. A handler that has moved into the caller's plans brings its usage along.
		inPlans := len(c.Scope.Plans) == 0 || slices.Contains(c.Scope.Plans, a.Plan) ||
			(c.Owns(a.Job) && (a.Plan == "" || c.OwnerOf(a.Job).Customer == a.Customer))
		if a.Queue == "" { // a start belongs to a handler, and to no queue
			return inPlans && own(a.Job)
		}
		return inPlans && named.Covers(a.Queue, a.Job)
	}
}
