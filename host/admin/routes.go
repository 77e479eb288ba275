package admin

import (
	"fmt"
	"net/http"
	"strings"
)

// route is an operation of the API. A caller needs one of its roles.
type route struct {
	pattern string
	roles   role
	reach   reach
	handle  http.HandlerFunc
}

// reach says what a route does with a token that is limited to queues or jobs.
type reach int

const (
	wholeHost reach = iota + 1 // refuses it
	inQueue                    // needs the whole {queue} of the path
	byJob                      // the handler checks or filters each job, usually through s.view
	noData                     // the answer is about no queue
)

func (s *Server) routes() []route {
	return []route{
		{"GET /{$}", public, noData, s.page},
		{"GET /healthz", public, noData, s.healthz},
		{"GET /readyz", public, noData, s.readyz},
		{"GET /v1/openapi.json", anyRole, noData, s.openAPI},
		{"GET /v1/token", anyRole, noData, s.token},

		{"POST /v1/queues/{queue}/jobs/{job}", send, byJob, s.enqueue},
		{"POST /v1/queues/{queue}/messages", send, byJob, s.send},
		{"POST /v1/queues/{queue}/messages/{id}/cancel", send | operate, byJob, s.cancel},
		{"POST /v1/queues/{queue}/signals/{name...}", send | operate, inQueue, s.signal},
		{"GET /v1/messages/{id}", send | read, byJob, s.message},

		{"POST /v1/cohorts", send, byJob, s.openCohort},
		{"POST /v1/cohorts/{id}/messages", send, byJob, s.addMembers},
		{"POST /v1/cohorts/{id}/seal", send | operate, byJob, s.sealCohort},
		{"POST /v1/cohorts/{id}/cancel", send | operate, byJob, s.cancelCohort},
		{"DELETE /v1/cohorts/{id}", operate, byJob, s.deleteCohort},
		{"GET /v1/cohorts", read, byJob, s.cohorts},
		{"GET /v1/cohorts/{id}", send | read, byJob, s.cohort},
		{"GET /v1/cohorts/{id}/members", send | read, byJob, s.members},

		{"GET /metrics", read, wholeHost, s.metrics()},
		{"GET /v1/hosts", read, wholeHost, s.hosts},
		{"GET /v1/overview", read, byJob, s.selecting(s.overview)},
		{"GET /v1/live", read, byJob, s.selecting(s.live)},
		{"GET /v1/setup", read, byJob, s.selecting(s.setup)},
		{"GET /v1/queues", read, byJob, s.queues},
		{"GET /v1/runs", read, byJob, s.runs},
		{"GET /v1/history", read, byJob, s.history},
		{"GET /v1/usage", read, byJob, s.usage},
		{"GET /v1/waiting", read, byJob, s.waiting},
		{"GET /v1/problems", read, byJob, s.selecting(s.problems)},
		{"GET /v1/causes", read, byJob, s.causes},
		{"GET /v1/batches", read, byJob, s.batches},
		{"GET /v1/schedules", read, byJob, s.schedules},
		{"GET /v1/queues/{queue}/messages", read, byJob, s.backlog},
		{"GET /v1/queues/{queue}/dead", read, byJob, s.deadList},
		{"GET /v1/queues/{queue}/dead/{id}", read, byJob, s.deadGet},

		{"POST /v1/reload", operate, wholeHost, s.reload},
		{"GET /v1/messages/{id}/calls", details, byJob, s.calls},
		{"GET /v1/logs", details, byJob, s.logs},
		{"POST /v1/batches", operate, byJob, s.startBatch},
		{"GET /v1/batches/{id}/letters", operate, byJob, s.batchLetters},
		{"DELETE /v1/batches/{id}", operate, byJob, s.stopBatch},
		{"POST /v1/schedules/{schedule}/run", operate, byJob, s.runSchedule},
		{"POST /v1/queues/{queue}/messages/{id}/promote", operate, byJob, s.promote},
		{"POST /v1/queues/{queue}/pause", operate, byJob, s.pause},
		{"POST /v1/queues/{queue}/resume", operate, byJob, s.resume},
		{"POST /v1/queues/{queue}/dead/{id}/replay", operate, byJob, s.deadReplay},
		{"DELETE /v1/queues/{queue}/dead/{id}", operate, byJob, s.deadDrop},

		{"GET /v1/handlers", read | deploy, byJob, s.selecting(s.handlers)},
		{"PUT /v1/handlers/{job}", deploy, byJob, s.deploy},
		{"DELETE /v1/handlers/{job}", deploy, byJob, s.changing(removeJob)},
		{"GET /v1/handlers/{job}/versions", read | deploy, byJob, s.versions},
		{"POST /v1/handlers/{job}/versions", deploy, byJob, s.changing(s.addVersion)},
		{"POST /v1/handlers/{job}/secrets", deploy, byJob, s.changing(changeSecrets)},
		{"POST /v1/handlers/{job}/rollback", deploy, byJob, s.changing(rollback)},
		{"POST /v1/handlers/{job}/canary/accept", deploy, byJob, s.changing(deciding(true))},
		{"POST /v1/handlers/{job}/canary/reject", deploy, byJob, s.changing(deciding(false))},
	}
}

// metrics collects the whole answer before it sends any of it, so a slow reader does not delay other scrapes.
func (s *Server) metrics() http.HandlerFunc {
	return http.TimeoutHandler(s.host.Metrics(), scrapeBudget, "the scrape took too long").ServeHTTP
}

// protect returns the route's handler behind the check of its rights.
func (s *Server) protect(rt route) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch err := rt.admit(r); {
		case err != nil:
			s.refuse(w, r, http.StatusForbidden, refusedRole, err)
		case strings.HasPrefix(rt.pattern, "GET "):
			rt.handle(w, r)
		default:
			s.audit(w, r, rt)
		}
	}
}

func (rt route) admit(r *http.Request) error {
	c, queue := callerOf(r), r.PathValue("queue")
	switch {
	case !c.has(rt.roles) && rt.roles == deploy && (c.name == mainToken || c.name == noToken):
		return errNoDeploy
	case !c.has(rt.roles):
		return fmt.Errorf("%w: this needs the role %s, but token %s has only %s",
			errForbidden, strings.Join(rt.roles.names(), " or "), c.name, strings.Join(c.roles.names(), ", "))
	case rt.reach == wholeHost && c.limited():
		return c.outside("all queues")
	case queue != "" && !c.touches(queue):
		return c.outside(fmt.Sprintf("queue %.100q", queue))
	case rt.reach == inQueue:
		return c.allow(queue, "")
	}
	return nil
}
