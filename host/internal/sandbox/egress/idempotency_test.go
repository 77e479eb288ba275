package egress_test

import (
	"cmp"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

// signsAll is a signer that changes nothing.
type signsAll struct{}

func (signsAll) Signs(*http.Request, egress.Target) (bool, error) { return true, nil }

func (signsAll) Sign(*http.Request) (func(*http.Response) error, error) {
	return func(*http.Response) error { return nil }, nil
}

// The server takes a request, and then loses the reused connection.
func TestOnlyTheHandlersKeyAllowsARepeat(t *testing.T) {
	const key, xKey = "Idempotency-Key", "X-Idempotency-Key"
	for name, tc := range map[string]struct {
		method, path, body       string
		header                   http.Header
		ofHost, injected, signed bool
		sent                     int64
	}{
		"no key":               {body: "7", sent: 1},
		"the handler's":        {body: "7", header: http.Header{"idempotency-key": {"k"}}, sent: 2},
		"the handler's X":      {body: "7", header: http.Header{key: {"k"}, xKey: {"x"}}, ofHost: true, sent: 2},
		"empty":                {body: "7", header: http.Header{key: {""}, xKey: {""}}, sent: 1},
		"injected":             {body: "7", injected: true, sent: 1},
		"the host's":           {body: "7", header: http.Header{key: {"k"}}, ofHost: true, sent: 1},
		"the host's, no body":  {header: http.Header{key: {"k"}}, ofHost: true, sent: 1},
		"the host's, PATCH":    {method: "PATCH", body: "7", header: http.Header{key: {"k"}}, ofHost: true, sent: 1},
		"the host's, GET":      {method: "GET", header: http.Header{key: {"k"}}, ofHost: true, sent: 2},
		"the host's, redirect": {path: "/moved", body: "7", header: http.Header{key: {"k"}}, ofHost: true, sent: 1},
		"the host's, signed":   {body: "7", header: http.Header{key: {"k"}}, ofHost: true, signed: true, sent: 1},
	} {
		t.Run(name, func(t *testing.T) {
			var sent atomic.Int64
			s := newSite(t, false, func(w http.ResponseWriter, r *http.Request) {
				switch r.URL.Path {
				case "/moved":
					http.Redirect(w, r, "/charge", http.StatusTemporaryRedirect)
				case "/charge":
					if got := r.Header.Values(key); (tc.ofHost || tc.injected) && (len(got) != 1 || got[0] != "k") {
						t.Errorf("the server has got the keys %q, want k", got)
					}
					if sent.Add(1) == 1 {
						panic(http.ErrAbortHandler)
					}
				}
			}, func(_ *site, o *egress.Options) {
				o.MaxConnections = 1 // each request waits for the connection of the one before
				if tc.injected {
					o.Inject = map[egress.Target]map[string]string{o.Allow[0]: {key: "k"}}
				}
				if tc.signed {
					o.Signer = signsAll{}
				}
			})
			if _, err := s.get(t, "/price"); err != nil {
				t.Fatal(err)
			}
			ctx := t.Context()
			if tc.ofHost {
				ctx = egress.WithHostsKey(ctx)
			}
			_, err := s.client.Do(ctx, egress.Request{Method: cmp.Or(tc.method, "POST"), URL: s.URL + cmp.Or(tc.path, "/charge"),
				Header: tc.header, Body: []byte(tc.body)})
			if sent.Load() != tc.sent || errors.Is(err, egress.ErrUnavailable) != (tc.sent == 1) {
				t.Errorf("Do() = %v after %d requests, want %d", err, sent.Load(), tc.sent)
			}
		})
	}
}
