package cohorts

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/causes"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

var routes = []api.Route{
	{Pattern: "POST /v1/cohorts", Roles: api.Send, Reach: api.ByJob, Handle: openCohort, Operation: api.Operation{
		ID: "openCohort", Summary: "Open a cohort", Body: OpenRequest{}, Answer: cohort.Status{}}},
	{Pattern: "POST /v1/cohorts/{id}/messages", Roles: api.Send, Reach: api.ByJob, Handle: addMembers, Operation: api.Operation{
		ID: "addMembers", Summary: "Add 1 to 1000 members, all or none", Body: AddRequest{}, Answer: cohort.Added{}}},
	{Pattern: "POST /v1/cohorts/{id}/seal", Roles: api.Send | api.Operate, Reach: api.ByJob, Handle: changing(Service.SealCohort),
		Operation: api.Operation{ID: "sealCohort", Summary: "Say that all members are added", Answer: cohort.Status{}}},
	{Pattern: "POST /v1/cohorts/{id}/cancel", Roles: api.Send | api.Operate, Reach: api.ByJob, Handle: changing(Service.CancelCohort),
		Operation: api.Operation{ID: "cancelCohort", Summary: "Cancel a cohort", Answer: cohort.Status{}}},
	{Pattern: "DELETE /v1/cohorts/{id}", Roles: api.Operate, Reach: api.ByJob, Handle: changing(deleteCohort), Operation: api.Operation{
		ID: "deleteCohort", Summary: "Delete a cohort that has ended, with its results", Answer: cohort.Status{}}},
	{Pattern: "GET /v1/cohorts", Roles: api.Read, Reach: api.ByJob, Handle: listCohorts, Operation: api.Operation{
		ID: "listCohorts", Summary: "The cohorts, newest first", Answer: api.List[cohort.Status]{}}},
	{Pattern: "GET /v1/cohorts/{id}", Roles: api.Send | api.Read, Reach: api.ByJob, Handle: getCohort, Operation: api.Operation{
		ID: "getCohort", Summary: "The counts of a cohort", Answer: cohort.Status{}, Schema: "Cohort"}},
	{Pattern: "GET /v1/cohorts/{id}/members", Roles: api.Send | api.Read, Reach: api.ByJob, Handle: listMembers, Operation: api.Operation{
		ID: "listMembers", Summary: "The members of a cohort, with their results", Answer: cohort.Members{},
		Parameters: "state from limit", Own: map[string]api.Parameter{"from": api.Query("integer", "The next of the previous page")}}},
}

// OpenRequest is the body of POST /v1/cohorts.
type OpenRequest struct {
	Queue   string       `json:"queue"`
	Name    string       `json:"name,omitempty"`
	Key     string       `json:"key,omitempty"`
	Timeout string       `json:"timeout,omitempty"`
	Hold    bool         `json:"hold,omitempty"`
	Then    *api.Message `json:"then,omitempty"`
}

// AddRequest is the body of POST /v1/cohorts/ID/messages.
type AddRequest struct {
	Queue    string       `json:"queue,omitempty"`
	Key      string       `json:"key,omitempty"`
	Seal     bool         `json:"seal,omitempty"`
	Messages api.Messages `json:"messages"`
}

func serviceOf(host any) (Service, error) {
	if s, ok := host.(Service); ok {
		return s, nil
	}
	return nil, cohort.Refuse(drivers.ErrUnsupported, "this program has no cohorts")
}

// find returns a cohort, if the caller may use it.
func find(ctx context.Context, host any, caller api.Caller, id string) (s Service, c cohort.Status, err error) {
	if s, err = serviceOf(host); err != nil {
		return nil, c, err
	}
	if c, err = s.Cohort(ctx, id); err != nil {
		return nil, c, err
	}
	return s, c, allow(caller, c)
}

func inPath(r *api.Request) (Service, cohort.Status, error) {
	return find(r.Context(), r.Host, r.Caller, r.PathValue("id"))
}

// allow needs all queues of a cohort, because it does not know the jobs of its members.
func allow(c api.Caller, of cohort.Status) error {
	if !c.Covers(of.Queue, "") || slices.ContainsFunc(of.Queues, func(queue string) bool { return !c.Covers(queue, "") }) {
		return c.Outside("all the queues of a cohort") // the error names no queue, because some may belong to other callers
	}
	return nil
}

// fitting returns the messages of a request, unless the size of one would make it a dead letter.
func fitting(r *api.Request, queue string, given ...api.Message) (ms []drivers.Message, err error) {
	for i, m := range given {
		if err := api.CheckSize(r.Host, queue, m.Plain()); err != nil {
			return nil, fmt.Errorf("message %d of %d: %w; no message of this request was sent", i+1, len(given), err)
		}
		ms = append(ms, m.Plain())
	}
	return ms, nil
}

