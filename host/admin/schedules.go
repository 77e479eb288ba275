package admin

import (
	"context"
	"net/http"

	"github.com/guesthand/guesthand/host"
)

// started is the answer to a request that sends a schedule's message.
type started struct {
	ID string `json:"id"`
}

// schedules handles GET /v1/schedules.
func (s *Server) schedules(w http.ResponseWriter, r *http.Request) {
	all, err := s.view.Schedules(r.Context())
	respond(s, w, orEmpty(all), err)
}

// runSchedule handles POST /v1/schedules/NAME/run.
func (s *Server) runSchedule(w http.ResponseWriter, r *http.Request) {
	id, err := s.view.RunSchedule(r.Context(), r.PathValue("schedule"))
	respond(s, w, started{id}, err)
}

// Schedules implements Service.
func (c *Client) Schedules(ctx context.Context) ([]host.ScheduleStatus, error) {
	return get[host.ScheduleStatus](ctx, c, "/v1/schedules")
}

// RunSchedule implements Service.
func (c *Client) RunSchedule(ctx context.Context, name string) (string, error) {
	var answer started
	err := c.do(ctx, http.MethodPost, "/v1/schedules/"+segment(name)+"/run", nil, &answer)
	return answer.ID, err
}
