package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/causes"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/cohort"
	"github.com/guesthand/guesthand/host/internal/service"
)

// cohortRequest is the body of POST /v1/cohorts.
type cohortRequest struct {
	Queue   string   `json:"queue"`
	Name    string   `json:"name,omitempty"`
	Key     string   `json:"key,omitempty"`
	Timeout string   `json:"timeout,omitempty"`
	Hold    bool     `json:"hold,omitempty"`
	Then    *message `json:"then,omitempty"`
}

// membersRequest is the body of POST /v1/cohorts/ID/messages.
type membersRequest struct {
	Queue    string   `json:"queue,omitempty"`
	Key      string   `json:"key,omitempty"`
	Seal     bool     `json:"seal,omitempty"`
	Messages messages `json:"messages"`
}

// withCohorts answers a request with the result of f.
func (s *Server) withCohorts(w http.ResponseWriter, f func(host.CohortService) (any, error)) {
	cohorts, ok := s.host.(host.CohortService)
	if !ok {
		s.fail(w, http.StatusUnprocessableEntity, cohort.Refuse(drivers.ErrUnsupported, "this program has no cohorts"))
		return
	}
	answer, err := f(cohorts)
	respond(s, w, answer, err)
}

// withCohort is withCohorts for the cohort in the path.
func (s *Server) withCohort(w http.ResponseWriter, r *http.Request, f func(host.CohortService, host.Cohort) (any, error)) {
	s.withCohorts(w, func(cohorts host.CohortService) (any, error) {
		c, err := cohorts.Cohort(r.Context(), r.PathValue("id"))
		if err != nil {
			return nil, err
		}
		if err := callerOf(r).allowCohort(c); err != nil {
			return nil, err
		}
		return f(cohorts, c)
	})
}

// allowCohort needs all queues of a cohort, because it does not know the jobs of its members.
func (c caller) allowCohort(of host.Cohort) error {
	if !c.covers(of.Queue, "") || slices.ContainsFunc(of.Queues, func(queue string) bool { return !c.covers(queue, "") }) {
		return c.outside("all the queues of a cohort") // the error names no queue, because some may belong to other callers
	}
	return nil
}

// fitting returns the messages of a request, unless the size of one would make it a dead letter.
func (s *Server) fitting(queue string, given ...message) (ms []drivers.Message, err error) {
	limiter, limits := s.host.(payloadLimiter)
	for i, m := range given {
		if limits {
			if limit, known := limiter.PayloadLimit(queue, m.Job); known && len(m.Payload) > limit {
				return nil, fmt.Errorf("message %d of %d: %w; no message of this request was sent", i+1, len(given), overLimit{len(m.Payload), limit})
			}
		}
		ms = append(ms, m.plain())
	}
	return ms, nil
}

func (s *Server) openCohort(w http.ResponseWriter, r *http.Request) {
	var req cohortRequest
	if err := readJSON(w, r, &req); err != nil {
		s.badBody(w, err)
		return
	}
	s.withCohorts(w, func(cohorts host.CohortService) (any, error) {
		if err := callerOf(r).allow(req.Queue, ""); err != nil {
			return nil, err
		}
		c, err := s.newCohort(req)
		if err != nil {
			return nil, err
		}
		opened, err := cohorts.OpenCohort(r.Context(), c)
		if err != nil {
			return nil, err
		}
		return opened, callerOf(r).allowCohort(opened) // the key may name an older cohort with other queues
	})
}

func (s *Server) newCohort(req cohortRequest) (c host.NewCohort, err error) {
	c = host.NewCohort{Queue: req.Queue, Key: req.Key, CohortSettings: host.CohortSettings{Name: req.Name, Hold: req.Hold}}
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
	then, err := s.fitting(req.Queue, *req.Then)
	if err == nil {
		c.Then = then[0]
	}
	return c, err
}

func (s *Server) addMembers(w http.ResponseWriter, r *http.Request) {
	var req membersRequest
	if err := readJSON(w, r, &req); err != nil {
		s.badBody(w, err)
		return
	}
	s.withCohort(w, r, func(cohorts host.CohortService, c host.Cohort) (any, error) {
		if len(req.Messages) == 0 {
			return nil, cohort.Refuse(drivers.ErrInvalid, "the request has 0 messages; send 1 to %d", maxMessages)
		}
		queue := cmp.Or(req.Queue, c.Queue)
		if err := callerOf(r).allow(queue, ""); err != nil {
			return nil, err
		}
		ms, err := s.fitting(queue, req.Messages...)
		if err != nil {
			return nil, err
		}
		return cohorts.AddMembers(r.Context(), c.ID, host.NewMembers{Queue: queue, Key: req.Key, Messages: ms, Seal: req.Seal})
	})
}

func (s *Server) sealCohort(w http.ResponseWriter, r *http.Request) {
	s.withCohort(w, r, func(cohorts host.CohortService, c host.Cohort) (any, error) {
		return cohorts.SealCohort(r.Context(), c.ID)
	})
}

func (s *Server) cancelCohort(w http.ResponseWriter, r *http.Request) {
	s.withCohort(w, r, func(cohorts host.CohortService, c host.Cohort) (any, error) {
		return cohorts.CancelCohort(r.Context(), c.ID)
	})
}

func (s *Server) deleteCohort(w http.ResponseWriter, r *http.Request) {
	s.withCohort(w, r, func(cohorts host.CohortService, c host.Cohort) (any, error) {
		deleter, ok := cohorts.(service.CohortDeleter)
		if !ok {
			return nil, cohort.Refuse(drivers.ErrUnsupported, "this program cannot delete cohorts")
		}
		return deleter.DeleteCohort(r.Context(), c.ID)
	})
}

func (s *Server) cohort(w http.ResponseWriter, r *http.Request) {
	s.withCohort(w, r, func(_ host.CohortService, c host.Cohort) (any, error) { return c, nil })
}

func (s *Server) cohorts(w http.ResponseWriter, r *http.Request) {
	s.withCohorts(w, func(cohorts host.CohortService) (any, error) {
		all, err := cohorts.Cohorts(r.Context())
		return orEmpty(slices.DeleteFunc(all, func(c host.Cohort) bool { return callerOf(r).allowCohort(c) != nil })), err
	})
}

func (s *Server) members(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	limit, err := limitOf(query)
	if err != nil {
		s.fail(w, http.StatusBadRequest, err)
		return
	}
	from, err := strconv.Atoi(cmp.Or(query.Get("from"), "0"))
	if err != nil {
		s.fail(w, http.StatusBadRequest, fmt.Errorf("from: %.40q is not the number of a member", query.Get("from")))
		return
	}
	s.withCohort(w, r, func(cohorts host.CohortService, c host.Cohort) (any, error) {
		list, err := cohorts.Members(r.Context(), c.ID, host.MemberFilter{State: query.Get("state"), From: from, Limit: limit})
		for i, m := range list.Items {
			list.Items[i].Summary = causes.Summary(m.Error)
		}
		if !callerOf(r).has(send | details) {
			for i, m := range list.Items {
				if m.Result != "" || m.Binary != nil {
					list.Items[i].Result, list.Items[i].Binary = redacted, nil
				}
			}
		}
		return list, err
	})
}
