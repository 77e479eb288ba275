package admin

import (
	"context"
	"io"
	"net/http"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host"
)

// signal handles POST /v1/queues/Q/signals/NAME. The body is the payload.
func (s *Server) signal(w http.ResponseWriter, r *http.Request) {
	payload, err := io.ReadAll(http.MaxBytesReader(w, r.Body, abi.MaxSignal))
	if err != nil {
		s.badBody(w, err)
		return
	}
	answer, err := host.Wake(r.Context(), s.host, r.PathValue("queue"), pathName(r, "name"), payload)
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
