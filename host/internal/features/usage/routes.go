package usage

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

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
	own := c.OwnHandlers(r.Host)
	q.Visible = func(a meter.Account) bool {
		if only := c.Scope.OnlyCustomer(); only != "" && a.Customer != only { // the job's name may have belonged to another customer
			return false
		}
		if a.Queue == "" { // a start belongs to a handler, and to no queue
			return own(a.Job)
		}
		return c.Covers(a.Queue, a.Job)
	}
	report, err := s.Usage(r.Context(), q)
	report.Silent = api.WithoutReasons(report.Silent) // they name brokers and files
	return report, err
}
