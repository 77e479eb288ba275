package worker

import (
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
)

func TestStops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		down := errors.New("down")
		q := &queue{room: new(admit.Room), settler: &settler{}, metrics: metrics.New("").Queue("q")}
		q.Log = slog.New(slog.DiscardHandler)
		q.Info.Lease = time.Minute
		q.openMeters()
		w := &Worker{queues: map[string]*queue{"q": q}}
		a := &attempt{q: q, Attempt: stage.Attempt{Job: "job", Plugin: &plugindir.Plugin{}}}
		// check takes the steps for some minutes, and compares what is then reported.
		check := func(what string, step func(), want ...string) {
			t.Helper()
			var got []string
			for range 300 {
				step()
				got = nil
				for _, s := range w.Stops("q") {
					got = append(got, s.Job+s.What+": "+s.Cause)
				}
				time.Sleep(time.Second)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: Stops() = %q, want %q", what, got, want)
			}
		}
		fail := func() {
			q.meters.receive.Failed(time.Now(), "down")
			q.room.Lists.Failed(time.Now(), "down")
			q.room.Fetches.Failed(time.Now(), "down")
			q.renewed(0, 1, down)
			q.meters.send.Failed(time.Now(), "down")
			q.settler.meters.note(drivers.Ack, time.Now(), drivers.ErrTooLarge)
			q.settler.meters.note(drivers.Reject, time.Now(), down)
			a.SetEnd(stage.Ordinary(abi.End{Cause: abi.Interrupted}))
			a.noteProgress()
		}
		failing := []string{"cannot list the messages that were set aside: down", "cannot receive the messages that were set aside: down",
			"cannot renew leases: down", "cannot send messages: down", "cannot reject messages: down",
			"jobcannot finish its messages: the host interrupts their runs"}
		check("a queue that asks for no messages", fail, failing...)
		q.meters.receiving.Store(true)
		check("a queue that asks", fail, append([]string{"cannot receive messages: down"}, failing...)...)
		check("steps that also succeed", func() {
			fail()
			q.meters.receive.Succeeded()
			q.room.Lists.Succeeded()
			q.room.Fetches.Succeeded()
			q.renewed(1, 1, down)
			q.meters.send.Succeeded()
			q.settler.meters.note(drivers.Reject, time.Now(), nil)
			a.SetEnd(stage.Success())
			a.noteProgress()
		})
		q.settler.meters.calls.Begin()
		hangs := w.Stops("q")
		time.Sleep(time.Hour)
		if hangs = append(hangs, w.Stops("q")...); len(hangs) != 1 || hangs[0].What != "cannot settle messages" {
			t.Errorf("Stops() with a call that hangs = %+v, want that call after a while", hangs)
		}
		q.settler.meters.calls.End()
		q.drainEnd.Store(new(time.Now()))
		check("a queue that stops", func() { a.noteBlocked("stop") })
	})
}

func TestWarningsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var warnings warningLimiter
		var lines lineLimiter
		checktest.Equal(t, "at first", []bool{warnings.due("a"), warnings.due("a"), warnings.due("b")}, []bool{true, false, true})
		time.Sleep(10*time.Minute - time.Second)
		checktest.Equal(t, "due() just before ten minutes", warnings.due("a"), false)
		time.Sleep(time.Second)
		checktest.Equal(t, "due() after ten minutes", warnings.due("a"), true)
		for range lineBurst + 3 {
			lines.allow("failed", "job")
		}
		for _, want := range []int{3, 0} {
			time.Sleep(time.Second)
			if ok, suppressed := lines.allow("failed", "job"); !ok || suppressed != want {
				t.Errorf("allow() after a second = %t, %d, want true, %d", ok, suppressed, want)
			}
		}
		for i := range 3 * maxLogKeys {
			warnings.due(strconv.Itoa(i))
			lines.allow("failed", strconv.Itoa(i))
		}
		if n := max(len(warnings.last), len(lines.jobs)); n > maxLogKeys {
			t.Errorf("a limiter has %d keys, want at most %d", n, maxLogKeys)
		}
	})
}

func TestTimeLeftOfAPause(t *testing.T) {
	now := time.Now()
	p := &Pauses{}
	p.all.Store(&[]Pause{{Queue: "q", Job: "short", Until: now.Add(time.Millisecond)}, {Queue: "q", Job: "over", Until: now}, {Queue: "all"}})
	p.shared.Store(&[]Pause{{Queue: "q", Job: "long", Until: now.Add(24 * time.Hour)}})
	for name, want := range map[[2]string]time.Duration{{"q", "short"}: time.Millisecond, {"q", "over"}: 0, {"q", ""}: 0,
		{"q", "long"}: admit.PauseCheck, {"all", "any"}: admit.PauseCheck} {
		if got := p.left(name[0], name[1], now); got != want {
			t.Errorf("left(%q) = %s, want %s", name, got, want)
		}
	}
}
