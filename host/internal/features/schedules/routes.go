package schedules

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

const changing = api.Send | api.Operate

var routes = []api.Route{
	{Pattern: "GET /v1/schedules", Roles: api.Read, Reach: api.ByJob, Handle: list, Operation: api.Operation{
		ID: "listSchedules", Summary: "The schedules", Parameters: "job customer search after limit", Answer: Page{},
		Own: map[string]api.Parameter{"search": api.Query("string", "A part of the name, job or customer")}}},
	{Pattern: "GET /v1/schedules/{schedule}", Roles: api.Send | api.Read, Reach: api.ByJob, Handle: feature.Handle(show),
		Operation: api.Operation{ID: "getSchedule", Summary: "A stored schedule, with its next times", Answer: Detail{}}},
	{Pattern: "PUT /v1/schedules/{schedule}", Roles: api.Send, Reach: api.ByJob, Handle: feature.Handle(set), Operation: api.Operation{
		ID: "setSchedule", Summary: "Make or replace a stored schedule", Body: SetRequest{}, Answer: Detail{}}},
	{Pattern: "DELETE /v1/schedules/{schedule}", Roles: changing, Reach: api.ByJob, Handle: feature.Handle(remove),
		Operation: api.Operation{ID: "removeSchedule", Summary: "Remove a stored schedule", Answer: Removed{}}},
	{Pattern: "POST /v1/schedules/{schedule}/pause", Roles: changing, Reach: api.ByJob, Handle: feature.Handle(pausing(true)),
		Operation: api.Operation{ID: "pauseSchedule", Summary: "Let a stored schedule send nothing", Answer: Detail{}}},
	{Pattern: "POST /v1/schedules/{schedule}/resume", Roles: changing, Reach: api.ByJob, Handle: feature.Handle(pausing(false)),
		Operation: api.Operation{ID: "resumeSchedule", Summary: "Let a paused schedule go on with its next time", Answer: Detail{}}},
	{Pattern: "POST /v1/schedules/{schedule}/run", Roles: api.Operate, Reach: api.ByJob, Handle: runNow, Operation: api.Operation{
		ID: "runSchedule", Summary: "Send the message of a schedule now", Answer: api.Started{}}},
}

// Service is the part of host.Service for schedules, so every api.Request.Host has it.
type Service interface {
	Schedules(ctx context.Context) ([]Status, error)
	RunSchedule(ctx context.Context, name string) (id string, err error)
}

// ownOf returns nil if the host is another program's, which has only Service.
func ownOf(r *api.Request) *Schedules {
	if h, ok := r.Host.(interface{ Features() feature.Parts }); ok {
		return feature.Of[Schedules](h.Features())
	}
	return nil
}

// listFor returns the schedules within the caller's limit that are wanted.
func listFor(r *api.Request, wanted func(Status) bool, maximum int) (Page, error) {
	visible := func(s Status) bool {
		return wanted(s) && r.Caller.Covers(s.Queue, s.Job) && (!s.Stored || sees(r.Caller, s.Queue, s.Job, s.Customer))
	}
	if s := ownOf(r); s != nil {
		return s.list(r.Context(), visible, maximum)
	}
	all, err := r.Host.(Service).Schedules(r.Context())
	return Page{Items: slices.DeleteFunc(append([]Status{}, all...), func(s Status) bool { return !visible(s) })}, err
}

func list(r *api.Request) (any, error) {
	q := r.URL.Query()
	maximum, err := api.Limit(q)
	if err != nil {
		return nil, api.WithStatus(http.StatusBadRequest, err)
	}
	if q.Get("limit") == "" {
		maximum = 0
	}
	job, customer, search, after := q.Get("job"), q.Get("customer"), q.Get("search"), q.Get("after")
	return listFor(r, func(s Status) bool {
		return (job == "" || job == s.Job) && (customer == "" || customer == s.Customer) && s.Schedule > after &&
			(strings.Contains(s.Schedule, search) || strings.Contains(s.Job, search) || strings.Contains(s.Customer, search))
	}, maximum)
}

func show(s *Schedules, r *api.Request) (any, error) {
	name := r.PathValue("schedule")
	e, err := s.find(r.Context(), r.Caller, name)
	one, configured := s.site.Config().Schedules[name]
	if configured && errors.Is(err, drivers.ErrNotFound) && r.Caller.Covers(one.Queue, one.Job) {
		return nil, fmt.Errorf("the schedule %s is not stored, but set by the host's operator; the list of schedules shows it: %w", name,
			drivers.ErrNotFound)
	}
	if err != nil {
		return nil, err
	}
	return s.detailOf(e, r.Caller.Has(api.Details)), nil
}

func runNow(r *api.Request) (any, error) {
	name := r.PathValue("schedule")
	if s := ownOf(r); s != nil {
		id, err := s.runNow(r.Context(), r.Caller, name)
		return api.Started{ID: id}, err
	}
	if r.Caller.Limited() {
		page, err := listFor(r, func(s Status) bool { return s.Schedule == name }, 0)
		if err != nil {
			return nil, err
		}
		if len(page.Items) == 0 {
			return nil, notFound(name)
		}
	}
	id, err := r.Host.(Service).RunSchedule(r.Context(), name)
	return api.Started{ID: id}, err
}

// Remote calls the routes of one stored schedule at a host. Do sends a request, and decodes the answer into out.
type Remote struct {
	Do func(ctx context.Context, method, path string, in, out any) error
}

// Call calls a route. verb is "", or the end of the path with its slash.
func (r Remote) Call(ctx context.Context, method, name, verb string, in, out any) error {
	return r.Do(ctx, method, fmt.Sprintf("/v1/schedules/%s%s", strings.ReplaceAll(url.PathEscape(name), ".", "%2E"), verb), in, out)
}
