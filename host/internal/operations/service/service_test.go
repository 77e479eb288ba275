package service_test

import (
	"context"
	"errors"
	"os"
	"slices"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/features/usage"
	"github.com/guesthand/guesthand/host/internal/operations/service"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

var _ interface {
	service.Awaiter
	service.Backlogger
	service.DeadFilterer
	service.Targeter
	usage.Service
} = (*host.Operations)(nil)

// released is a Service that has only the released methods.
type released struct {
	host.Service
	calls []string
}

func (r *released) Cancel(_ context.Context, queue, id string) (host.Cancelled, error) {
	r.calls = append(r.calls, "cancel "+queue+" "+id)
	return "", nil
}

func (r *released) Promote(_ context.Context, queue, id string) error {
	r.calls = append(r.calls, "promote "+queue+" "+id)
	return nil
}

// A Service that knows only ids must not act on other messages than the target selects.
func TestTargeterOfAReleasedService(t *testing.T) {
	s := &released{}
	targeter := service.TargeterOf(s)
	for ticket, want := range map[string]error{"": nil, "t": drivers.ErrUnsupported} {
		target := host.Target{ID: "7", Ticket: ticket}
		_, cancelled := targeter.CancelTarget(t.Context(), "q", target)
		promoted := targeter.PromoteTarget(t.Context(), "q", target)
		if !errors.Is(cancelled, want) || !errors.Is(promoted, want) {
			t.Errorf("cancelling and promoting %+v = %v and %v, want %v", target, cancelled, promoted, want)
		}
	}
	if want := []string{"cancel q 7", "promote q 7"}; !slices.Equal(s.calls, want) {
		t.Errorf("the service got %q, want %q", s.calls, want)
	}
	operations := &host.Host{}
	if got := service.TargeterOf(operations); got != operations {
		t.Errorf("TargeterOf(a host) = %T, want the host itself", got)
	}
}
