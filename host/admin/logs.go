package admin

import (
	"context"
	"net/http"

	"github.com/guesthand/guesthand/host/internal/fleet/runlog"
)

// logs handles GET /v1/logs?job=JOB&level=warn.
func (s *Server) logs(w http.ResponseWriter, r *http.Request) {
	q, err := runlog.QueryOf(r.URL.Query())
	if err != nil {
		s.fail(w, http.StatusBadRequest, err)
		return
	}
	page, err := runlog.Runs(s.view.AllRuns).Read(r.Context(), q)
	respond(s, w, page, err)
}

// Logs returns the lines that handlers have logged on all hosts, for the commands. Its types are internal, and may change.
func (c *Client) Logs(ctx context.Context, q runlog.Query) (page runlog.Page, err error) {
	err = c.do(ctx, http.MethodGet, "/v1/logs?"+q.Values().Encode(), nil, &page)
	return page, err
}
