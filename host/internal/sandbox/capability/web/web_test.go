package web

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

type logged struct {
	guest
	lines []string
}

func (l *logged) Log(_ slog.Level, text string, _ ...slog.Attr) { l.lines = append(l.lines, text) }

func TestDurableRunWarnsOnceOfAStream(t *testing.T) {
	for _, tc := range []struct {
		durable  bool
		kind     string
		warnings int
	}{{true, "Text/Event-Stream; charset=utf-8", 1}, {true, "application/json", 0}, {false, "text/event-stream", 0}} {
		run := new(logged)
		s := &session{kind: Kind, run: run, durable: tc.durable}
		for range 2 {
			answer := &capability.Answer{Status: http.StatusOK, Header: http.Header{"Content-Type": {tc.kind}}}
			s.Answered(&capability.Exchange{Op: request, Call: capability.Call{Name: "POST", Target: "https://a.example", Answer: answer}})
		}
		if got := strings.Count(strings.Join(run.lines, "\n"), "only as a whole"); got != tc.warnings {
			t.Errorf("%+v: the log has %q", tc, run.lines)
		}
	}
}
