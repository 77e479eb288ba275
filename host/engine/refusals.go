package engine

import (
	"fmt"
	"log/slog"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/logkey"
)

// A guest can catch the error of a refusal, and then report a success without its work. So the host keeps each run's
// most severe refusal, and compares it with the outcome.

// noticeID is the id of every call whose name begins with "run_". Like computeID, no journal contains it.
const noticeID = 2

// maxRefusal is how much of a refusal's text is kept, in bytes.
const maxRefusal = 1 << 10

// refusalClasses are the targets of "run_refused".
var refusalClasses = map[string]capability.Class{
	"address": capability.NoAddress,
	"grant":   capability.NoGrant,
	"limit":   capability.OverLimit,
	"fatal":   capability.Fatal,
}

// errTooManyOpen does not count as a refusal, because the SDKs wait and try again.
var errTooManyOpen = fmt.Errorf("%w", capability.ErrTooLarge)

// refused notes a refusal. What happens while an instance starts does not belong to a message.
func (c *Call) refused(r capability.Refusal) {
	if w := c.run.worker; w != nil && w.message == nil && !c.run.starting {
		w.reportRefusal(r)
	} else if !c.run.starting && r.Class > c.run.worst.Class {
		c.run.worst = capability.Refusal{Class: r.Class, Why: c.shown([]byte(r.Why), maxRefusal)}
		c.run.worstLogged = false
	}
}

// noteWarning follows a capability's warning, so that the log does not have the same refusal twice.
func (c *Call) noteWarning(attrs []slog.Attr) {
	for _, a := range attrs {
		if c.run.log.Left() > 0 && strings.HasSuffix(a.Value.String(), c.run.worst.Why) {
			c.run.worstLogged = true
		}
	}
}

// guestRefused returns the result of call_start for "run_refused".
func (c *Call) guestRefused(target, why []byte) int32 {
	c.charge(len(target) + maxRefusal)
	class, ok := refusalClasses[string(target)]
	if !ok || len(why) == 0 {
		c.run.refusal = refusal{"malformed", "run_refused needs a text, and the target address, grant, limit or fatal"}
		return abi.ErrMalformed
	}
	c.refusedTo(c.takeAuthor(), capability.Refusal{Class: class, Why: c.shown(why, maxRefusal)})
	return noticeID
}

// judgeRefusal overrules or reports the outcome of a run that has had a refusal.
func (c *Call) judgeRefusal(end *abi.End) {
	if !c.guestReturned(end) {
		return
	}
	kind, why := end.Outcome.Kind, c.run.worst.Why
	if !c.mayNotSucceed() {
		if kind == abi.Success {
			c.reportCaught()
		}
		return
	}
	if kind == abi.Success {
		end.Text = "the handler went on after a refusal, so its work is not complete: " + why
	} else if !strings.Contains(end.Text, why) {
		end.Text = joinText(end.Text, "("+why+")", " ")
	}
	if kind != abi.Reject && (kind != abi.Retry || !c.retryMayHelp()) {
		end.Outcome = abi.Outcome{Kind: abi.Permanent, Code: abi.CodePermanent}
	}
}

// guestReturned reports whether an end has the guest's own outcome, and not one that its tape has chosen.
func (c *Call) guestReturned(end *abi.End) bool {
	t := c.run.tape
	return end.Cause == abi.Returned && (t == nil || (!t.Asleep && t.Difference == nil))
}

func (c *Call) mayNotSucceed() bool {
	class := c.run.worst.Class
	return class == capability.Fatal || (c.run.strict && class > capability.NoAddress)
}

// retryMayHelp is true if the operator can add a grant in the meantime, or if the next run goes on where this one ended.
func (c *Call) retryMayHelp() bool {
	class := c.run.worst.Class
	return class == capability.NoGrant || (class == capability.OverLimit && c.run.tape.Durable())
}

// reportCaught tells the log and `guesthand status` that a run has succeeded in spite of a refusal.
func (c *Call) reportCaught() {
	const text = "the run succeeded, but a part of its work was refused"
	r := c.run.worst
	switch {
	case c.run.worstLogged:
	case c.run.log.Left() > 2*maxRefusal:
		c.log(slog.LevelWarn, []byte(text), slog.String(logkey.Reason, r.Why))
	default: // a guest that logs each error has used up its log
		c.logger().Warn(text, logkey.Job, c.job(), logkey.ID, c.ID, logkey.Reason, r.Why)
	}
	switch {
	case c.Replay != nil:
	case r.Class == capability.NoAddress:
		c.run.m.troubles.Caught("runs succeed although an address was refused", r.Why)
	default:
		c.run.m.troubles.Caught("runs succeed although a part of their work was refused", r.Why)
	}
}
