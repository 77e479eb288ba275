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
	id := pathName(r, "id")
	state, err := s.view.Cancel(r.Context(), r.PathValue("queue"), id)
	respond(s, w, cancelResponse{id, state}, err)
}

// Cancel implements Service.
func (c *Client) Cancel(ctx context.Context, queue, id string) (host.Cancelled, error) {
	var answer cancelResponse
	err := c.do(ctx, http.MethodPost, "/v1/queues/"+segment(queue)+"/messages/"+segment(id)+"/cancel", nil, &answer)
	return answer.State, err
}
