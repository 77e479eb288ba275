package admin

import (
	"context"
	"io"
	"net/http"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/features/signals"
)

// signal handles POST /v1/queues/Q/signals/NAME. The body is the payload.
func (s *Server) signal(w http.ResponseWriter, r *http.Request) {
	payload, err := io.ReadAll(http.MaxBytesReader(w, r.Body, abi.MaxSignal))
	if err != nil {
		s.badBody(w, err)
		return
	}
	client := r.RemoteAddr
	if isLocal(r) {
		client = ""
	}
	answer, err := host.Wake(signals.From(r.Context(), callerOf(r).Name, client), s.host, r.PathValue("queue"), pathName(r, "name"), payload)
	auditDetails(w, "waiting", len(answer.Waited))
	respond(s, w, answer, err)
}

// Signal implements Service.
func (c *Client) Signal(ctx context.Context, queue, name string, payload []byte) ([]string, error) {
	answer, err := c.Wake(ctx, queue, name, payload)
	return answer.Waited, err
}

// Wake implements host.Waker.
func (c *Client) Wake(ctx context.Context, queue, name string, payload []byte) (host.Signalled, error) {
	var answer host.Signalled
	err := c.once(ctx, http.MethodPost, "/v1/queues/"+segment(queue)+"/signals/"+segment(name), payload, &answer)
	return answer, err
}

// Signals lists the signals that were sent, for the commands. Its types are internal, and may change.
func (c *Client) Signals(ctx context.Context, q signals.Query) ([]signals.Trace, error) {
	return get[signals.Trace](ctx, c, "/v1/queues/"+segment(q.Queue)+"/signals?"+q.Values().Encode())
}
