package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/meter"
	"github.com/guesthand/guesthand/host/internal/service"
)

// usage handles GET /v1/usage?month=2026-01&by=job,customer.
func (s *Server) usage(w http.ResponseWriter, r *http.Request) {
	q, err := meter.QueryOf(r.URL.Query())
	if err := cmp.Or(err, q.Validate()); err != nil {
		s.fail(w, http.StatusBadRequest, err)
		return
	}
	report, err := s.view.Usage(r.Context(), q)
	respond(s, w, report, err)
}

func (v view) Usage(ctx context.Context, q meter.Query) (meter.Report, error) {
	metered, ok := v.host.(service.Metered)
	if !ok {
		return meter.Report{}, fmt.Errorf("this host does not measure processor time: %w", drivers.ErrUnsupported)
	}
	c := callerIn(ctx)
	if !c.limited() {
		return metered.Usage(ctx, q)
	}
	own := v.ownHandlers(ctx)
	q.Visible = func(a meter.Account) bool {
		if only := c.scope.OnlyCustomer(); only != "" && a.Customer != only { // the job's name may have belonged to another customer
			return false
		}
		if a.Queue == "" { // a start belongs to a handler, and to no queue
			return own(a.Job)
		}
		return c.covers(a.Queue, a.Job)
	}
	report, err := metered.Usage(ctx, q)
	report.Silent = withoutReasons(report.Silent) // they name brokers and files
	return report, err
}

// Usage adds up the processor time of handlers on all hosts, for the commands. Its types are internal, and may change.
func (c *Client) Usage(ctx context.Context, q meter.Query) (report meter.Report, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/usage?"+q.Values().Encode(), nil, &report)
	return report, err
}
