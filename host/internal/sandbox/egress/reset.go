package egress

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
)

// net/http opens up to a hundred streams on a new HTTP/2 connection before it has read how many the server allows. A server
// that allows fewer may reset the others with PROTOCOL_ERROR. That code does not promise that the server has done nothing, so
// net/http leaves the repeat to its caller.
const (
	protocolError = 1 // of RFC 9113
	maxResets     = 3
)

// streamError has the fields of net/http's unexported error, which errors.As copies into it.
type streamError struct {
	StreamID uint32
	Code     uint32
	Cause    error
}

func (e streamError) Error() string { return fmt.Sprintf("stream %d: code %d", e.StreamID, e.Code) }

// send sends a request, and repeats an idempotent one whose stream the server has reset before its answer. net/http does not
// use that connection again.
func (p *pool) send(req *http.Request) (*http.Response, error) {
	for n := 1; ; n++ {
		res, err := p.transport.RoundTrip(req)
		if err == nil {
			return res, nil
		}
		if reset, ok := errors.AsType[streamError](err); !ok || reset.Code != protocolError || n == maxResets || !repeatable(req) {
			return nil, err
		}
		if req.GetBody != nil {
			req = req.Clone(req.Context())
			if req.Body, err = req.GetBody(); err != nil {
				return nil, err
			}
		}
	}
}

// repeatable is the rule by which net/http repeats a request whose connection has broken.
func repeatable(req *http.Request) bool {
	if req.Body != nil && req.Body != http.NoBody && req.GetBody == nil {
		return false
	}
	switch req.Method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return true
	}
	return slices.ContainsFunc(keyHeaders[:], func(name string) bool { return req.Header[name] != nil })
}
