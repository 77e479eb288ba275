package engine_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// logged runs a message. It also returns the log.
func logged(m *engine.Module, payload string) (engine.Result, string) {
	var log bytes.Buffer
	c := engine.Call{Input: engine.Input{ID: payload, Payload: []byte(payload), Logger: slog.New(slog.NewTextHandler(&log, nil))}}
	return m.Run(&c), log.String()
}

// A goroutine that is still running when the handler returns ends with its message. It does not log or fail
// during another message, whether instances are reused or not.
func TestForgottenGoroutines(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	for _, mode := range []engine.Instances{"", engine.Reuse} {
		m := started(t, e, goGuest(t, "leftover"), engine.Config{Timeout: time.Minute, Instances: mode})
		for range 3 {
			r, log := logged(m, "forget alice")
			if r.End.Word() != "success" || !strings.Contains(log, "goroutines still running") || !strings.Contains(log, "main.handle.func1 (main.go:") {
				t.Errorf("%q: %+v, log %s", mode, r.End, log)
			}
			if r, log := logged(m, "wake bob"); r.End.Word() != "success" || log != "" {
				t.Errorf("%q: the next message: %+v, log %s", mode, r.End, log)
			}
			if r, log := logged(m, "answer carol"); r.End.Word() != "success" || log != "" {
				t.Errorf("%q: goroutines that end by themselves: %+v, log %s", mode, r.End, log)
			}
		}
	}
}

// A message object that a handler kept does not return data of a later message.
func TestKeptMessage(t *testing.T) {
	e := cachingEngine(t, engine.Options{})
	const text = "panic: guesthand: message used after its handler returned"
	m := started(t, e, goGuest(t, "leftover"), engine.Config{Timeout: time.Minute, Instances: engine.Reuse})
	run(m, "keep")
	if r := run(m, "use"); !strings.HasPrefix(r.End.Text, text) {
		t.Errorf("reused: %+v, result %q", r.End, r.Output)
	}
	m = started(t, e, goGuest(t, "leftover"), engine.Config{Timeout: time.Minute})
	run(m, "keep")
	if r := run(m, "use"); r.End.Word() != "success" || len(r.Output) > 0 {
		t.Errorf("fresh: %+v, result %q", r.End, r.Output)
	}
}

// A successful message stays successful if its deadline passes while the host calls guesthand_unfinished.
func TestUnfinishedChangesNoEnd(t *testing.T) {
	e := newEngine(t, engine.Options{})
	m := started(t, e, wat(t, "unfinished"), engine.Config{Timeout: 100 * time.Millisecond, Instances: engine.Reuse})
	if r := run(m, ""); r.End.Word() != "success" {
		t.Errorf("got %+v", r.End)
	}
}
