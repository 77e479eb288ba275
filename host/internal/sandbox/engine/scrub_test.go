package engine_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// failures is an Observer that keeps the errors of calls.
type failures []error

func (f *failures) Called(_ string, _ *engine.OutsideCall, _ time.Time, err error) {
	*f = append(*f, err)
}

// A server that does not speak HTTP may repeat the request. The guest goes on and succeeds, but the host logs and traces
// the failure.
func TestFailedCallShowsNoSecret(t *testing.T) {
	const secret = "hunter2-marker"
	w := &web{err: fmt.Errorf("%w: malformed HTTP status code %q", egress.ErrUnavailable, "/bot"+secret)}
	m := load(t, newEngine(t, engine.Options{}), wat(t, "http"), engine.Config{HTTP: w, Secrets: map[string]string{"KEY": secret}})
	var log bytes.Buffer
	var seen failures
	call := &engine.Call{Input: engine.Input{Payload: []byte(hosttest.Asking(1, "GET https://"+secret+".example/bot"+secret, "", ""))}}
	call.Logger, call.Observer = slog.New(slog.NewTextHandler(&log, nil)), &seen
	call.OnHTTP = func(_, _ string, _ int, _ time.Time, err error) { seen = append(seen, err) }
	m.Run(call)
	if len(seen) != 2 || !errors.Is(seen[0], egress.ErrUnavailable) {
		t.Fatalf("the observers saw %v", seen)
	}
	for _, text := range []string{log.String(), seen[0].Error(), seen[1].Error()} {
		if strings.Contains(text, secret) || !strings.Contains(text, "/bot[secret.KEY]") {
			t.Errorf("got %s", text)
		}
	}
}
