package admin

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// batchRequest is the body of POST /v1/batches. Wait is a duration such as 15s.
type batchRequest struct {
	Verb host.Verb `json:"verb"`
	host.Selection
	Wait string `json:"wait,omitempty"`
}

// startBatch handles POST /v1/batches.
func (s *Server) startBatch(w http.ResponseWriter, r *http.Request) {
	var b batchRequest
	if err := api.ReadJSON(w, r, &b); err != nil {
		s.badBody(w, err)
		return
	}
	var wait time.Duration
	if b.Wait != "" {
		var err error
		if wait, err = config.ParseDuration(b.Wait); err != nil || wait < 0 {
			s.fail(w, http.StatusBadRequest, fmt.Errorf("wait: %q is not a duration; write 15s", b.Wait))
			return
		}
	}
	started, err := s.view.StartBatch(r.Context(), b.Verb, b.Selection, wait)
	auditDetails(w, "verb", started.Verb, "queue", started.Queue, "batch", started.ID, "total", started.Total)
	respond(s, w, started, err)
}

// batches handles GET /v1/batches.
func (s *Server) batches(w http.ResponseWriter, r *http.Request) {
	bs, err := s.view.Batches(r.Context())
	respond(s, w, api.ListOf(bs), err)
}

// batchLetters handles GET /v1/batches/{id}/letters. The answer has a line of JSON for each dead letter.
func (s *Server) batchLetters(w http.ResponseWriter, r *http.Request) {
	begun := false
	err := s.view.BatchLetters(r.Context(), r.PathValue("id"), func(l drivers.DeadLetter) error {
		if !begun {
			w.Header().Set("Content-Type", "application/x-ndjson")
			w.Header().Set("X-Content-Type-Options", "nosniff")
			begun = true
		}
		write, err := encodeLetters([]drivers.DeadLetter{l}, func(one []drivers.DeadLetter) any { return one[0] }, maskFor(w))
		if err != nil {
			return err
		}
		return write(w)
	})
	switch {
	case err == nil:
	case !begun:
		s.fail(w, statusOf(err), err)
	default:
		s.log.Warn("could not send all dead letters of a batch", "error", err)
		panic(http.ErrAbortHandler) // so that the client does not take the part for the whole
	}
}

// stopBatch handles DELETE /v1/batches/{id}.
func (s *Server) stopBatch(w http.ResponseWriter, r *http.Request) {
	respond(s, w, struct{}{}, s.view.StopBatch(r.Context(), r.PathValue("id")))
}

// StartBatch implements Service.
func (c *Client) StartBatch(ctx context.Context, verb host.Verb, s host.Selection, wait time.Duration) (b host.Batch, err error) {
	err = c.do(ctx, http.MethodPost, "/v1/batches", batchRequest{Verb: verb, Selection: s, Wait: wait.String()}, &b)
	return b, err
}

// Batches implements Service.
func (c *Client) Batches(ctx context.Context) ([]host.Batch, error) {
	return get[host.Batch](ctx, c, "/v1/batches")
}

// StopBatch implements Service.
func (c *Client) StopBatch(ctx context.Context, id string) error {
	return c.do(ctx, http.MethodDelete, "/v1/batches/"+segment(id), nil, nil)
}
