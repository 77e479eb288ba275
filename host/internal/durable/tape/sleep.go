package tape

import (
	"errors"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/capability"
)

// maxNap is the length from which a durable run does not stay in memory for a sleep.
const maxNap = time.Minute

// long is maxNap, or less for a handler with a short timeout.
func (t *Tape) long() time.Duration { return min(maxNap, t.o.Timeout) }

// sleep lets time pass in which the guest waits for nothing else.
//
// The host sees only the guest's nearest timer, which may be a heartbeat beside a sleep of days. So a durable run does not
// wait for a short sleep at once: its clock runs ahead, until it has to catch up.
func (t *Tape) sleep(d time.Duration) {
	if t.o.Durable && d > abi.MaxDelay-max(0, t.lead()) {
		t.fail(fmt.Sprintf("the handler sleeps for %s, which is over the limit of 365 days", max(d, d+t.lead()).Round(time.Second)))
	}
	if t.o.Durable && d >= maxNap && t.grow(entrySize) {
		t.record.Sleeps = append(t.record.Sleeps, d.Round(time.Second))
	}
	if t.repeating() && !t.run.Busy() {
		t.skipWaits(t.calls)
	}
	until := t.now + int64(d)
	switch {
	case t.repeating():
		t.sleepAgain(d)
		return
	case t.replay != nil:
		if !t.o.Durable && d > 0 && int64(d) >= t.deadline-t.now {
			t.run.TimeOut()
		}
	case t.durable != nil && d >= t.long():
		t.sleepAtBroker(until)
	case t.durable != nil && !t.run.Busy():
		t.ahead = t.ahead || d > 0
	default:
		t.run.Poll(&Poll{After: d})
	}
	t.passed(until)
}

// lead returns how far the guest's clock has run ahead.
func (t *Tape) lead() time.Duration {
	if t.durable == nil || !t.ahead {
		return 0
	}
	return time.Until(time.Unix(0, t.now))
}

// CatchUp waits until the real time has reached the guest's clock. It precedes whatever others could notice: a call, and
// the end of the run. If that would leave the run too little time, the next run goes on here.
func (t *Tape) CatchUp() {
	switch lead := t.lead(); {
	case lead <= 0:
	case lead >= t.long() || t.run.Left()-lead < t.o.Timeout/4 && (t.held == nil || !t.run.MidStep()):
		t.sleepAtBroker(t.now)
	default:
		t.run.Poll(&Poll{After: lead})
	}
	if t.durable != nil {
		t.ahead = false
	}
}

// Silent reports whether the guest's log lines are left out: an earlier run has logged them, or they are far ahead of their
// time. t may be nil.
func (t *Tape) Silent() bool {
	return t != nil && t.durable != nil && (t.replay != nil || t.lead() >= t.long())
}

// sleepAtBroker ends the run. In the next one the sleep is over.
func (t *Tape) sleepAtBroker(until int64) {
	t.commit()
	t.add(Step{Sleep: &Sleep{until}})
	t.sync()
	t.suspend(time.Unix(0, until), "the handler sleeps")
}

// suspend ends a durable run with a delay.
func (t *Tape) suspend(until time.Time, text string) {
	t.Asleep = true
	delay := max(time.Until(until), time.Millisecond)
	t.run.End(abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Delay, Code: abi.CodeDelay, Delay: delay, Text: text}})
}

// pastSleep is a sleep for which an earlier run ended.
type pastSleep struct {
	calls int // how many came before it
	until int64
}

// sleepAgain is a sleep of a guest that repeats earlier runs. It may take several to get to the end of theirs.
func (t *Tape) sleepAgain(d time.Duration) {
	here := len(t.sleeps) > 0 && t.sleeps[0].calls <= t.calls
	if !here && d >= maxNap {
		t.run.End(t.differ(t.calls, "a sleep of "+d.Round(time.Second).String()))
	}
	switch until := t.passed(t.now + int64(d)); {
	case here && until >= t.sleeps[0].until:
		t.endSleep()
	case here && d > 0:
		t.dozed = true
	}
}

// skipSleeps passes over the sleeps before a call. A new version may sleep less. It may only leave out a sleep if the
// earlier runs went on after it.
func (t *Tape) skipSleeps(call int) {
	for t.repeating() && len(t.sleeps) > 0 && t.sleeps[0].calls <= call && (t.dozed || len(t.past) > 0) {
		t.endSleep()
	}
}

func (t *Tape) endSleep() {
	t.sleeps, t.dozed = t.sleeps[1:], false
	t.step()
}

// Await implements capability.Run.Await for the latest call. If it ends the run, the journal has a call without an answer,
// so the next run makes this call again.
func (t *Tape) Await(x *capability.Exchange, text string) ([]byte, error) {
	until := time.Unix(0, t.asked).Add(x.TTL) // the same in every run
	began := time.Now()
	payload, err := t.journal.Signal(t.run.Context(), x.Target)
	if !errors.Is(err, drivers.ErrNotFound) {
		t.afterJournal(began, err)
		return payload, nil
	}
	t.run.Resume()
	if time.Now().Before(until) {
		t.Awaits = x.Target
		t.suspend(until, text)
	}
	return nil, capability.ErrNotInTime
}
