package engine

import (
	"cmp"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// A success includes the handler's writes. So after the guest has reported one, the run waits for the writes, and the message
// is retried if one of them has failed unseen.

// awaitWrites waits for the open calls that change something outside. If such a call outlasts the deadline, awaitWrites
// aborts the run.
func (cs *calls) awaitWrites() {
	for _, x := range cs.open {
		if x.accepted || x.Replayed || !x.writes(cs.c.run.m.cfg.Reads) {
			continue
		}
		cs.await(&x.Exchange)
		if x.Err != nil {
			cs.checkAfterReturn("its "+x.Name+" was not finished", x.hostFull)
		}
		if failure := x.Kind.Failure(&x.Call, x.Err); failure != "" {
			cs.undone = cmp.Or(cs.undone, "a "+x.Name+" that it did not wait for has failed: "+failure)
			x.accepted = true
			cs.reportAnswer(x)
		}
	}
}

// awaitDeliveries waits until what the finished calls have written has arrived. It aborts the run as awaitWrites does.
func (cs *calls) awaitDeliveries() {
	for _, s := range cs.sessions {
		d, ok := s.Session.(capability.Deliverer)
		if !ok || cs.undone != "" {
			continue
		}
		err := d.Deliver()
		cs.c.run.processor.resume() // the session may have paused it
		if err != nil {
			cs.checkAfterReturn(err.Error(), false)
			cs.undone = err.Error()
		}
	}
}

// checkAfterReturn follows a wait that has failed after the handler had returned. It aborts the run if the cause is the run's
// deadline, a stop or the host's memory.
func (cs *calls) checkAfterReturn(unfinished string, hostFull bool) {
	r := &cs.c.run
	// A command has already forced its end with proc_exit, and the checks below must be able to replace that end.
	exited := r.ending.forced
	r.ending.forced = false
	if hostFull {
		r.watchdog.abortHostFull()
	}
	if cs.c.stop.Cause() == "" && r.watchdog.timeLeft() <= 0 {
		cs.c.abort(abi.Timeout, r.watchdog.timeoutText()+"; the handler had returned, but "+unfinished)
	}
	r.watchdog.check()
	r.ending.forced = exited
}

// judgeWrites turns a success into a retry if a write has failed unseen.
func (cs *calls) judgeWrites(end *abi.End) {
	if cs.undone != "" && end.Outcome.Kind == abi.Success {
		m := cs.c.run.m
		*end = abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Retry, Code: abi.CodeRetry},
			Text: m.publishable([]byte("the handler has returned, but "+cs.undone), m.cfg.ErrorText)}
	}
	cs.undone = ""
}
