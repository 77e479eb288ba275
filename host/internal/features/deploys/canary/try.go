package canary

import (
	"context"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// trial is one message's way through the canary.
type trial struct {
	c       *Canary
	a       *stage.Attempt
	h       history
	version *plugindir.Plugin
	place   *place
	stays   bool // a durable message has begun on the canary
	strayed bool // a durable message has begun on another version, and has gone on there, because the canary makes other calls
	run     *run
}

// end counts the canary's run, unless another module has done the work.
func (t *trial) end(counts record.Counts) {
	if t.strayed {
		counts = record.Counts{}
	}
	t.c.end(t.run, counts)
}

// last has what must wait until an attempt has its last End. It is stored in Attempt.Notes.
type last struct{ settled func() }

func countLast(a *stage.Attempt) {
	if l := stage.Find[last](a.Notes); l != nil {
		l.settled()
	}
}

// try runs the message on the canary, and after a failure on the serving version.
func (t *trial) try(ctx context.Context, steps stage.Steps) *stage.Answer {
	defer t.version.Release()
	defer t.place.leave()
	a := t.a
	if answer := t.runCanary(ctx, steps); answer != nil {
		t.end(record.Counts{})
		return answer
	}
	oldHasFailed := t.h.waits || t.h.offered
	if t.stays || oldHasFailed {
		shortenPause(a)
	}
	if !failed(a) && !pauses(a) && !t.run.rejected {
		committed := stage.Succeeded(a.End().End) && a.Deduplicated && a.Committed
		steps.Publish()
		if committed || !failed(a) {
			t.finish(committed)
			return nil
		}
	}
	if t.h.waits || (t.h.offered && !dies(a)) {
		// Only the canary can run the message, so its retries are the ordinary ones.
		if dies(a) {
			spare(a, leftNote(t.c))
		}
		t.end(record.Counts{})
		return nil
	}
	counts, answer := t.fallBack(ctx, steps)
	t.end(counts)
	return answer
}

func (t *trial) runCanary(ctx context.Context, steps stage.Steps) *stage.Answer {
	a := t.a
	t.run = t.c.begin(steps.Interrupter(), t.h.sentBy(t.c) || t.h.waits || t.h.offered)
	a.Tentative = true
	a.Canary = signature(t.c, a.Plugin.Digest())
	answer := steps.Run(ctx, t.version)
	a.Tentative = false
	t.strayed = answer == nil && a.Digest != t.c.Digest
	t.c.release(t.run)
	t.place.charge(a.Result.Duration, a.Result.CPU)
	switch {
	case answer != nil || a.End().Cause != abi.Interrupted: // the interruption came too late
		t.run.hung = ""
		t.run.rejected = false
	case t.run.rejected:
		a.Fail(stage.Ordinary(abi.End{Cause: abi.Interrupted, Text: "the canary was rolled back"}))
	case t.run.hung != "":
		a.Fail(stage.Ordinary(abi.End{Cause: abi.Timeout, Text: t.run.hung}))
	}
	return answer
}

// finish follows a run whose End stands, unless a broker or a result backend refuses something. It is then too late for the
// serving version to take over in this attempt, so that happens at the next delivery.
func (t *trial) finish(committed bool) {
	a := t.a
	note := leftNote(t.c)
	if committed {
		note = committedNote
	}
	a.Spare(note, firstCheck)
	stage.Note[last](&a.Notes).settled = func() {
		switch {
		case a.Spared():
			t.end(t.against(a.Decision().Reason))
		case stage.Succeeded(a.End().End):
			t.end(record.Counts{Succeeded: 1})
		default:
			t.end(record.Counts{})
		}
	}
}

func (t *trial) against(text string) record.Counts {
	return record.Counts{Failed: 1, Message: drivers.Abridge(t.a.ID, 200), Error: drivers.Abridge(text, 1000)}
}

// fallBack discards the canary's run, and gives the message to the serving version. It returns how the message counts.
func (t *trial) fallBack(ctx context.Context, steps stage.Steps) (record.Counts, *stage.Answer) {
	a := t.a
	against := t.against(errorOf(a))
	interrupted, paused := cutOff(a), pauses(a)
	countedBefore := a.Carry.Failures > 0
	end := *a.End()
	steps.Discard()
	t.place.leave()
	a.Canary = t.h.inheritance(t.c)
	if answer := steps.Run(ctx, a.Plugin); answer != nil {
		// The failed run has committed, filled the journal or used up the lease. That must count, or such a canary could take over.
		// After an interruption, the likelier cause is a resource that neither version can use.
		if interrupted || ctx.Err() != nil || countedBefore {
			return record.Counts{}, answer
		}
		return against, answer
	}
	if d := a.Result.Difference; d != nil && d.Digest == t.c.Digest && d.Digest != a.Digest {
		a.Digest = d.Digest
		if !t.run.rejected {
			a.Fail(end)
			shortenPause(a)
		}
	}
	onlyCanary := stayed(a, t.c) || t.h.sentBy(t.c) // the serving version's failure says nothing about such a message
	oldFailed := failed(a)
	t.h.spare(a, t.c)
	switch {
	case t.run.rejected, cutOff(a), countedBefore && onlyCanary && oldFailed:
		return record.Counts{}, nil
	case oldFailed && !onlyCanary:
		return record.Counts{FailedBoth: 1}, nil
	case paused && !stage.Succeeded(a.End().End): // the pause may have been right
		return record.Counts{}, nil
	case t.run.hung != "" && a.Result.Duration > t.run.excusedBy && !stayed(a, t.c): // the message is slow on both versions
		return record.Counts{}, nil
	}
	return against, nil
}

// failed reports whether a run would cost the message an attempt or its place in the queue, or could not start.
func failed(a *stage.Attempt) bool {
	decision := a.Decision()
	return decision.Failure || decision.Verdict == drivers.Dead || (a.Result.Starved && a.End().Cause == abi.Interrupted)
}

func pauses(a *stage.Attempt) bool { return a.Decision().Pause > 0 }

// shortenPause makes a pause hold only for the message, because a canary must not stop the job.
func shortenPause(a *stage.Attempt) {
	if pauses(a) {
		end := *a.End()
		end.Outcome.Kind = abi.Delay
		a.SetEnd(end)
	}
}

// cutOff reports whether the host has ended a run, which then says nothing about the handler.
func cutOff(a *stage.Attempt) bool {
	cause := a.End().Cause
	return cause == abi.Interrupted || cause == abi.LeaseLost || cause == abi.Cancelled
}

func errorOf(a *stage.Attempt) string {
	if a.End().Text == "" {
		return a.End().Word()
	}
	return a.End().Word() + ": " + a.End().Text
}
