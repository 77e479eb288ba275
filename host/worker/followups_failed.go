package worker

import (
	"fmt"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/logkey"
)

// Code that was written for another worker expects its messages to leave at once, however it ends. So its adapter may ask
// to keep the messages of a run that has failed.

// sendsAnyway reports whether the messages of a failed run leave. They must not tell of writes that are rolled back.
func (a *attempt) sendsAnyway(end abi.End) bool {
	if !a.result.KeepSends || end.Cause != abi.Returned {
		return false
	}
	if a.seat != nil && a.seat.Pending() {
		a.q.worker.once.warn(a.q.log, "sends "+a.job, "a run has failed, so its follow-up messages are dropped with its writes; "+
			"to keep both, succeed and send a message for the rest of the work", logkey.Job, a.job, logkey.ID, a.d.ID)
		return false
	}
	return true
}

// idPrefix returns what stands between the parent's id and the number of a follow-up message. Each failed run has its own
// ids, because the next run may send something else.
func (a *attempt) idPrefix() string {
	if succeeded(a.result.End) {
		return "."
	}
	t := a.d.Carry.Tally
	return fmt.Sprintf(".r%d.", t.Prior+t.Failures+t.Delays+1)
}
