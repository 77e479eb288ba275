package admin

import (
	"context"
	"net/http"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// causes handles GET /v1/causes?queue=Q&job=J&customer=C.
func (s *Server) causes(w http.ResponseWriter, r *http.Request) {
	f, err := callerOf(r).letterFilter(r.URL.Query())
	if err != nil {
		s.fail(w, statusOf(err), err)
		return
	}
	cs, err := s.view.Causes(r.Context(), r.URL.Query().Get("queue"), f)
	respond(s, w, api.ListOf(cs), err)
}

// Problems implements Service.
func (c *Client) Problems(ctx context.Context) ([]host.Problem, error) {
	return get[host.Problem](ctx, c, "/v1/problems")
}

// Causes implements Service.
func (c *Client) Causes(ctx context.Context, queue string) ([]causes.Cause, error) {
	return c.CausesOf(ctx, queue, dead.Filter{})
}

// CausesOf is the client's side of the host's method of that name.
func (c *Client) CausesOf(ctx context.Context, queue string, f dead.Filter) ([]causes.Cause, error) {
	q := letterQuery(f)
	if queue != "" {
		q.Set("queue", queue)
	}
	return get[causes.Cause](ctx, c, "/v1/causes?"+q.Encode())
}
