package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/store/causes"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// This file has the lists that grow with the number of handlers. A request without a limit gets a whole list.

// selection is the part of a list that a request asks for.
type selection struct {
	search string // in lower case
	after  string // the key of the last item of the previous page
	limit  int    // 0: all

	job, customer string
}

// paging says where a page is in its list.
type paging struct {
	// Total is the number of items that match the search, on all pages.
	Total int `json:"total"`
	// Next is the parameter after for the next page; absent on the last one.
	Next string `json:"next,omitempty"`
}

// listPage is an answer with a part of a list.
type listPage[T any] struct {
	Items []T `json:"items"`
	paging
}

// selecting returns the handler of a route that takes a selection.
func (s *Server) selecting(handle func(http.ResponseWriter, *http.Request, selection)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		q := r.URL.Query()
		sel := selection{search: strings.ToLower(strings.TrimSpace(q.Get("search"))), after: q.Get("after"),
			job: q.Get("job"), customer: q.Get("customer")}
		if q.Get("limit") != "" {
			var err error
			if sel.limit, err = api.Limit(q); err != nil {
				s.fail(w, http.StatusBadRequest, err)
				return
			}
		}
		handle(w, r, sel)
	}
}

// finds reports whether one of the texts has what is searched for.
func (sel selection) finds(texts ...string) bool {
	return sel.search == "" || slices.ContainsFunc(texts, func(t string) bool { return strings.Contains(strings.ToLower(t), sel.search) })
}

// findsHandler searches in a handler's names and in its error. A state must match as a whole.
func (sel selection) findsHandler(h plugindir.Status) bool {
	return sel.finds(h.Job, h.Plan, h.Customer, h.Error) || sel.search == h.State.String()
}

// pageOf returns the selected part of a list that is sorted by key. found reports whether an item matches the search.
func pageOf[T any](sel selection, all []T, key func(T) string, found func(T) bool) listPage[T] {
	items := keep(all, found)
	first := 0
	for sel.after != "" && first < len(items) && key(items[first]) <= sel.after {
		first++
	}
	page := listPage[T]{Items: items[first:], paging: paging{Total: len(items)}}
	if sel.limit > 0 && len(page.Items) > sel.limit {
		page.Items = page.Items[:sel.limit]
		page.Next = key(page.Items[sel.limit-1])
	}
	return page
}

func (s *Server) handlers(w http.ResponseWriter, r *http.Request, sel selection) {
	all, err := s.view.Handlers(r.Context())
	found := func(h plugindir.Status) bool { return s.selectsJob(sel, h.Job) && sel.findsHandler(h) }
	respond(s, w, pageOf(sel, all, func(h plugindir.Status) string { return h.Job }, found), err)
}

// problems handles GET /v1/problems. Their urgency changes all the time, so pages are in the order of their ids.
func (s *Server) problems(w http.ResponseWriter, r *http.Request, sel selection) {
	all, err := s.view.Problems(r.Context())
	if err == nil && !slices.ContainsFunc(all, func(p host.Problem) bool { return p.Owner == sel.customer }) {
		err = s.checkOwner(r.Context(), "the list of problems", sel.customer)
	}
	all = keep(all, func(p host.Problem) bool {
		ofOthers := sel.customer != "" && causes.HasOthersThan(p.Cause, sel.customer)
		return (s.selectsJob(sel, p.Job) && !ofOthers) || (p.Owner != "" && p.Owner == sel.customer && (sel.job == "" || sel.job == p.Job))
	})
	narrowed := sel.job != "" || sel.customer != "" || sel.search != "" || callerOf(r).Limited()
	if !narrowed && r.URL.Query().Get("all") != "true" {
		all = problems.WithSummary(all)
	}
	if sel.limit > 0 || sel.after != "" {
		slices.SortFunc(all, func(a, b host.Problem) int { return cmp.Compare(a.ID, b.ID) })
	}
	found := func(p host.Problem) bool { return sel.finds(p.Job, p.Queue, p.Text) || sel.search == string(p.Kind) }
	respond(s, w, pageOf(sel, all, func(p host.Problem) string { return p.ID }, found), err)
}

