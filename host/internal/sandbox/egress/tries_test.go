package egress_test

import (
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

// afterBurst returns a site with a hundred idle connections. It drops the connection of each later request for which
// drop returns true. old says that the connection is one of the hundred.
func afterBurst(t *testing.T, drop func(old bool) bool) *site {
	const burst = 100
	var arriving, asking sync.WaitGroup
	var addresses sync.Map
	arriving.Add(burst)
	s := newSite(t, false, func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/burst" {
			addresses.Store(r.RemoteAddr, true)
			arriving.Done()
			arriving.Wait()
		} else if _, old := addresses.Load(r.RemoteAddr); drop(old) {
			panic(http.ErrAbortHandler)
		}
	}, func(_ *site, o *egress.Options) { o.MaxConnections = burst })
	for range burst {
		asking.Go(func() {
			if _, err := s.get(t, "/burst"); err != nil {
				t.Error(err)
			}
		})
	}
	asking.Wait()
	return s
}

func TestRequestThatCrashesItsServer(t *testing.T) {
	for _, r := range []egress.Request{
		{Method: "GET"},
		{Method: "POST", Header: http.Header{"Idempotency-Key": {"k"}}, Body: []byte("body")},
	} {
		var seen atomic.Int64
		s := afterBurst(t, func(bool) bool { seen.Add(1); return true })
		r.URL = s.URL
		if _, err := s.client.Do(t.Context(), r); !errors.Is(err, egress.ErrUnavailable) || seen.Load() > 4 {
			t.Errorf("%s was sent %d times: %v", r.Method, seen.Load(), err)
		}
	}
}

// A firewall may have forgotten all idle connections.
func TestDeadIdleConnections(t *testing.T) {
	s := afterBurst(t, func(old bool) bool { return old })
	if _, err := s.get(t, "/"); err != nil {
		t.Error(err)
	}
}
