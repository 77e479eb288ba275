package admin

import (
	"bytes"
	"net/http"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/mask"
)

// masked is the writer for a token that is limited to one customer. It stands before all routes, so that none can forget it.
// Each Write of JSON must have a whole answer or a whole event. Otherwise it fails, and sends nothing. An answer in pieces uses maskFor.
type masked struct {
	http.ResponseWriter
	server  *Server
	request *http.Request
	status  int
	ahead   bool // the answer was masked before it is written
}

// maskFor returns a function that masks the JSON of an answer that is then written in pieces, or nil if w has no mask.
func maskFor(w http.ResponseWriter) func([]byte) ([]byte, error) {
	for {
		switch outer := w.(type) {
		case *masked:
			return func(text []byte) ([]byte, error) {
				clean, err := outer.mask().JSON(text)
				outer.ahead = err == nil
				return bytes.TrimSuffix(clean, []byte("\n")), err
			}
		case interface{ Unwrap() http.ResponseWriter }:
			w = outer.Unwrap()
		default:
			return nil
		}
	}
}

func (w *masked) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

// Unwrap is for http.ResponseController.
func (w *masked) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *masked) Write(b []byte) (int, error) {
	clean, err := w.clean(b)
	if err != nil {
		w.server.log.Error("could not mask an answer for a customer's token", "error", err)
		return 0, err
	}
	if _, err := w.ResponseWriter.Write(clean); err != nil {
		return 0, err
	}
	return len(b), nil
}

func (w *masked) clean(b []byte) ([]byte, error) {
	switch kind := w.Header().Get("Content-Type"); {
	case w.ahead:
		return b, nil
	case kind == "text/event-stream":
		const field = "data: "
		head, data, _ := bytes.Cut(b, []byte(field))
		data, err := w.mask().JSON(data)
		return bytes.Join([][]byte{head, []byte(field), data, []byte("\n")}, nil), err
	case kind != "application/json", w.request.URL.Path == "/v1/openapi.json": // a customer's file, or the same on every host
		return b, nil
	case w.status == http.StatusBadGateway && !bytes.Contains(b, []byte(`"code":"quota"`)): // a broker or a disk may say anything
		w.server.log.Debug("hid an error from a customer's token", "answer", string(b))
		return mask.Outage(b)
	case w.sendsMessages() && !bytes.Contains(b, []byte(`"error"`)): // only ids, and most requests are these
		return b, nil
	}
	return w.mask().JSON(b)
}

// sendsMessages uses the pattern that the mux has set in the request.
func (w *masked) sendsMessages() bool {
	return w.request.Pattern == "POST /v1/queues/{queue}/jobs/{job}" || w.request.Pattern == "POST /v1/queues/{queue}/messages"
}

func (w *masked) mask() (m mask.Mask) {
	c := callerOf(w.request)
	m.IsName = func(word string) bool {
		return word == c.Scope.OnlyCustomer() || c.Touches(word) || w.server.ownerOf(word).Exists()
	}
	if h, ok := w.server.host.(configuredHost); ok {
		if keys := config.StoreKeys(h.Config()); len(keys) > 0 {
			m.Key = keys[0]
		}
	}
	return m
}
