package engine

import (
	"errors"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

func TestOneCallThatSendsMayExceedTheOpenOnes(t *testing.T) {
	r := beginRun(t, Config{}, Input{})
	s := newTimedSession()
	var last *exchange
	for range abi.MaxOpenRequests {
		last = s.begin(r, opQuickRead, OutsideCall{})
	}
	refused := func(op *capability.Op) bool {
		x := &exchange{session: last.session}
		x.Kind = last.Kind
		x.Op = op
		return errors.Is(r.run.calls.permit(x, true), errTooManyOpen)
	}
	checktest.Same(t, "whether another read is refused", refused(opQuickRead), true)
	checktest.Same(t, "whether a flush is refused", refused(&capability.Op{Effect: capability.Writes, Carries: true}), false)
	checktest.Same(t, "whether a deferred call is refused", refused(&capability.Op{Effect: capability.Deferred}), false)
}
