package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/operations/service"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// backlog handles GET /v1/queues/Q/messages.
func (s *Server) backlog(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	limit, err := api.Limit(query)
	if err != nil {
		s.fail(w, http.StatusBadRequest, err)
		return
	}
	page, err := s.view.Backlog(r.Context(), peers.BacklogQuery{Queue: r.PathValue("queue"), State: query.Get("state"),
		Job: query.Get("job"), Customer: query.Get("customer"), After: query.Get("after"), Limit: limit})
	respond(s, w, page, err)
}

func (v view) Backlog(ctx context.Context, q peers.BacklogQuery) (page peers.Backlog, err error) {
	lister, ok := v.host.(service.Backlogger)
	if !ok {
		return page, fmt.Errorf("this host cannot list the messages of a queue: %w", drivers.ErrUnsupported)
	}
	c := callerIn(ctx)
	if !c.Sees(q.Queue, q.Job) {
		return page, c.Allow(q.Queue, q.Job)
	}
	if c.Limited() {
		q.Visible = c.seesQueued
	}
	if q.After, err = c.unseal(sealedCursor, q.Queue, q.After); err != nil {
		return page, err
	}
	page, err = lister.Backlog(ctx, q)
	page.Next = c.seal(sealedCursor, q.Queue, page.Next)
	for i := range page.Items {
		item := &page.Items[i]
		item.Summary = causes.Summary(item.Error)
		item.Entry = c.seal(sealedEntry, q.Queue, item.Entry)
		if c.Has(api.Details) {
			continue
		}
		item.Message = nil
		if item.Broken != "" { // the text can quote a header
			item.Broken = api.Redacted
		}
	}
	return page, err
}

// seesQueued reports whether a message at a broker is within the caller's limit. A job's name may have belonged to another
// customer. A message that names no customer counts for the owner of its handler.
func (c caller) seesQueued(w worker.Waiting) bool {
	only := c.Scope.OnlyCustomer()
	return c.Covers(w.Queue, w.Job) && (only == "" || w.Customer == "" || w.Customer == only)
}

// addContent adds the payload and the headers of an unfinished message, if the caller may see them. Clients that ask for
// their results get none, because the broker may have to search for the message.
func (s *Server) addContent(r *http.Request, q question, f *Fate) {
	h, ok := s.host.(keepingHost)
	wanted := f.Now != nil && !q.waits && r.URL.Query().Get("strict") != "true"
	if !ok || !wanted || !callerOf(r).Has(api.Details) {
		return
	}
	var err error
	if f.Message, err = h.Lookup().Content(r.Context(), *f.Now, callerOf(r).seesQueued); err != nil {
		f.Silent = append(f.Silent, fmt.Sprintf("the broker of queue %s (%v)", f.Now.Queue, err))
	}
}

// Backlog is the client's side of the host's method of that name.
func (c *Client) Backlog(ctx context.Context, q peers.BacklogQuery) (page peers.Backlog, err error) {
	query := url.Values{"state": {q.State}, "job": {q.Job}, "customer": {q.Customer}, "after": {q.After}}
	if q.Limit > 0 {
		query.Set("limit", strconv.Itoa(q.Limit))
	}
	err = c.do(ctx, http.MethodGet, "/v1/queues/"+segment(q.Queue)+"/messages?"+query.Encode(), nil, &page)
	return page, err
}
