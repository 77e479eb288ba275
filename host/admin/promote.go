package admin

import (
	"context"
	"net/http"

	"github.com/guesthand/guesthand/host"
)

// promote handles POST /v1/queues/Q/messages/ID/promote.
func (s *Server) promote(w http.ResponseWriter, r *http.Request) {
	t := targetOf(r)
	respond(s, w, map[string]string{"id": t.ID}, s.view.Promote(r.Context(), r.PathValue("queue"), t))
}

// Promote implements Service.
func (c *Client) Promote(ctx context.Context, queue, id string) error {
	return c.PromoteTarget(ctx, queue, host.Target{ID: id})
}

// PromoteTarget is the client's side of the host's method of that name.
func (c *Client) PromoteTarget(ctx context.Context, queue string, t host.Target) error {
	return c.do(ctx, http.MethodPost, targetPath(queue, t, "promote"), nil, nil)
}
