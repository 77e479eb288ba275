// Package recorded is the feature that gives a job's recorded runs to its team. Each host has its own on its disk, and the host that
// gets the request collects them.
package recorded

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
)

// Feature describes the route.
var Feature = feature.Feature{Open: open, Routes: []api.Route{
	{Pattern: "GET /v1/handlers/{job}/records", Roles: api.Deploy, Reach: api.ByJob, Handle: feature.Handle(list),
		Operation: api.Operation{ID: "listRecords", Summary: "The recorded runs of a job on all hosts; also needs the role inspect or operate",
			Answer: Records{}, Parameters: "run brief after", Own: map[string]api.Parameter{
				"run":   api.Query("string", "Only the run with this id, or the runs of the message with this id"),
				"brief": api.Query("boolean", "Only a summary of each run"),
			}}},
}}

// Records is a page of the recorded runs of a job, in no order.
type Records struct {
	Items []json.RawMessage `json:"items"` // each a records.Run, or a records.Summary
	Next  string            `json:"next,omitempty"`
	// Silent names the hosts whose further runs are missing. Later pages leave those hosts out.
	Silent []string `json:"silent,omitempty"`
}

type reader struct{ site *feature.Site }

func open(_ context.Context, s *feature.Site) (feature.Part, error) {
	r := &reader{s}
	return feature.Part{Value: r, Answer: feature.Answers(r.answer)}, nil
}

// question asks each host for a page.
type question struct {
	Query *records.Query `json:"recorded"`
	// From has the names of the hosts that have further pages. It is nil for the first page.
	From map[string]records.Position `json:"recorded_from"`
}

type hostPage struct {
	Worker string `json:"worker"`
	records.Page
}

func (r *reader) answer(_ context.Context, q question) (any, error) {
	if q.Query == nil {
		return nil, nil
	}
	return r.ownPages(q)
}

// ownPages returns one page, or none if this host has sent its last one.
func (r *reader) ownPages(q question) ([]hostPage, error) {
	if !config.ValidJob(q.Query.Job) { // it names a folder
		return nil, fmt.Errorf("%w: no job can have the name %.100q", drivers.ErrInvalid, q.Query.Job)
	}
	from, more := q.From[r.site.Name]
	if q.From != nil && !more {
		return []hostPage{}, nil
	}
	page, err := records.ReadPage(records.Dir(r.site.Config()), *q.Query, from)
	return []hostPage{{r.site.Name, page}}, err
}

// queuesOf returns the queues whose runs of a job a caller may read, or nil for all. A handler can also serve the queues of others.
func queuesOf(c api.Caller, job string) (queues []string, err error) {
	switch {
	case !c.Has(api.Details):
		return nil, fmt.Errorf("%w: records have payloads, so they also need the role inspect or operate, but token %s has only %s",
			api.ErrForbidden, c.Name, strings.Join(c.Roles.Names(), ", "))
	case len(c.Scope.Plans) > 0: // the job's name may have been the operator's
		return nil, fmt.Errorf("%w: token %s is limited to plans, and the runs of their handlers are not recorded", api.ErrForbidden, c.Name)
	case !c.Names(job):
		return nil, c.Outside(fmt.Sprintf("the handler %.100q", job))
	}
	for _, place := range c.Places {
		if queue, _, _ := strings.Cut(place, "/"); c.Covers(queue, job) {
			queues = append(queues, queue)
		}
	}
	return queues, nil
}

func questionOf(req *api.Request) (q question, err error) {
	params := req.URL.Query()
	q.Query = &records.Query{Job: req.PathValue("job"), ID: params.Get("run"), Brief: params.Get("brief") == "true"}
	if q.Query.Queues, err = queuesOf(req.Caller, q.Query.Job); err != nil || params.Get("after") == "" {
		return q, err
	}
	text, err := base64.RawURLEncoding.DecodeString(params.Get("after"))
	if err != nil || json.Unmarshal(text, &q.From) != nil {
		return q, fmt.Errorf("%w: after is not the next of an earlier answer", drivers.ErrInvalid)
	}
	return q, nil
}

func list(r *reader, req *api.Request) (any, error) {
	q, err := questionOf(req)
	if err != nil {
		return nil, err
	}
	pages, err := r.ownPages(q)
	if err != nil {
		return nil, err
	}
	all := Records{Items: []json.RawMessage{}}
	if q.From == nil || len(q.From) > len(pages) {
		others, err := ask.Gather[hostPage](req.Context(), r.site.Peers, q)
		if err != nil {
			return nil, err
		}
		pages, all.Silent = append(pages, others.Items...), others.Silent
	}
	next, unanswered := map[string]records.Position{}, maps.Clone(q.From)
	for _, p := range pages {
		all.Items = append(all.Items, p.Runs...)
		delete(unanswered, p.Worker)
		if p.Next != nil {
			next[p.Worker] = *p.Next
		}
	}
	if q.From != nil { // a host that has stopped meanwhile is not even asked
		all.Silent = slices.Sorted(maps.Keys(unanswered))
	}
	if len(next) == 0 {
		return all, nil
	}
	text, err := json.Marshal(next)
	all.Next = base64.RawURLEncoding.EncodeToString(text)
	return all, err
}
