package schedules

import (
	"context"
	"fmt"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/api"
)

var routes = []api.Route{
	{Pattern: "GET /v1/schedules", Roles: api.Read, Reach: api.ByJob, Handle: list, Operation: api.Operation{
		ID: "listSchedules", Summary: "The schedules", Parameters: "job", Answer: api.List[Status]{}}},
	{Pattern: "POST /v1/schedules/{schedule}/run", Roles: api.Operate, Reach: api.ByJob, Handle: runNow, Operation: api.Operation{
		ID: "runSchedule", Summary: "Send the message of a schedule now", Answer: api.Started{}}},
}

// Service is the part of host.Service for schedules, so every api.Request.Host has it.
type Service interface {
	Schedules(ctx context.Context) ([]Status, error)
	RunSchedule(ctx context.Context, name string) (id string, err error)
}

// visible returns the schedules within the caller's limit.
func visible(r *api.Request) ([]Status, error) {
	all, err := r.Host.(Service).Schedules(r.Context())
	return slices.DeleteFunc(slices.Clone(all), func(s Status) bool { return !r.Caller.Covers(s.Queue, s.Job) }), err
}

func list(r *api.Request) (any, error) {
	all, err := visible(r)
	job := r.URL.Query().Get("job")
	all = slices.DeleteFunc(all, func(s Status) bool { return job != "" && job != s.Job })
	return api.ListOf(all), err
}

func runNow(r *api.Request) (any, error) {
	name := r.PathValue("schedule")
	if r.Caller.Limited() {
		all, err := visible(r)
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(all, func(s Status) bool { return s.Schedule == name }) {
			return nil, fmt.Errorf("schedule %s: %w", name, drivers.ErrNotFound)
		}
	}
	id, err := r.Host.(Service).RunSchedule(r.Context(), name)
	return api.Started{ID: id}, err
}
