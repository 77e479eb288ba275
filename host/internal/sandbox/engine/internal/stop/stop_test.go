package stop_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/stop"
)

func closed(done <-chan struct{}) bool {
	synctest.Wait()
	select {
	case <-done:
		return true
	default:
		return false
	}
}

func TestFirstStopWins(t *testing.T) {
	for given, want := range map[abi.Cause]abi.Cause{
		abi.Interrupted: abi.Interrupted, abi.LeaseLost: abi.LeaseLost, abi.Cancelled: abi.Cancelled, abi.Trap: abi.Cancelled, "": abi.Cancelled,
	} {
		var s stop.Signal
		s.Stop(given)
		s.Stop(abi.LeaseLost)
		if got := s.Cause(); got != want {
			t.Errorf("after Stop(%q), Cause() = %q, want %q", given, got, want)
		}
		if got := s.Finish(); got != want {
			t.Errorf("after Stop(%q), Finish() = %q, want %q", given, got, want)
		}
		s.Stop(abi.Interrupted)
		if got := s.Cause(); got != "" {
			t.Errorf("after Finish, Cause() = %q, want none", got)
		}
	}
}

func TestStopEndsWaits(t *testing.T) {
	for _, early := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var forChannel, forContext stop.Signal
			forContext.Begin(time.Now().Add(time.Hour))
			if early {
				forChannel.Stop(abi.Cancelled)
				forContext.Stop(abi.Cancelled)
			}
			done := forChannel.Done()
			ctx := forContext.Context()
			if !early {
				if closed(done) || closed(ctx.Done()) || forChannel.Err() != nil {
					t.Error("the signal has ended before Stop")
				}
				forChannel.Stop(abi.Cancelled)
				forContext.Stop(abi.Cancelled)
			}
			if !closed(done) || !closed(ctx.Done()) || !errors.Is(forChannel.Err(), context.Canceled) {
				t.Errorf("stopped early %t: Err() = %v and the context has %v, want both cancelled", early, forChannel.Err(), ctx.Err())
			}
		})
	}
}

func TestDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s stop.Signal
		for range 2 { // the second run must find nothing of the first
			began := time.Now()
			s.Begin(began.Add(time.Minute))
			ctx := s.Context()
			if s.Err() != nil || ctx.Err() != nil {
				t.Errorf("before the deadline, Err() = %v and the context has %v, want nil", s.Err(), ctx.Err())
			}
			<-s.Done()
			if took := time.Since(began); took != time.Minute || !closed(ctx.Done()) || !errors.Is(s.Err(), context.DeadlineExceeded) {
				t.Errorf("Done() was closed after %s with %v, want the deadline after 1m", took, s.Err())
			}
		}
		later := time.Now().Add(time.Hour)
		s.MoveDeadline(later)
		if got := s.Deadline(); !got.Equal(later) {
			t.Errorf("Deadline() = %s, want %s", got, later)
		}
	})
}

func TestFinishAndReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s stop.Signal
		s.Begin(time.Now().Add(time.Second))
		s.SetDrainEnd(time.Now())
		ctx := s.Context()
		done := s.Done()
		s.Finish()
		if !closed(ctx.Done()) {
			t.Error("the context has not ended with Finish")
		}
		time.Sleep(time.Minute)
		if closed(done) {
			t.Error("the timer has fired after Finish")
		}
		s.Reset()
		if !s.Deadline().IsZero() || s.DrainEnd() != nil {
			t.Errorf("after Reset, Deadline() = %s and DrainEnd() = %v, want neither", s.Deadline(), s.DrainEnd())
		}
		s.Stop(abi.LeaseLost)
		if got := s.Cause(); got != abi.LeaseLost {
			t.Errorf("after Reset and Stop, Cause() = %q, want %q", got, abi.LeaseLost)
		}
	})
}

func TestMayWait(t *testing.T) {
	var s stop.Signal
	s.SetDrainEnd(time.Now())
	s.SetDrainEnd(time.Time{})
	if !s.MayWait() {
		t.Error("MayWait() = false without a drain, want true")
	}
	s.SetDrainEnd(time.Now().Add(time.Hour))
	if s.MayWait() || s.Cause() != abi.Interrupted {
		t.Errorf("during a drain, MayWait() has left the cause %q, want %q", s.Cause(), abi.Interrupted)
	}
}

func TestEnd(t *testing.T) {
	for cause, text := range map[abi.Cause]string{
		abi.Interrupted: "interrupted: the host is stopping",
		abi.LeaseLost:   "lease lost: the broker took the message back",
		abi.Cancelled:   "cancelled by an operator",
	} {
		if got := stop.End(cause); got.Cause != cause || got.Text != text {
			t.Errorf("End(%q) = %+v, want the text %q", cause, got, text)
		}
	}
}
