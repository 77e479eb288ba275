package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/shipping"
)

const (
	maxModule    = 256 << 20        // bytes, as in the plug-in directory
	maxDeploys   = 16               // at once, because each takes room on the disk
	deployBudget = 15 * time.Minute // for a module to arrive
)

// errNoDeploy answers network clients that may not replace handlers.
var errNoDeploy = errors.New("this host takes handlers only through its plug-in directory and its socket; " +
	"to allow it here, set deploy = true and a token under [admin], or use a token with the role deploy")

// errManyDeploys answers a request beyond maxDeploys.
var errManyDeploys = fmt.Errorf("%d modules are already arriving; try again later", maxDeploys)

// admitModule makes room and time for a module to arrive. The caller must call arrived, and may do so more than once.
func (s *Server) admitModule(w http.ResponseWriter) (arrived func(), err error) {
	arrived = sync.OnceFunc(func() { s.deploys.Add(-1) })
	if s.deploys.Add(1) > maxDeploys {
		arrived()
		return nil, errManyDeploys
	}
	// These fail only if the connection is closed or has no deadlines.
	connection := http.NewResponseController(w)
	_ = connection.SetReadDeadline(time.Now().Add(deployBudget))
	_ = connection.SetWriteDeadline(time.Now().Add(changeBudget))
	return arrived, nil
}

// deploy handles PUT /v1/handlers/JOB. The body is the module.
func (s *Server) deploy(w http.ResponseWriter, r *http.Request) {
	c := callerOf(r)
	job := r.PathValue("job")
	if err := c.allowDeploy(job); err != nil {
		s.fail(w, http.StatusForbidden, err)
		return
	}
	if len(c.scope.Plans) > 0 {
		s.fail(w, http.StatusForbidden, fmt.Errorf("%w: token %s is limited to plans, and this route cannot name one; "+
			"use POST /v1/handlers/JOB/versions?plan=NAME", errForbidden, c.name))
		return
	}
	arrived, err := s.admitModule(w)
	if err != nil {
		s.fail(w, http.StatusServiceUnavailable, err)
		return
	}
	defer arrived()
	module := &upload{body: http.MaxBytesReader(w, uncounted(r.Body), maxModule)}
	switch err := s.install(job, c, module); {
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

func (s *Server) install(job string, c caller, module io.Reader) error {
	if h, ok := s.host.(shippingHost); ok {
		return h.Shipping().DeployLater(shipping.Upload{Job: job, Module: module, Token: c.name}, c.scope)
	}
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
	return c.once(ctx, http.MethodPut, handlerPath(job), module, nil)
}

// DeployFrom is Deploy for a module that need not fit into memory.
func (c *Client) DeployFrom(ctx context.Context, job string, module io.Reader) error {
	return c.stream(ctx, http.MethodPut, handlerPath(job), moduleHeader("application/wasm"), module, nil)
}

// moduleHeader returns the header of a request with a module. The client waits until the host asks for the body, because a client
// that is still sending may miss an early refusal.
func moduleHeader(contentType string) http.Header {
	return http.Header{"Content-Type": {contentType}, "Expect": {"100-continue"}}
}
