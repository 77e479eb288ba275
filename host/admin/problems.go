package admin

import (
	"context"
	"net/http"
	"net/url"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/causes"
	"github.com/guesthand/guesthand/host/internal/api"
)

// causes handles GET /v1/causes?queue=Q.
func (s *Server) causes(w http.ResponseWriter, r *http.Request) {
	cs, err := s.view.Causes(r.Context(), r.URL.Query().Get("queue"))
	respond(s, w, api.ListOf(cs), err)
}

// Problems implements Service.
func (c *Client) Problems(ctx context.Context) ([]host.Problem, error) {
	return get[host.Problem](ctx, c, "/v1/problems")
}

// Causes implements Service.
func (c *Client) Causes(ctx context.Context, queue string) ([]causes.Cause, error) {
	q := url.Values{}
	if queue != "" {
		q.Set("queue", queue)
	}
	return get[causes.Cause](ctx, c, "/v1/causes?"+q.Encode())
}
