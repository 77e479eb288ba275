package host

import (
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// backlogAfter lets time pass, and returns the severities of the problems of the kind Backlog.
func (w *ward) backlogAfter(d time.Duration) (severities string) {
	w.t.Helper()
	time.Sleep(d)
	for _, p := range checktest.Must(w.Problems(w.t.Context()))(w.t) {
		if p.Kind == problems.Backlog {
			severities += string(p.Severity)
		}
	}
	return severities
}

func TestBacklogShowsUntilItEnds(t *testing.T) {
	const (
		own, shared = "[handlers.j]\nrate = '6/m'\n", "[handlers.j]\nlimits = [{ rate = '6/m' }]\n"
		single      = "handler = 'j'\n"
		fair        = "fair = 'header:Customer'\n"
	)
	for name, c := range map[string]struct {
		config      string
		paused      bool
		delay       time.Duration
		early, late string
		heldBack    string
	}{
		"own rate":               {config: own, early: "ticket", late: "page", heldBack: "0"},
		"own rate, one handler":  {config: single + own, early: "ticket", late: "page", heldBack: "0"},
		"own rate, fair":         {config: fair + own, early: "ticket", late: "page", heldBack: "0"},
		"shared limit":           {config: shared, early: "ticket", late: "ticket", heldBack: "1"},
		"shared limit, one":      {config: single + shared, early: "ticket", late: "ticket", heldBack: "1"},
		"shared limit, fair":     {config: fair + shared, early: "ticket", late: "ticket", heldBack: "1"},
		"paused":                 {paused: true, heldBack: "1"},
		"paused, one handler":    {config: single, paused: true, heldBack: "1"},
		"paused, fair":           {config: fair, paused: true, heldBack: "1"},
		"delayed by the senders": {delay: time.Hour, heldBack: "0"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC))) // after the start of this process
				w := newWard(t, c.config, fault{})
				if c.paused {
					checktest.OK(t, "Pause", w.Pause(t.Context(), worker.Pause{Queue: "q", Job: "j"}))
				}
				m := succeeds
				m.Job = "j"
				if c.delay > 0 {
					m.NotBefore = time.Now().Add(c.delay)
				}
				checktest.Must(w.Send(t.Context(), "q", slices.Repeat([]drivers.Message{m}, 150)))(t)
				checktest.Same(t, "after 3 minutes", w.backlogAfter(3*time.Minute), c.early)
				page := httptest.NewRecorder()
				w.Metrics().ServeHTTP(page, httptest.NewRequest("GET", "/metrics", nil))
				if line := `guesthand_queue_held_back{queue="q"} ` + c.heldBack; !strings.Contains(page.Body.String(), line) {
					t.Errorf("the metrics lack %s", line)
				}
				checktest.Same(t, "after 14 minutes", w.backlogAfter(11*time.Minute), c.early)
				checktest.Same(t, "after 16 minutes", w.backlogAfter(2*time.Minute), c.late)
				checktest.Same(t, "a minute after the last run", w.backlogAfter(10*time.Minute), "")
			})
		})
	}
}

func TestFairQueueNoticesAResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWard(t, "fair = 'header:Customer'\n", fault{})
		pause := worker.Pause{Queue: "q", Job: "j"}
		checktest.OK(t, "Pause", w.Pause(t.Context(), pause))
		w.offer(5, succeeds)
		time.Sleep(time.Second)
		checktest.OK(t, "Resume", w.Resume(t.Context(), pause))
		time.Sleep(time.Second)
		checktest.Same(t, "runs", w.Settled(), 5)
	})
}
