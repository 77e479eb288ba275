package admin

import (
	"context"
	"net/http"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/features/schedules"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// Schedules implements Service.
func (c *Client) Schedules(ctx context.Context) ([]host.ScheduleStatus, error) {
	return get[host.ScheduleStatus](ctx, c, "/v1/schedules")
}

// RunSchedule implements Service.
func (c *Client) RunSchedule(ctx context.Context, name string) (string, error) {
	var answer api.Started
	err := c.do(ctx, http.MethodPost, "/v1/schedules/"+segment(name)+"/run", nil, &answer)
	return answer.ID, err
}

// StoredSchedules has the operations on one stored schedule, for the commands. Its types are internal, and may change.
func (c *Client) StoredSchedules() schedules.Remote { return schedules.Remote{Do: c.do} }
