package admin

import (
	"context"
	"io"
	"net/http"

	"github.com/guesthand/guesthand/abi"
)

// signalled is the answer to a signal.
type signalled struct {
	Waited []string `json:"waited"` // ids of messages
}

// signal handles POST /v1/queues/Q/signals/NAME. The body is the payload.
func (s *Server) signal(w http.ResponseWriter, r *http.Request) {
	payload, err := io.ReadAll(http.MaxBytesReader(w, r.Body, abi.MaxSignal))
	if err != nil {
		s.badBody(w, err)
		return
	}
	ids, err := s.host.Signal(r.Context(), r.PathValue("queue"), r.PathValue("name"), payload)
	respond(s, w, signalled{orEmpty(ids).Items}, err)
}

// Signal implements Service.
func (c *Client) Signal(ctx context.Context, queue, name string, payload []byte) ([]string, error) {
	var answer signalled
	err := c.once(ctx, http.MethodPost, "/v1/queues/"+segment(queue)+"/signals/"+segment(name), payload, &answer)
	return answer.Waited, err
}
