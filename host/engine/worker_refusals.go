package engine

import (
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/logkey"
)

// A refusal of background work must not fail the message that happens to run. In doubt it is the message's, so that a success
// still means that the work is done.

// author says for whom a worker has begun a call. It is the zero value in other instances.
type author struct {
	phase int // worker.phases
	aside bool
}

// takeAuthor returns that of the call which the guest begins.
func (c *Call) takeAuthor() author {
	w := c.run.worker
	if w == nil {
		return author{}
	}
	a := author{w.phases, w.toldAside}
	w.toldAside = false
	return a
}

// refusedTo is refused for a call whose author is known.
func (c *Call) refusedTo(a author, r capability.Refusal) {
	if w := c.run.worker; w != nil && (a.aside || a.phase != w.phases) {
		w.reportRefusal(r)
	} else {
		c.refused(r)
	}
}

// reportRefusal tells the log and `guesthand status`.
func (w *worker) reportRefusal(r capability.Refusal) {
	if r.Class == 0 {
		return
	}
	const text = "background work was refused"
	why := w.own.shown([]byte(r.Why), maxRefusal)
	w.m.troubles.Caught(text, why)
	if !w.warned {
		w.warned = true
		w.m.engine.logger.Warn(text, logkey.Job, w.m.cfg.Job, logkey.Reason, why)
	}
}
