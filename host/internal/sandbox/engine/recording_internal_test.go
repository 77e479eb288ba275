package engine

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// stepsJournal keeps its steps in memory, and has no signals.
type stepsJournal struct {
	steps   []Step
	syncErr error
}

func (j *stepsJournal) Past() []Step               { return j.steps }
func (j *stepsJournal) Add(s Step, _ bool)         { j.steps = append(j.steps, s) }
func (j *stepsJournal) Sync(context.Context) error { return j.syncErr }

func (*stepsJournal) Signal(context.Context, string) ([]byte, error) { return nil, drivers.ErrNotFound }

// resume begins another run of the journal's message.
func (j *stepsJournal) resume(t *testing.T, first RunStart) *openRun {
	first.At = time.Now().UnixNano()
	first.Deadline = first.At + int64(time.Minute)
	j.Add(Step{Run: &first}, false)
	return beginRun(t, Config{Origin: NewOrigin()}, Input{Journal: j})
}

// resultAfter returns the Result of a run that step aborts.
func resultAfter(r *openRun, step func()) Result {
	catchAbort(step)
	got := Result{End: r.run.ending.forcedEnd}
	r.finish()
	completeResult(r.Call, &got)
	return got
}

func TestDurableRunSeesTheFirstRunsMessage(t *testing.T) {
	j := new(stepsJournal)
	r := j.resume(t, RunStart{State: []byte("first"), Mark: "mark", EnqueuedAt: time.UnixMilli(5), Tally: drivers.Tally{Failures: 2}, MaxAttempts: 7})
	checktest.Same(t, "the message", fmt.Sprintf("%s %s %d %d %d", r.State, r.Mark, r.EnqueuedAt.UnixMilli(), r.Tally.Failures, r.MaxAttempts), "first mark 5 2 7")
	checktest.Same(t, "the attribute durable", r.answer(r.host(attributeRead, "durable", answerAt, 10)), "1")
	checktest.Same(t, "Taped()", (*capabilityRun)(r.Call).Taped(), true)
	checktest.Same(t, "startsFromScratch()", startsFromScratch(&Call{Input: Input{Journal: j}, run: r.run}), false)
}

func TestEndsThatTheTapeChooses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTimedSession()
		j := new(stepsJournal)
		r := j.resume(t, RunStart{})
		s.call(r, &capability.Op{Name: "step", Effect: capability.Writes, Tentative: true}, OutsideCall{})
		(*tapeRun)(r.Call).CommitStep("name")
		checktest.Same(t, "the committed step", s.committed, "name")
		r.run.calls.abandon(s.begin(r, opSlowRead, OutsideCall{TTL: time.Hour}))
		checktest.Same(t, "the journal's answer to an abandoned call", j.steps[len(j.steps)-1].Answer.Error, capability.ErrLeft.Error())
		steps := len(j.steps)
		r.run.calls.abandon(s.begin(r, opQuickRead, OutsideCall{}))
		r.run.calls.abandon(s.begin(r, &capability.Op{Effect: capability.Relays, Concurrent: true}, OutsideCall{}))
		s.call(r, opRelay, OutsideCall{})
		checktest.Same(t, "the steps of one answered call and two relays", len(j.steps)-steps, 2)
		got := resultAfter(r, func() {
			_, err := (*capabilityRun)(r.Call).Await(&capability.Exchange{Call: OutsideCall{Target: "paid", TTL: time.Hour}}, "waits")
			t.Errorf("Await() = %v, want the end of the run", err)
		})
		checktest.Same(t, "Asleep, Awaits and Starved", fmt.Sprintf("%t %s %t", got.Asleep, got.Awaits, got.Starved), "true paid false")
		checktest.Same(t, "isGuestsOutcome() of a sleep", r.run.recording.isGuestsOutcome(&got.End), false)
		checktest.Same(t, "the stepper after the run", r.run.recording.stepper, nil)

		r = j.resume(t, RunStart{})
		r.run.log.Write(slog.LevelInfo, []byte("repeated"))
		checktest.Same(t, "the log of repeated work", r.log.String(), "")
		got = resultAfter(r, func() { s.call(r, opQuickRead, OutsideCall{}) })
		checktest.Same(t, "whether another call is a Difference", got.Difference != nil, true)
		checktest.Same(t, "isGuestsOutcome() of a difference", r.run.recording.isGuestsOutcome(&got.End), false)

		r = (&stepsJournal{syncErr: errors.New("down")}).resume(t, RunStart{})
		got = resultAfter(r, func() { s.call(r, slowWrite, OutsideCall{}) })
		checktest.Same(t, "Starved without a journal", got.Starved, true)

		r = new(stepsJournal).resume(t, RunStart{})
		r.run.m.program.entry = "_start"
		began := time.Now()
		r.run.recording.poll(&tape.Poll{After: time.Second})
		checktest.Same(t, "the guest's time left after a skipped sleep", r.run.recording.timeLeft(), 59*time.Second)
		r.wantAbort(abi.Returned, "", func() { r.host(procExit, 0) })
		checktest.Same(t, "the time until the exit", time.Since(began), time.Second)
	})
}

