package tape

import (
	"errors"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// maxNap is the length from which a sleep ends a durable run, so that the message waits at the broker, not in memory.
const maxNap = time.Minute

// long returns the length from which a sleep ends this run: maxNap, or the handler's timeout if that is shorter.
func (t *Tape) long() time.Duration { return min(maxNap, t.o.Timeout) }

// sleep lets time pass while the guest waits for nothing else.
//
// The host sees only the guest's nearest timer, which may be a heartbeat beside a sleep of days. So a durable run does
// not wait for a short sleep at once. Instead the guest's clock runs ahead of the real time, until CatchUp waits for
// the difference.
func (t *Tape) sleep(d time.Duration) {
	if t.o.Durable && d > abi.MaxDelay-max(0, t.lead()) {
		length := max(d, d+t.lead()).Round(time.Second)
		t.run.End(permanent(fmt.Sprintf("the handler sleeps for %s, which is over the limit of 365 days", length)))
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
	case t.o.Hurried && d >= t.long():
		t.skipped += int64(d)
		t.deadline += int64(d)
		if t.grow(entrySize) {
			t.record.Sleeps = append(t.record.Sleeps, d.Round(time.Second))
		}
	default:
		t.run.Poll(&Poll{After: d})
	}
	t.passed(until)
}

// lead returns how far the guest's clock is ahead of the real time.
func (t *Tape) lead() time.Duration {
	if t.durable == nil || !t.ahead {
		return 0
	}
	return time.Until(time.Unix(0, t.now))
}

// CatchUp waits until the real time has reached the guest's clock. It must be called before anything that others could
// notice, which is each call and the end of the run. If the wait would leave the run too little time, CatchUp ends the
// run, and the next run continues at this point.
func (t *Tape) CatchUp() {
	switch lead := t.lead(); {
	case lead <= 0:
	case lead >= t.long() || t.run.Left()-lead < t.o.Timeout/4 && (t.writer.held == nil || !t.run.MidStep()):
		t.sleepAtBroker(t.now)
	default:
		t.run.Poll(&Poll{After: lead})
	}
	if t.durable != nil {
		t.ahead = false
	}
}

// Silent reports whether the guest's log lines must be dropped, because an earlier run has already logged them, or
// because the guest's clock is far ahead. t may be nil.
func (t *Tape) Silent() bool {
	return t != nil && t.durable != nil && (t.replay != nil || t.lead() >= t.long())
}

// sleepAtBroker stores a sleep in the journal, and ends the run with a delay. The next run continues after the sleep.
func (t *Tape) sleepAtBroker(until int64) {
	t.writer.commit()
	t.add(Step{Sleep: &Sleep{until}})
	t.writer.sync()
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
	calls int // how many calls came before the sleep
	until int64
}

// sleepAgain handles a sleep of a guest that is repeating earlier runs. The guest may need several sleeps to reach the
// end of one stored sleep.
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

// skipSleeps skips the stored sleeps before a call. A new version of the guest may sleep for a shorter time. But it may
// leave out a sleep entirely only if the earlier runs have made calls after that sleep.
func (t *Tape) skipSleeps(call int) {
	for t.repeating() && len(t.sleeps) > 0 && t.sleeps[0].calls <= call && (t.dozed || len(t.past) > 0) {
		t.endSleep()
	}
}

func (t *Tape) endSleep() {
	t.sleeps = t.sleeps[1:]
	t.dozed = false
	t.step()
}

// Await implements capability.Run.Await for the latest call. If it ends the run, the journal has a call without an answer,
// so the next run makes this call again.
func (t *Tape) Await(x *capability.Exchange, text string) ([]byte, error) {
	until := time.Unix(0, t.asked).Add(x.TTL) // the guest's clock at the call is the same in every run
	began := time.Now()
	payload, err := t.writer.journal.Signal(t.run.Context(), x.Target)
	if !errors.Is(err, drivers.ErrNotFound) {
		t.writer.afterJournal(began, err)
		return payload, nil
	}
	t.run.Resume()
	if time.Now().Before(until) {
		t.Awaits = x.Target
		t.suspend(until, text)
	}
	return nil, capability.ErrNotInTime
}