func openCohort(r *api.Request) (any, error) {
	var req OpenRequest
	if err := r.Decode(&req); err != nil {
		return nil, err
	}
	s, err := serviceOf(r.Host)
	if err := cmp.Or(err, r.Caller.Allow(req.Queue, "")); err != nil {
		return nil, err
	}
	c, err := newCohort(r, req)
	if err != nil {
		return nil, err
	}
	opened, err := s.OpenCohort(r.Context(), c)
	if err != nil {
		return nil, err
	}
	return opened, allow(r.Caller, opened) // the key may name an older cohort with other queues
}

func newCohort(r *api.Request, req OpenRequest) (c NewCohort, err error) {
	c = NewCohort{Queue: req.Queue, Key: req.Key, CohortSettings: CohortSettings{Name: req.Name, Hold: req.Hold}}
	if req.Queue == "" || (req.Then != nil && req.Then.Job == "") {
		return c, cohort.Refuse(drivers.ErrInvalid, `a cohort needs a queue, and its closing message a job: {"queue":"default","then":{"job":"report"}}`)
	}
	if req.Timeout != "" {
		if c.Timeout, err = config.ParseDuration(req.Timeout); err != nil || c.Timeout <= 0 {
			return c, cohort.Refuse(drivers.ErrInvalid, "timeout: %.40q is not a positive duration; write 2h or 7d", req.Timeout)
		}
	}
	if req.Then == nil {
		return c, nil
	}
	then, err := fitting(r, req.Queue, *req.Then)
	if err == nil {
		c.Then = then[0]
	}
	return c, err
}

func addMembers(r *api.Request) (any, error) {
	var req AddRequest
	if err := r.Decode(&req); err != nil {
		return nil, err
	}
	s, c, err := inPath(r)
	if err != nil {
		return nil, err
	}
	if len(req.Messages) == 0 {
		return nil, cohort.Refuse(drivers.ErrInvalid, "the request has 0 messages; send 1 to %d", api.MaxMessages)
	}
	queue := cmp.Or(req.Queue, c.Queue)
	if err := r.Caller.Allow(queue, ""); err != nil {
		return nil, err
	}
	ms, err := fitting(r, queue, req.Messages...)
	if err != nil {
		return nil, err
	}
	return s.AddMembers(r.Context(), c.ID, NewMembers{Queue: queue, Key: req.Key, Messages: ms, Seal: req.Seal})
}

// changing returns the handler of a route that changes the cohort in its path.
func changing(change func(Service, context.Context, string) (cohort.Status, error)) func(*api.Request) (any, error) {
	return func(r *api.Request) (any, error) {
		s, c, err := inPath(r)
		if err != nil {
			return nil, err
		}
		return change(s, r.Context(), c.ID)
	}
}

func deleteCohort(s Service, ctx context.Context, id string) (cohort.Status, error) {
	deleter, ok := s.(Deleter)
	if !ok {
		return cohort.Status{}, cohort.Refuse(drivers.ErrUnsupported, "this program cannot delete cohorts")
	}
	return deleter.DeleteCohort(ctx, id)
}

func getCohort(r *api.Request) (any, error) {
	_, c, err := inPath(r)
	return c, err
}

func listCohorts(r *api.Request) (any, error) {
	s, err := serviceOf(r.Host)
	if err != nil {
		return nil, err
	}
	all, err := s.Cohorts(r.Context())
	return api.ListOf(slices.DeleteFunc(all, func(c cohort.Status) bool { return allow(r.Caller, c) != nil })), err
}

func listMembers(r *api.Request) (any, error) {
	query := r.URL.Query()
	limit, err := api.Limit(query)
	if err != nil {
		return nil, api.WithStatus(http.StatusBadRequest, err)
	}
	from, err := strconv.Atoi(cmp.Or(query.Get("from"), "0"))
	if err != nil {
		return nil, api.WithStatus(http.StatusBadRequest, fmt.Errorf("from: %.40q is not the number of a member", query.Get("from")))
	}
	s, c, err := inPath(r)
	if err != nil {
		return nil, err
	}
	list, err := s.Members(r.Context(), c.ID, cohort.Filter{State: query.Get("state"), From: from, Limit: limit})
	for i, m := range list.Items {
		list.Items[i].Summary = causes.Summary(m.Error)
		if !r.Caller.Has(api.Send|api.Details) && (m.Result != "" || m.Binary != nil) {
			list.Items[i].Result, list.Items[i].Binary = api.Redacted, nil
		}
	}
	return list, err
}

// showLinks implements api.LinkFilter. It remembers its lookups, because all runs of a message have the same cohort.
func showLinks(ctx context.Context, host any, caller api.Caller) func(all, own *ledger.Links) {
	allowed := map[string]bool{"": false}
	hidden := func(id string) bool {
		if _, asked := allowed[id]; !asked {
			_, _, err := find(ctx, host, caller, id)
			allowed[id] = err == nil // a link that cannot be checked is left out
		}
		return !allowed[id]
	}
	return func(all, own *ledger.Links) {
		if !hidden(all.Cohort) {
			own.Cohort = all.Cohort
		}
		if !hidden(all.Closes) {
			own.Closes = all.Closes
		}
		own.Opened = slices.DeleteFunc(slices.Clone(all.Opened), hidden)
	}
}
