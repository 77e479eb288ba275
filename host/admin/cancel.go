package admin

import (
	"context"
	"net/http"

	"github.com/guesthand/guesthand/host"
)

type cancelResponse struct {
	ID    string         `json:"id"`
	State host.Cancelled `json:"state"`
}

// cancel handles POST /v1/queues/Q/messages/ID/cancel.
func (s *Server) cancel(w http.ResponseWriter, r *http.Request) {
	t := targetOf(r)
	state, err := s.view.Cancel(r.Context(), r.PathValue("queue"), t)
	respond(s, w, cancelResponse{t.ID, state}, err)
}

// Cancel implements Service.
func (c *Client) Cancel(ctx context.Context, queue, id string) (host.Cancelled, error) {
	return c.CancelTarget(ctx, queue, host.Target{ID: id})
}

// CancelTarget is the client's side of the host's method of that name.
func (c *Client) CancelTarget(ctx context.Context, queue string, t host.Target) (host.Cancelled, error) {
	var answer cancelResponse
	err := c.do(ctx, http.MethodPost, targetPath(queue, t, "cancel"), nil, &answer)
	return answer.State, err
}
