package host

import (
	"context"

	"github.com/guesthand/guesthand/host/internal/features/schedules"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

// ScheduleStatus is one line of `guesthand schedules`. Its fields are those of /v1/schedules in docs/reference/api.md.
type ScheduleStatus = schedules.Status

var _ schedules.Service = Service(nil)

// Schedules implements Service.
func (o *Operations) Schedules(ctx context.Context) ([]ScheduleStatus, error) {
	return feature.Of[schedules.Schedules](o.Features()).Schedules(ctx)
}

// RunSchedule implements Service.
func (o *Operations) RunSchedule(ctx context.Context, name string) (id string, err error) {
	return feature.Of[schedules.Schedules](o.Features()).RunSchedule(ctx, name)
}
