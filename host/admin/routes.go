package admin

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/guesthand/guesthand/host/internal/features"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// route is an api.Route that writes its own answer.
type route struct {
	api.Route
	handle http.HandlerFunc
}

// routes returns the server's own routes, and those of the features.
func (s *Server) routes() (all []route) {
	for _, rt := range s.ownRoutes() {
		all = append(all, route{api.Route{Pattern: rt.pattern, Roles: rt.roles, Reach: rt.reach, Operation: operations[rt.pattern]}, rt.handle})
	}
	for _, f := range features.All {
		for _, rt := range f.Routes {
			all = append(all, route{rt, s.serve(rt)})
		}
	}
	return all
}

// serve returns the handler of a feature's route.
func (s *Server) serve(rt api.Route) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		request := &api.Request{Request: r, Caller: callerOf(r).Caller, Host: s.host, Writer: w,
			Upload: func(maximum int64) (io.Reader, func(), error) { return s.admitUpload(w, r, maximum) }}
		answer, err := rt.Handle(request)
		auditDetails(w, request.Audit...)
		if body, ok := errors.AsType[*api.BodyError](err); ok {
			s.badBody(w, body.Err)
		} else if err != nil {
			s.fail(w, statusOf(err), err)
		} else if file, ok := answer.(api.File); ok {
			s.answerFile(w, file)
		} else {
			s.answer(w, cmp.Or(rt.Status, http.StatusOK), answer)
		}
	}
}

func (s *Server) answerFile(w http.ResponseWriter, file api.File) {
	w.Header().Set("Content-Type", string(file.Type))
	w.Header().Set("Content-Length", strconv.Itoa(len(file.Content)))
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if _, err := w.Write(file.Content); err != nil {
		s.log.Debug("could not send an answer", "error", err)
	}
}

// ownRoute is a route that belongs to no feature. openapi_operations.go describes it.
type ownRoute struct {
	pattern string
	roles   api.Role
	reach   api.Reach
	handle  http.HandlerFunc
}

func (s *Server) ownRoutes() []ownRoute {
	return []ownRoute{
		{"GET /{$}", api.Public, api.NoData, s.page},
		{"GET /healthz", api.Public, api.NoData, s.healthz},
		{"GET /readyz", api.Public, api.NoData, s.readyz},
		{"GET /v1/openapi.json", api.AnyRole, api.NoData, s.openAPI},
		{"GET /v1/token", api.AnyRole, api.NoData, s.token},

		{"POST /v1/queues/{queue}/jobs/{job}", api.Send, api.ByJob, s.enqueue},
		{"POST /v1/queues/{queue}/messages", api.Send, api.ByJob, s.send},
		{"POST /v1/queues/{queue}/messages/{id}/cancel", api.Send | api.Operate, api.ByJob, s.cancel},
		{"POST /v1/queues/{queue}/signals/{name...}", api.Send | api.Operate, api.InQueue, s.signal},
		{"GET /v1/messages/{id}", api.Send | api.Read, api.ByJob, s.message},

		{"GET /metrics", api.Read, api.WholeHost, s.metrics()},
		{"GET /v1/hosts", api.Read, api.WholeHost, s.hosts},
		{"GET /v1/overview", api.Read, api.ByJob, s.selecting(s.overview)},
		{"GET /v1/live", api.Read, api.ByJob, s.selecting(s.live)},
		{"GET /v1/setup", api.Read, api.ByJob, s.selecting(s.setup)},
		{"GET /v1/queues", api.Read, api.ByJob, s.queues},
		{"GET /v1/runs", api.Read, api.ByJob, s.runs},
		{"GET /v1/history", api.Read, api.ByJob, s.history},
		{"GET /v1/waiting", api.Read, api.ByJob, s.waiting},
		{"GET /v1/problems", api.Read, api.ByJob, s.selecting(s.problems)},
		{"GET /v1/causes", api.Read, api.ByJob, s.causes},
		{"GET /v1/batches", api.Read, api.ByJob, s.batches},
		{"GET /v1/queues/{queue}/messages", api.Read, api.ByJob, s.backlog},
		{"GET /v1/queues/{queue}/dead", api.Read, api.ByJob, s.inTurn(s.deadList)},
		{"GET /v1/queues/{queue}/dead/{id}", api.Read, api.ByJob, s.inTurn(s.deadGet)},

		{"POST /v1/problems/{id}/acknowledge", api.Operate, api.WholeHost, s.acknowledge},
		{"POST /v1/reload", api.Operate, api.WholeHost, s.reload},
		{"GET /v1/messages/{id}/calls", api.Details, api.ByJob, s.calls},
		{"GET /v1/logs", api.Details, api.ByJob, s.logs},
		{"POST /v1/batches", api.Operate, api.ByJob, s.startBatch},
		{"GET /v1/batches/{id}/letters", api.Operate, api.ByJob, s.batchLetters},
		{"DELETE /v1/batches/{id}", api.Operate, api.ByJob, s.stopBatch},
		{"POST /v1/queues/{queue}/messages/{id}/promote", api.Operate, api.ByJob, s.promote},
		{"POST /v1/queues/{queue}/pause", api.Operate, api.ByJob, s.pause},
		{"POST /v1/queues/{queue}/resume", api.Operate, api.ByJob, s.resume},
		{"POST /v1/queues/{queue}/dead/{id}/replay", api.Operate, api.ByJob, s.inTurn(s.deadReplay)},
		{"DELETE /v1/queues/{queue}/dead/{id}", api.Operate, api.ByJob, s.inTurn(s.deadDrop)},

		{"GET /v1/handlers", api.Read | api.Deploy, api.ByJob, s.selecting(s.handlers)},
	}
}

// metrics collects the whole answer before it sends any of it, so a slow reader does not delay other scrapes.
func (s *Server) metrics() http.HandlerFunc {
	return http.TimeoutHandler(s.host.Metrics(), scrapeBudget, "the scrape took too long").ServeHTTP
}

// errNoDeploy answers network clients that may not replace handlers.
var errNoDeploy = errors.New("this host takes handlers only through its plug-in directory and its socket; " +
	"to allow it here, set deploy = true and a token under [admin], or use a token with the role deploy")

// protect returns the route's handler behind the check of its rights.
func (s *Server) protect(rt route) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch err := rt.admit(r); {
		case err != nil:
			s.refuse(w, r, http.StatusForbidden, refusedRole, err)
		case strings.HasPrefix(rt.Pattern, "GET "):
			if err := rt.checkFilters(r); err != nil {
				s.fail(w, statusOf(err), err)
				return
			}
			rt.handle(w, r)
		default:
			s.audit(w, r, rt)
		}
	}
}

func (rt route) admit(r *http.Request) error {
	c, queue := callerOf(r), r.PathValue("queue")
	switch {
	case !c.Has(rt.Roles) && rt.Roles == api.Deploy && (c.Name == mainToken || c.Name == noToken):
		return errNoDeploy
	case !c.Has(rt.Roles):
		return fmt.Errorf("%w: this needs the role %s, but token %s has only %s",
			api.ErrForbidden, strings.Join(rt.Roles.Names(), " or "), c.Name, strings.Join(c.Roles.Names(), ", "))
	case rt.Reach == api.WholeHost && c.Limited():
		return c.Outside("all queues")
	case queue != "" && !c.Touches(queue):
		return c.Outside(fmt.Sprintf("queue %.100q", queue))
	case rt.Reach == api.InQueue:
		return c.Allow(queue, "")
	}
	return nil
}
