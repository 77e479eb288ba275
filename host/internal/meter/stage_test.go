package meter

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/metrics"
)

func TestStartsLeaveScarceSeriesToJobsThatRun(t *testing.T) {
	for handlers, want := range map[int]bool{metrics.MaxJobs: true, metrics.MaxJobs + 1: false} {
		m := &Meter{Book: NewBook(Options{}), Metrics: metrics.New("v1"), Handlers: func() int { return handlers }}
		m.Outside(&config.Handler{Job: "checked"}, time.Second)
		if got := m.Metrics.Names("checked"); got != want {
			t.Errorf("among %d handlers, a job that has only started has series of its own: %v, want %v", handlers, got, want)
		}
	}
}
