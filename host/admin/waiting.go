package admin

import (
	"context"
	"net/http"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// waiting handles GET /v1/waiting.
func (s *Server) waiting(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	limit, err := api.Limit(q)
	if err != nil {
		s.fail(w, http.StatusBadRequest, err)
		return
	}
	f := ledger.Filter{Queue: q.Get("queue"), Job: q.Get("job"), ID: q.Get("id"), Customer: q.Get("customer"), Text: q.Get("text"),
		Limit: limit}
	answerAll(s, w, r, f, s.view.Waiting, s.view.AllWaiting)
}

// answerAll answers with the lists of all hosts, or only with that of this one for ?here=true.
func answerAll[T any](s *Server, w http.ResponseWriter, r *http.Request, f ledger.Filter,
	own func(context.Context, ledger.Filter) ([]T, error), all func(context.Context, ledger.Filter) (host.Gathered[T], error)) {
	here, err := hereOf(r.URL.Query())
	if err != nil {
		s.fail(w, http.StatusBadRequest, err)
		return
	}
	if here {
		items, err := own(r.Context(), f)
		respond(s, w, api.ListOf(items), err)
		return
	}
	list, err := all(r.Context(), f)
	respond(s, w, whole(list), err)
}

// Waiting implements Service.
func (c *Client) Waiting(ctx context.Context, f ledger.Filter) ([]worker.Waiting, error) {
	return get[worker.Waiting](ctx, c, "/v1/waiting?here=true&"+filterQuery(f))
}

// AllWaiting implements Service.
func (c *Client) AllWaiting(ctx context.Context, f ledger.Filter) (all host.Gathered[worker.Waiting], err error) {
	err = c.do(ctx, http.MethodGet, "/v1/waiting?"+filterQuery(f), nil, &all)
	return all, err
}
