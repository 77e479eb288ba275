package egress_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
)

// A proxy has forgotten all idle connections. That costs one request, not one for each connection.
func TestForgottenConnections(t *testing.T) {
	for name, tt := range map[string]struct {
		method string
		silent bool
	}{
		"silence after GET":  {"GET", true},
		"silence after POST": {"POST", true},
		"a reset after POST": {"POST", false},
	} {
		t.Run(name, func(t *testing.T) {
			over := make(chan struct{})
			defer close(over)
			var lost atomic.Bool
			s := afterBurst(t, func(old bool) bool {
				lost.Store(true)
				if old && tt.silent {
					<-over
				}
				return old
			})
			do := func(patience time.Duration) error {
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				_, err := s.client.Do(ctx, egress.Request{Method: tt.method, URL: s.URL})
				return err
			}
			// On a busy machine, the time may be over before the request has a connection.
			for patience := 50 * time.Millisecond; !lost.Load(); patience *= 2 {
				t.Log(do(patience))
			}
			if err := do(10 * time.Second); err != nil {
				t.Errorf("the next request: %v", err)
			}
		})
	}
}
