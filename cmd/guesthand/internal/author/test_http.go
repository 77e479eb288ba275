package author

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/egress"
	"github.com/guesthand/guesthand/host/engine"
)

// sampleRequest is a request that a sample message must make, and the response that it gets.
type sampleRequest struct {
	Method  string            `json:"method"`
	URL     string            `json:"url"`  // a part of it
	Sent    content           `json:"sent"` // the request's body
	Status  int               `json:"status"`
	Headers map[string]string `json:"headers"`
	Body    content           `json:"body"`
}

func (x sampleRequest) matches(r egress.Request) bool {
	return cmp.Or(x.Method, r.Method) == r.Method && strings.Contains(r.URL, x.URL) && x.Sent.matches(r.Body)
}

func (x sampleRequest) response() *egress.Response {
	header := http.Header{}
	if x.Body.isJSON {
		header.Set("Content-Type", "application/json")
	}
	for name, value := range x.Headers {
		header.Set(name, value)
	}
	return &egress.Response{Status: cmp.Or(x.Status, http.StatusOK), Header: header, Body: []byte(x.Body.text)}
}

// localHTTP makes the requests of a module that a command runs itself, or answers them in place of the servers.
type localHTTP struct {
	client engine.HTTP // nil if the handler may not make requests
	log    *slog.Logger

	mu         sync.Mutex
	left       []sampleRequest // nil if requests go to the servers
	unexpected string          // the first request that matched none
}

// expect sets the requests of the next run.
func (h *localHTTP) expect(requests []sampleRequest) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.left = slices.Clone(requests)
	h.unexpected = ""
}

// unlike returns what was expected instead of the requests of the last run, or "".
func (h *localHTTP) unlike() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.unexpected != "" {
		return "no request " + h.unexpected
	}
	if len(h.left) > 0 {
		return "a request " + strings.TrimSpace(h.left[0].Method+" "+h.left[0].URL)
	}
	return ""
}

// shownBody is how much of a body the author sees, in bytes.
const shownBody = 500

func (h *localHTTP) Do(ctx context.Context, r egress.Request) (*egress.Response, error) {
	if response, err := h.answer(r); response != nil || err != nil {
		return response, err
	}
	if h.client == nil {
		return nil, fmt.Errorf("%w: the handler has no http.allow", egress.ErrNotGranted)
	}
	response, err := h.client.Do(ctx, r)
	if err == nil && response.Status >= http.StatusBadRequest { // the body usually says what is wrong
		h.log.Info("the server refused a request",
			"status", response.Status, "body", drivers.Abridge(string(response.Body), shownBody))
	}
	return response, err
}

// answer uses up the matching request with the longest url, or the first of several.
// It returns nil twice if requests go to the servers.
func (h *localHTTP) answer(r egress.Request) (*egress.Response, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.left == nil {
		return nil, nil
	}
	best := -1
	for i, x := range h.left {
		if x.matches(r) && (best < 0 || len(x.URL) > len(h.left[best].URL)) {
			best = i
		}
	}
	if best >= 0 {
		response := h.left[best].response()
		h.left = slices.Delete(h.left, best, best+1)
		return response, nil
	}
	h.unexpected = cmp.Or(h.unexpected, r.Method+" "+r.URL+" "+drivers.Abridge(string(r.Body), shownBody))
	return nil, fmt.Errorf("%w: %s has no response for this request", egress.ErrUnavailable, ExpectedFile)
}
