package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// Reloaded is what came of reading the configuration again.
type Reloaded struct {
	Applied      []string `json:"applied"`       // changed keys that are in force
	NeedsRestart []string `json:"needs_restart"` // changed keys that wait for the next start
	// Errors name what does not work with the new configuration, such as a handler that could not be loaded.
	Errors []string `json:"errors"`
}

// OnReload sets the function that reads the configuration again. If it returns an error, the old configuration must
// stay in force. Call OnReload before Serve. Without it, the server refuses to reload.
func (s *Server) OnReload(f func(context.Context) (Reloaded, error)) { s.reloader = f }

// reload handles POST /v1/reload.
func (s *Server) reload(w http.ResponseWriter, r *http.Request) {
	if s.reloader == nil {
		err := fmt.Errorf("this program cannot read its configuration again: %w", drivers.ErrUnsupported)
		s.fail(w, statusOf(err), err)
		return
	}
	done, err := s.reloader(r.Context())
	switch {
	case errors.Is(err, drivers.ErrClosed):
		s.fail(w, http.StatusServiceUnavailable, err)
	case err != nil:
		s.answer(w, http.StatusBadRequest, errorResponse{&wireError{Code: "invalid", Text: err.Error()}})
	default:
		s.answer(w, http.StatusOK, Reloaded{api.ListOf(done.Applied).Items, api.ListOf(done.NeedsRestart).Items, api.ListOf(done.Errors).Items})
	}
}

// Reload makes the host read its configuration again, as SIGHUP does, and waits for the outcome. If the host returns an
// error, it has kept the old configuration. The error is drivers.ErrInvalid if the new one is wrong or cannot be read.
func (c *Client) Reload(ctx context.Context) (done Reloaded, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/reload", nil, &done)
	return done, err
}
