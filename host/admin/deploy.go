package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// errNoDeploy answers network clients that may not replace handlers.
var errNoDeploy = errors.New("this host takes handlers only through its plug-in directory and its socket; " +
	"to allow it here, set deploy = true and a token under [admin], or use a token with the role deploy")

// deploy handles PUT /v1/handlers/JOB. The body is the module.
func (s *Server) deploy(w http.ResponseWriter, r *http.Request) {
	// A handler serves all queues, so a limited token must name its job.
	c, job := callerOf(r), r.PathValue("job")
	if !c.anyPlace(func(_, named string) bool { return named == job }) {
		s.fail(w, http.StatusForbidden, c.outside(fmt.Sprintf("the handler %.100q", job)))
		return
	}
	module, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxModule))
	if err != nil {
		s.badBody(w, err)
		return
	}
	if err := s.host.Deploy(job, module); err != nil {
		s.fail(w, http.StatusConflict, fmt.Errorf("deploy: %w", err))
		return
	}
	s.answer(w, http.StatusAccepted, struct{}{})
}

// Deploy gives the host a module as the newest version of a job. The host loads it afterwards; Handlers tells how that
// ends.
func (c *Client) Deploy(ctx context.Context, job string, module []byte) error {
	return c.once(ctx, http.MethodPut, "/v1/handlers/"+segment(job), module, nil)
}
