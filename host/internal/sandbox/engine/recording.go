package engine

import (
	"context"
	"io"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// recording stands between the guest and everything that could differ between two runs of a message: clocks, random
// numbers, settings and the answers to calls. A recorded, replayed or durable run gets these from a tape, and any other run
// gets the real ones. No other part of the engine uses the tape.
type recording struct {
	c    *Call
	tape *tape.Tape // nil if the run is neither recorded, replayed nor durable
	// stepper is the session of the latest Tentative call. The tape asks that session to commit.
	stepper capability.Stepper
	// clockBehind is how far the guest's monotonic clock is behind the host's, in ns. A tape has a clock of its own.
	clockBehind int64
}

// begin gives the run of a message a tape, if its Input asks for a record, a replay or a journal.
func (rec *recording) begin() {
	if rec.c.Record != nil || rec.repeats() {
		rec.beginTape()
	}
}

func (rec *recording) beginTape() {
	c := rec.c
	m := c.run.m
	given := tape.Record{ID: c.ID, Job: c.job(), Queue: c.Queue, Digest: m.program.digest, Tally: c.Tally, MaxAttempts: c.MaxAttempts,
		EnqueuedAt: c.EnqueuedAt, Headers: c.Headers, Payload: c.Payload, State: c.State, Mark: c.Mark,
		QueueARN: c.QueueARN, Subject: c.Subject}
	switch {
	case c.Sample:
	case m.cfg.Origin == nil:
		given.Incomplete = "the module was loaded without an origin"
	case m.kind.SharesMemory:
		given.Incomplete = "messages share instances"
	default:
		given.Start = *m.cfg.Origin
	}
	given.Reseeded = m.Reseeds()
	rec.noteBucket(&given)
	rec.tape = tape.New((*tapeRun)(c), &given, tape.Options{
		Record: (*tape.Record)(c.Record), Replay: (*tape.Record)(c.Replay), Journal: c.Journal,
		Durable: m.cfg.Durable, Hurried: m.cfg.Durable && c.Sample, Timeout: m.cfg.Timeout, Reads: m.cfg.Reads, Secrets: m.scrub,
	})
	// A durable run must see the message as the first run saw it.
	c.State = given.State
	c.EnqueuedAt = given.EnqueuedAt
	c.Mark = given.Mark
}

// beginStart gives a start the time and the random numbers of Config.Origin, if the module has an origin.
func (rec *recording) beginStart() {
	rec.tape = tape.Starting((*tapeRun)(rec.c), rec.c.run.m.cfg.Origin)
}

// beginSample makes the run a replay of a warm-up sample. The tape reports the guest's calls to observer.
func (rec *recording) beginSample(record *tape.Record, observer *tape.Rehearsal) {
	rec.noteBucket(record)
	rec.tape = tape.Rehearse((*tapeRun)(rec.c), record, observer)
}

// enter precedes the call of the guest's entry. from is nil if the instance was started, and not made from an image.
func (rec *recording) enter(from *tape.Image) {
	if rec.tape != nil {
		catchAbort(func() { rec.tape.Enter(rec.c.stop.Deadline(), from) })
	}
}

// catchUp tells the tape that the guest has ended by itself. The tape may abort the run.
func (rec *recording) catchUp() {
	if rec.tape != nil {
		rec.tape.CatchUp()
	}
}

// finish completes the record from a Result, and adds to the Result what the tape knows about the run's end.
func (rec *recording) finish(r *Result) {
	t := rec.tape
	if t == nil {
		return
	}
	r.End = t.Finish(tape.Ending{End: r.End, Output: r.Output, State: r.State, StateWritten: r.StateWritten, Sends: r.Sends,
		ToldToStop: r.ToldToStop})
	rec.stepper = nil // the Call must not keep the session alive
	r.Difference = t.Difference
	r.Asleep = t.Asleep
	r.Awaits = t.Awaits
	if t.NoJournal {
		rec.c.run.ending.interruption = byShortage
	}
}

// active reports whether the run has a tape.
func (rec *recording) active() bool { return rec.tape != nil }

func (rec *recording) hasJournal() bool { return rec.c.Journal != nil }
func (rec *recording) isReplay() bool   { return rec.c.Replay != nil }

// repeats reports whether the run may take its answers from an earlier run.
func (rec *recording) repeats() bool { return rec.isReplay() || rec.hasJournal() }

// durable reports whether the run has a journal, or replays a run that had a journal.
func (rec *recording) durable() bool { return rec.tape.Durable() }

// silent reports whether the guest is repeating work whose log lines an earlier run has already written.
func (rec *recording) silent() bool { return rec.tape.Silent() }

// giveUp marks the record as incomplete.
func (rec *recording) giveUp(why string) { rec.tape.GiveUp(why) }

// isGuestsOutcome reports whether the guest has chosen the outcome in end. The tape chooses the outcome when it puts a run
// to sleep, or finds that the run differs from earlier runs.
func (rec *recording) isGuestsOutcome(end *abi.End) bool {
	t := rec.tape
	return end.Cause == abi.Returned && (t == nil || (!t.Asleep && t.Difference == nil))
}

// needsOwnStart reports whether an instance from the image cannot serve the run. That is so if the run repeats a run which
// started an instance for itself, and so had other random numbers in its start than the image has. inst may be nil.
func (rec *recording) needsOwnStart(inst *instance) bool {
	return inst != nil && inst.snapshot != nil && inst.snapshot.random.startedPerMessage && !rec.reseeded()
}

// reseeded reports whether the run gets new random numbers in the generators of the guest's packages.
func (rec *recording) reseeded() bool { return rec.tape.Reseeded() }

// image returns the guest's clock and the settings that it has read, for the image of its memory.
func (rec *recording) image() tape.Image {
	if rec.tape != nil {
		return rec.tape.Image()
	}
	return tape.Image{Clock: nanotime()}
}

// omits reports whether an optional call is skipped: the run that is being repeated did not make it, or it would interrupt a
// step of a durable run.
func (rec *recording) omits(x *exchange) bool {
	interruptsStep := x.Op.Carries && rec.durable() && rec.stepper != nil && rec.stepper.MidStep()
	return rec.tape.Omits(&x.Call) || interruptsStep
}

// noteCall notes an admitted call. It returns false if the tape already has the answer, so that the call must not be made.
func (rec *recording) noteCall(x *exchange) (live bool) {
	if rec.tape != nil && x.Op.Taped() {
		if x.Op.Tentative {
			rec.stepper = x.session.(capability.Stepper)
		}
		rec.tape.Ask(&x.Exchange)
	}
	return !x.Replayed
}

// noteAnswer notes the answer that the guest gets for a call.
func (rec *recording) noteAnswer(x *exchange) {
	if rec.tape != nil && x.Op.Taped() {
		rec.tape.Answered(&x.Exchange)
	}
}

// noteAbandoned notes that the guest has cancelled a call without taking its answer.
func (rec *recording) noteAbandoned(x *exchange) {
	if rec.tape != nil && x.Op.Taped() {
		rec.tape.Left(&x.Exchange)
	}
}

// checkSend returns the error of check, which asks whether a queue accepts a message. A replay gets the recorded error.
func (rec *recording) checkSend(k *capability.Kind, check func() error) error {
	return rec.tape.Check(k, check)
}

// await implements capability.Run.Await.
func (rec *recording) await(x *capability.Exchange, text string) ([]byte, error) {
	return rec.tape.Await(x, text)
}

// poll waits until poll_oneoff has an event to report. It returns true if the event is the earliest timer.
func (rec *recording) poll(p *tape.Poll) (timerDue bool) {
	if rec.tape != nil {
		return rec.tape.Poll(p)
	}
	return rec.c.run.scope.poll(p)
}

// random returns the source of the guest's random numbers.
func (rec *recording) random() io.Reader { return rec.tape.Random() }

// walltime returns the guest's wall clock, in Unix nanoseconds.
func (rec *recording) walltime() int64 {
	if rec.tape != nil {
		return rec.tape.Now()
	}
	return time.Now().UnixNano()
}

// monotonic returns the guest's monotonic clock, in ns. In an instance from an image, this clock continues from the time
// of the image. So a timer that was set during the start is due after the same time as in a newly started instance.
func (rec *recording) monotonic() int64 {
	if rec.tape != nil {
		return rec.tape.Monotonic()
	}
	return nanotime() - rec.clockBehind
}

// deadline returns the run's deadline on the guest's wall clock, in Unix milliseconds.
func (rec *recording) deadline() int64 {
	if rec.tape != nil {
		return rec.tape.Deadline() / int64(time.Millisecond)
	}
	return unixMilli(rec.c.stop.Deadline())
}

// timeLeft returns the time until the deadline on the guest's clock.
func (rec *recording) timeLeft() time.Duration {
	if rec.tape != nil {
		return time.Duration(rec.tape.Deadline() - rec.tape.Now())
	}
	return rec.c.run.watchdog.timeLeft()
}

// setting returns one of Config.Values. A repeated run gets the value that the earlier run has read.
func (rec *recording) setting(name []byte) (string, bool) {
	values := rec.c.run.m.cfg.Values
	if rec.tape == nil || len(name) > capability.MaxHead { // a lookup in a map does not copy the name, which may be huge
		value, ok := values[string(name)]
		return value, ok
	}
	return rec.tape.Setting(values, string(name))
}

// environment returns those of Config.Values that are environment variables, as NAME=VALUE.
func (rec *recording) environment() []string { return rec.tape.Environment(rec.c.run.m.cfg.Values) }

// lacksSetting reports whether the run that is being repeated did not have a setting.
func (rec *recording) lacksSetting(name string) bool { return rec.tape.Lacks(name) }

// tapeRun is a Call as its tape sees it. It is a separate type so that Call gets no more exported methods.
type tapeRun Call

var _ tape.Run = (*tapeRun)(nil)

func (r *tapeRun) Context() context.Context { return (*Call)(r).contextForWait() }

func (r *tapeRun) Left() time.Duration     { return r.run.watchdog.timeLeft() }
func (r *tapeRun) Resume()                 { r.run.watchdog.resume() }
func (r *tapeRun) Stopped() bool           { return r.stop.Cause() != "" }
func (r *tapeRun) End(end abi.End)         { r.run.ending.abort(end) }
func (r *tapeRun) TimeOut()                { (*Call)(r).abort(abi.Timeout, r.run.watchdog.timeoutText()) }
func (r *tapeRun) Busy() bool              { return len(r.run.calls.open) > 0 }
func (r *tapeRun) Poll(p *tape.Poll) bool  { return r.run.scope.poll(p) }
func (r *tapeRun) Finish(x *tape.Exchange) { r.run.calls.await(x) }
func (r *tapeRun) MidStep() bool           { return r.run.recording.stepper.MidStep() }
func (r *tapeRun) CommitStep(name string)  { r.run.recording.stepper.CommitStep(r.Context(), name) }

func (r *tapeRun) Become(t drivers.Tally, maxAttempts int) {
	r.Tally = t
	r.MaxAttempts = maxAttempts
}