// acknowledge handles POST /v1/problems/{id}/acknowledge.
func (s *Server) acknowledge(w http.ResponseWriter, r *http.Request) {
	var p host.Problem
	err := fmt.Errorf("this program cannot acknowledge problems: %w", drivers.ErrUnsupported)
	if h, ok := s.host.(interface {
		Acknowledge(context.Context, string) (host.Problem, error)
	}); ok {
		p, err = h.Acknowledge(r.Context(), r.PathValue("id"))
	}
	respond(s, w, p, err)
}

// setupPage is the setup with a page of its handlers.
type setupPage struct {
	host.Setup
	paging
}

func (s *Server) setup(w http.ResponseWriter, r *http.Request, sel selection) {
	all := s.view.Setup(r.Context())
	found := func(h host.HandlerSetup) bool { return s.selectsJob(sel, h.Job) && sel.finds(h.Job) }
	page := pageOf(sel, all.Handlers, func(h host.HandlerSetup) string { return h.Job }, found)
	all.Handlers = page.Items
	s.answer(w, http.StatusOK, setupPage{all, page.paging})
}

// overviewPage is the overview with a part of its handlers.
type overviewPage struct {
	host.Overview
	paging
}

func (s *Server) overview(w http.ResponseWriter, r *http.Request, sel selection) {
	o := s.view.Overview(r.Context())
	found := func(h host.HandlerOverview) bool { return sel.findsHandler(h.Status) }
	page := pageOf(sel, o.Handlers, func(h host.HandlerOverview) string { return h.Job }, found)
	s.answer(w, http.StatusOK, overviewPage{withHandlers(o, page.Items), page.paging})
}

// withNotable returns the overview with at most limit handlers, or all for 0. Errors come first, then canaries, then the latest failures.
func withNotable(o host.Overview, limit int) overviewPage {
	total := paging{Total: len(o.Handlers)}
	if limit == 0 || len(o.Handlers) <= limit {
		return overviewPage{o, total}
	}
	rank := func(h *host.HandlerOverview) int {
		switch {
		case h.Error != "":
			return 0
		case h.CanaryPercent > 0:
			return 1
		}
		return 2
	}
	order := make([]*host.HandlerOverview, len(o.Handlers))
	for i := range o.Handlers {
		order[i] = &o.Handlers[i]
	}
	slices.SortFunc(order, func(a, b *host.HandlerOverview) int {
		return cmp.Or(rank(a)-rank(b), b.LastErrorAt.Compare(a.LastErrorAt), cmp.Compare(a.Job, b.Job))
	})
	notable := make([]host.HandlerOverview, limit)
	for i := range notable {
		notable[i] = *order[i]
	}
	slices.SortFunc(notable, func(a, b host.HandlerOverview) int { return cmp.Compare(a.Job, b.Job) })
	return overviewPage{withHandlers(o, notable), total}
}

// withHandlers returns the overview with some of its handlers. Its other lists then have only their jobs, and the jobs with problems.
func withHandlers(o host.Overview, handlers []host.HandlerOverview) host.Overview {
	if len(handlers) == len(o.Handlers) {
		return o
	}
	shown := map[string]bool{}
	for _, h := range handlers {
		shown[h.Job] = true
	}
	for _, p := range o.Problems {
		shown[p.Job] = true
	}
	o.Handlers = handlers
	o.Serving = keep(o.Serving, func(m host.ModuleOverview) bool { return shown[m.Job] })
	o.Queues = slices.Clone(o.Queues)
	for i, q := range o.Queues {
		o.Queues[i].Jobs = keep(q.Jobs, func(j metrics.Totals) bool { return shown[j.Job] })
	}
	return o
}
