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
	"to allow it here, set deploy = true and a token under [admin]")

// deploy handles PUT /v1/handlers/JOB. The body is the module.
func (s *Server) deploy(w http.ResponseWriter, r *http.Request) {
	if !isLocal(r) && !(s.config.Deploy && s.config.Token != "") {
		s.fail(w, http.StatusForbidden, errNoDeploy)
		return
	}
	module, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxModule))
	if err != nil {
		s.badBody(w, err)
		return
	}
	if err := s.host.Deploy(r.PathValue("job"), module); err != nil {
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
