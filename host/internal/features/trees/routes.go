package trees

import (
	"net/url"

	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

var (
	own = map[string]api.Parameter{
		"id":     api.Query("string", "The id of any message in the tree, or the tree's own id"),
		"of":     api.Query("string", "With the id of a tree: the message whose follow_ups the answer has"),
		"ticket": api.Query("string", "The ticket of the tree's first message; it needs queue and job"),
	}
	routes = []api.Route{
		{Pattern: "GET /v1/tree", Roles: api.Send | api.Read, Reach: api.ByJob, Handle: feature.Handle(func(t *Trees, r *api.Request) (any, error) {
			return t.Tree(r.Context(), queryOf(r))
		}), Operation: api.Operation{ID: "getTree", Summary: "Everything that follows from a message", Parameters: "id! queue job ticket of",
			Own: own, Answer: Tree{}}},
		{Pattern: "POST /v1/tree/cancel", Roles: api.Send | api.Operate, Reach: api.ByJob, Handle: feature.Handle(cancelTree),
			Operation: api.Operation{ID: "cancelTree", Summary: "Cancel all messages of a tree, also later ones", Parameters: "id! queue job ticket",
				Own: own, Answer: Cancelled{}}},
	}
)

func cancelTree(t *Trees, r *api.Request) (any, error) {
	done, err := t.CancelTree(r.Context(), queryOf(r))
	r.Audit = []any{"tree", done.Mark}
	return done, err
}

func queryOf(r *api.Request) Query {
	v := r.URL.Query()
	return Query{ID: v.Get("id"), Queue: v.Get("queue"), Job: v.Get("job"), Ticket: v.Get("ticket"), Of: v.Get("of"), Caller: r.Caller}
}

// Values returns the query of a request.
func (q Query) Values() url.Values {
	return url.Values{"id": {q.ID}, "queue": {q.Queue}, "job": {q.Job}, "ticket": {q.Ticket}, "of": {q.Of}}
}
