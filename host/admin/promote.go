package admin

import (
	"context"
	"net/http"
)

// promote handles POST /v1/queues/Q/messages/ID/promote.
func (s *Server) promote(w http.ResponseWriter, r *http.Request) {
	id := pathName(r, "id")
	respond(s, w, map[string]string{"id": id}, s.view.Promote(r.Context(), r.PathValue("queue"), id))
}

// Promote implements Service.
func (c *Client) Promote(ctx context.Context, queue, id string) error {
	return c.do(ctx, http.MethodPost, "/v1/queues/"+segment(queue)+"/messages/"+segment(id)+"/promote", nil, nil)
}
