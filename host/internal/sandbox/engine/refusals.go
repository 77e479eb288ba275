package engine

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// refusals remembers what the host has refused the guest. A guest can catch the error of a refusal, and then report a
// success without having done its work. So the host compares the run's most severe refusal with the outcome.
//
// A refusal of background work must not fail the message that happens to be running. But in doubt a refusal counts against
// the message, so that a success always means that the work is done.
type refusals struct {
	c *Call
	refusalState

	// Only a worker instance changes these fields.
	next             author // the author of the guest's next call
	warnedBackground bool   // the log has a refusal of background work since the limits were last renewed
}

// refusalState is the part of refusals that belongs to one message. A worker instance copies it to the message's Call.
type refusalState struct {
	strict      bool // the guest has called "run_strict": its code was written for another worker and expects no refusals
	latest      explanation
	worst       capability.Refusal // the first refusal of the most severe class
	worstLogged bool               // a capability has already logged a warning about worst
}

// explanation says why the host has returned an error to the guest. The guest gets only a number, which its SDK turns into
// the text in answer. why is the reason, with the configuration key that changes it.
type explanation struct{ answer, why string }

// Answers that several host functions give.
const (
	tooLarge  = "too large"
	malformed = "malformed"
)

// author says for whom a worker instance has begun a call. In other instances it is always the zero value.
type author struct {
	phase      int  // counts the phases of the instance: each message is one, and so is the time between two messages
	background bool // the guest has said that the call is background work
}

// maxRefusal is how much of a refusal's text is kept, in bytes.
const maxRefusal = 1 << 10

// refusalClasses are the targets of "run_refused".
var refusalClasses = map[string]capability.Class{
	"address": capability.NoAddress,
	"grant":   capability.NoGrant,
	"limit":   capability.OverLimit,
	"fatal":   capability.Fatal,
}

// errTooManyOpen does not count as a refusal, because the SDKs wait for an open call and then try again.
var errTooManyOpen = fmt.Errorf("%w", capability.ErrTooLarge)

// explain keeps the reason for an error that the guest gets. If the run fails with that error, its text gets the reason.
func (rs *refusals) explain(answer, why string) { rs.latest = explanation{answer, why} }

// beginPhase forgets the refusals of a worker instance's previous phase.
func (rs *refusals) beginPhase() {
	rs.refusalState = refusalState{}
	rs.next = author{phase: rs.next.phase + 1}
}

// takeAuthor returns the author of the call that the guest is beginning. The mark as background work holds for one call.
func (rs *refusals) takeAuthor() author {
	a := rs.next
	rs.next.background = false
	return a
}

// note notes a refusal for whatever the guest is doing now. A refusal during a start belongs to no message, and is ignored.
func (rs *refusals) note(r capability.Refusal) {
	run := &rs.c.run
	switch {
	case run.starting:
	case run.scope.message() == nil:
		rs.reportBackground(r)
	case r.Class > rs.worst.Class:
		rs.worst = capability.Refusal{Class: r.Class, Why: run.m.publishable([]byte(r.Why), maxRefusal)}
		rs.worstLogged = false
	}
}

// noteFor notes the refusal of a call whose author is known. A call from an earlier phase does not count against the
// current message.
func (rs *refusals) noteFor(a author, r capability.Refusal) {
	if a.background || a.phase != rs.next.phase {
		rs.reportBackground(r)
	} else {
		rs.note(r)
	}
}

// noteFailedCall notes the error of a call. granted says whether the handler has the capability at all.
func (rs *refusals) noteFailedCall(x *exchange, granted bool) {
	if answer, why := x.Kind.Explain(x.Err); why != "" {
		rs.explain(answer, why)
	}
	r := x.Kind.RefusalOf(x.Err, granted)
	switch {
	case errors.Is(x.Err, errTooManyOpen):
	case x.Op.Piecewise: // a pending read of a connection serves the message that uses the connection next
		rs.note(r)
	default:
		rs.noteFor(x.author, r)
	}
}