func TestWhatARecordGets(t *testing.T) {
	var record Record
	origin := NewOrigin()
	r := beginRun(t, Config{Origin: origin}, Input{Record: &record, Bucket: struct{ drivers.Bucket }{}})
	checktest.Same(t, "the record's start and KV", fmt.Sprint(record.Start.Time, record.KV), fmt.Sprint(origin.Time, true))
	checktest.Same(t, "the record's deadline", record.Deadline, r.stop.Deadline().UnixNano())
	checktest.Same(t, "the attribute deadline", r.run.recording.deadline(), r.stop.Deadline().UnixMilli())
	checktest.Same(t, "get_log_level", r.host(extismLogLevel, 0), 1)
	checktest.Same(t, "the clock for an image", r.run.recording.image().Clock, 1)
	(*capabilityRun)(r.Call).GiveUpRecord("why")
	checktest.Same(t, "Incomplete", record.Incomplete, "why")

	checktest.Same(t, "Reseeded without an image", record.Reseeded, false)
	image := r.run.m.images.active.Swap(new(snapshot))
	r.run.recording.begin()
	r.run.m.images.active.Store(image)
	checktest.Same(t, "Reseeded", record.Reseeded, true)
	inst := &instance{snapshot: &snapshot{}}
	inst.snapshot.random.startedPerMessage = true
	checktest.Same(t, "needsOwnStart() of a reseeded run", r.run.recording.needsOwnStart(inst), false)

	r.Record = nil
	for _, kv := range []bool{false, true} {
		r.Replay = &Record{KV: kv, Began: 5000}
		r.run.recording.begin()
		checktest.Same(t, "whether a replay has a bucket", r.Bucket != nil, kv)
	}
	rec := &r.run.recording
	checktest.Same(t, "the clocks of a replay", fmt.Sprint(rec.walltime(), rec.monotonic()), "5000 1")
	checktest.Same(t, "needsOwnStart() of a run that is not reseeded", rec.needsOwnStart(inst), true)
	inst.snapshot.random.startedPerMessage = false
	checktest.Same(t, "needsOwnStart() with another image", rec.needsOwnStart(inst), false)
	var sample tape.Record
	rec.beginSample(&sample, new(tape.Rehearsal))
	checktest.Same(t, "KV of a sample", sample.KV, true)

	rec.beginStart()
	checktest.Same(t, "the time of a start", rec.walltime(), origin.Time)
	rec.setting([]byte("A"))
	rec.setting(make([]byte, capability.MaxHead+1))
	checktest.Same(t, "the settings that a start has read", len(rec.image().Settings), 1)
}

func TestReplayGetsTheRecordedARN(t *testing.T) {
	var record Record
	in := Input{Record: &record}
	in.QueueARN = "arn:q"
	beginRun(t, Config{Origin: NewOrigin()}, in)
	r := beginRun(t, Config{Origin: &record.Start}, record.Input())
	checktest.Same(t, "the attribute queue.arn of the replay", r.answer(r.host(attributeRead, "queue.arn", answerAt, 10)), "arn:q")
}

func TestReplayGetsTheRecordedSubject(t *testing.T) {
	for subject, attribute := range map[string]string{"orders.eu": "orders.eu", "": "mail"} {
		var record Record
		in := Input{Job: "mail", Record: &record}
		in.Subject = subject
		beginRun(t, Config{Origin: NewOrigin()}, in)
		r := beginRun(t, Config{Origin: &record.Start}, record.Input())
		checktest.Same(t, "the attribute subject of the replay", r.answer(r.host(attributeRead, "subject", answerAt, 10)), attribute)
	}
}

func TestRunAsItsTapeSeesIt(t *testing.T) {
	withTimedSession(t, Input{}, func(t *testing.T, r *openRun, s *timedSession) {
		run := (*tapeRun)(r.Call)
		checktest.Same(t, "Busy() and Stopped() at first", fmt.Sprint(run.Busy(), run.Stopped()), "false false")
		x := s.begin(r, opSlowRead, OutsideCall{TTL: time.Second})
		run.Finish(&x.Exchange)
		checktest.Same(t, "Done and Left() after Finish", fmt.Sprint(x.Done, run.Left()), "true 59s")
		r.Stop(abi.Cancelled)
		checktest.Same(t, "Busy() and Stopped() at last", fmt.Sprint(run.Busy(), run.Stopped()), "true true")
		r.wantAbort(abi.Timeout, "deadline of 30s exceeded", run.TimeOut)
		r.wantAbort(abi.Limit, "text", func() { (*capabilityRun)(r.Call).End(abi.End{Cause: abi.Limit, Text: "text"}) })
	})
}

func TestDurableRunKeepsAVariableUnset(t *testing.T) {
	r := new(stepsJournal).resume(t, RunStart{})
	r.run.recording.setting([]byte("A"))
	r.run.recording.setting([]byte("S"))
	r.run.m.cfg.Values = map[string]string{"A": "1", "B": "2"}
	r.run.m.cfg.Secrets = map[string]string{"S": "marker-secret"}
	checktest.Same(t, "the names of the variables", r.run.attributes.variableNames(), "B\x00S\x00")
}
