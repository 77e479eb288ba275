package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/guesthand/guesthand/host"
)

const (
	maxModule    = 256 << 20        // bytes, as in the plug-in directory
	maxDeploys   = 16               // at once, because each takes room on the disk
	deployBudget = 15 * time.Minute // for a module to arrive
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
	defer s.deploys.Add(-1)
	if s.deploys.Add(1) > maxDeploys {
		s.fail(w, http.StatusServiceUnavailable, fmt.Errorf("%d modules are already arriving; try again later", maxDeploys))
		return
	}
	// These fail only if the connection is closed or has no deadlines.
	connection, end := http.NewResponseController(w), time.Now().Add(deployBudget)
	_ = connection.SetReadDeadline(end)
	_ = connection.SetWriteDeadline(end.Add(writeBudget))

	module := &upload{body: http.MaxBytesReader(w, uncounted(r.Body), maxModule)}
	switch err := s.install(job, module); {
	case module.err != nil:
		s.badBody(w, module.err)
	case err != nil:
		s.fail(w, http.StatusConflict, fmt.Errorf("deploy: %w", err))
	default:
		s.answer(w, http.StatusAccepted, struct{}{})
	}
}

// streamingHost is a host that writes a module to its disk as it arrives.
type streamingHost interface {
	DeployFrom(job string, module io.Reader) error
}

var _ streamingHost = (*host.Host)(nil)

func (s *Server) install(job string, module io.Reader) error {
	if h, ok := s.host.(streamingHost); ok {
		return h.DeployFrom(job, module)
	}
	whole, err := io.ReadAll(module)
	if err != nil {
		return err
	}
	return s.host.Deploy(job, whole)
}

// upload keeps the error of a body, to tell it from an error of the disk.
type upload struct {
	body io.Reader
	err  error
}

// Read implements io.Reader.
func (u *upload) Read(p []byte) (int, error) {
	n, err := u.body.Read(p)
	if !errors.Is(err, io.EOF) {
		u.err = err
	}
	return n, err
}

// Deploy gives the host a module as the newest version of a job. The host loads it afterwards; Handlers tells how that
// ends.
func (c *Client) Deploy(ctx context.Context, job string, module []byte) error {
	return c.once(ctx, http.MethodPut, "/v1/handlers/"+segment(job), module, nil)
}

// DeployFrom is Deploy for a module that need not fit into memory.
func (c *Client) DeployFrom(ctx context.Context, job string, module io.Reader) error {
	return c.stream(ctx, http.MethodPut, "/v1/handlers/"+segment(job), module, nil)
}