// noteWarning is called after a capability has logged a warning, so that the log does not get the same refusal twice.
func (rs *refusals) noteWarning(attrs []slog.Attr) {
	for _, a := range attrs {
		if rs.c.run.log.Left() > 0 && strings.HasSuffix(a.Value.String(), rs.worst.Why) {
			rs.worstLogged = true
		}
	}
}

// noteFromGuest handles "run_refused", with which the guest's runtime reports a refusal of its own. It returns the result
// of call_start.
func (rs *refusals) noteFromGuest(target, why []byte) int32 {
	rs.c.run.watchdog.charge(len(target) + maxRefusal)
	class, ok := refusalClasses[string(target)]
	if !ok || len(why) == 0 {
		rs.explain(malformed, "run_refused needs a text, and the target address, grant, limit or fatal")
		return abi.ErrMalformed
	}
	rs.noteFor(rs.takeAuthor(), capability.Refusal{Class: class, Why: rs.c.run.m.publishable(why, maxRefusal)})
	return noticeID
}

// judge compares a run's outcome with its most severe refusal. It turns a forbidden success into a failure, and reports
// an allowed success to the operator.
func (rs *refusals) judge(end *abi.End) {
	if rs.worst.Class == 0 || !rs.c.run.recording.isGuestsOutcome(end) {
		return
	}
	outcome := end.Outcome.Kind
	if !rs.forbidSuccess() {
		if outcome == abi.Success {
			rs.reportCaught()
		}
		return
	}
	if outcome == abi.Success {
		end.Text = "the handler went on after a refusal, so its work is not complete: " + rs.worst.Why
	} else if !strings.Contains(end.Text, rs.worst.Why) {
		end.Text = joinText(end.Text, "("+rs.worst.Why+")", " ")
	}
	outcomeStands := outcome == abi.Reject || (outcome == abi.Retry && rs.retryMayHelp())
	if !outcomeStands {
		end.Outcome = abi.Outcome{Kind: abi.Permanent, Code: abi.CodePermanent}
	}
}

// forbidSuccess reports whether the run has had a refusal after which it may not succeed.
func (rs *refusals) forbidSuccess() bool {
	return rs.worst.Class == capability.Fatal || (rs.strict && rs.worst.Class > capability.NoAddress)
}

// retryMayHelp is true if the operator can add a grant before the retry, or if the retry continues where this run ended.
func (rs *refusals) retryMayHelp() bool {
	class := rs.worst.Class
	return class == capability.NoGrant || (class == capability.OverLimit && rs.c.run.recording.durable())
}

// reportCaught tells the log and `guesthand status` that a run has succeeded in spite of a refusal.
func (rs *refusals) reportCaught() {
	const text = "the run succeeded, but a part of its work was refused"
	c := rs.c
	why := rs.worst.Why
	switch {
	case rs.worstLogged:
	case c.run.log.Left() > 2*maxRefusal:
		c.run.log.Write(slog.LevelWarn, []byte(text), slog.String(logkey.Reason, why))
	default: // a guest that logs each error has used up its log budget, so the line goes past that budget
		c.logger().Warn(text, logkey.Job, c.job(), logkey.ID, c.ID, logkey.Reason, why)
	}
	switch {
	case c.run.recording.isReplay():
	case rs.worst.Class == capability.NoAddress:
		c.run.m.report.troubles.Caught("runs succeed although an address was refused", why)
	default:
		c.run.m.report.troubles.Caught("runs succeed although a part of their work was refused", why)
	}
}

// reportBackground tells the log and `guesthand status` about a refusal of background work. r may be the zero value.
func (rs *refusals) reportBackground(r capability.Refusal) {
	if r.Class == 0 {
		return
	}
	const text = "background work was refused"
	m := rs.c.run.m
	why := m.publishable([]byte(r.Why), maxRefusal)
	m.report.troubles.Caught(text, why)
	if !rs.warnedBackground {
		rs.warnedBackground = true
		m.report.warn(text, logkey.Reason, why)
	}
}
