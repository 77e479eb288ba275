package health_test

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/health"
)

// Ready messages may wait behind those that hosts have in flight, for example in long runs. An error ends that excuse.
func TestBehindLongRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c health.Complaints
		in := health.NewIntake("q", drivers.Caps{FindDelayed: true, Renewable: true}, &c)
		minute := func() []health.Stop {
			for range 12 {
				time.Sleep(5 * time.Second)
				in.Look(health.Demand{Asks: true, Received: 1, Held: true})
				if in.WantsCounts() {
					in.Counted(drivers.Counts{Depth: 9, InFlight: 1})
				}
			}
			return in.AppendStop(nil)
		}
		log := c.Logger(slog.New(slog.DiscardHandler))
		log.Warn("no permission", "queue", "other", "reason", "denied")
		if stops := minute(); len(stops) > 0 {
			t.Errorf("without an error of its own: %+v", stops)
		}
		log.Warn("no permission", "reason", "denied")
		if stops := minute(); len(stops) != 1 || stops[0].Cause != "no permission: denied" || stops[0].Waiting != 8 {
			t.Errorf("with an error: %+v", stops)
		}
	})
}

// The level of the log decides what is written, and not what the host knows. Numbers in a line do not make it another error,
// and many other lines do not push it out.
func TestComplaints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c health.Complaints
		var written bytes.Buffer
		log := c.Logger(slog.New(slog.NewTextHandler(&written, &slog.HandlerOptions{Level: slog.LevelError})))
		for i := range 500 {
			log.Warn(fmt.Sprintf("write %d failed", i), "err", errors.New("disk full"))
			log.Warn("remark " + strings.Repeat("x", i))
			time.Sleep(time.Second)
		}
		stops := c.AppendStop(nil, "")
		if len(stops) != 1 || stops[0].Cause != "write 499 failed: disk full" || time.Since(stops[0].Since) != 500*time.Second {
			t.Errorf("stops: %+v", stops)
		}
		log.Error("shown")
		if got := written.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "shown") {
			t.Errorf("the log has %q", got)
		}
		log.Info("it works again")
		if stops := c.AppendStop(nil, ""); len(stops) > 0 {
			t.Errorf("after the driver has recovered: %+v", stops)
		}
	})
}

// One call that runs into its deadline is enough. A failure that nobody repeats is forgotten.
func TestSlowFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m health.Meter
		began := m.Begin()
		time.Sleep(30 * time.Second)
		m.Done(began, errors.New("timeout"))
		if stops := m.AppendStop(nil, "calls"); len(stops) != 1 || !stops[0].Since.Equal(began) {
			t.Errorf("stops: %+v", stops)
		}
		time.Sleep(61 * time.Second)
		if stops := m.AppendStop(nil, "calls"); len(stops) > 0 {
			t.Errorf("a minute later: %+v", stops)
		}
	})
}

func BenchmarkCall(b *testing.B) {
	var m health.Meter
	b.ReportAllocs()
	for b.Loop() {
		m.Done(m.Begin(), nil)
	}
}
