package journal

import (
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

func lastRun(steps []engine.Step) *engine.RunStart {
	for _, s := range slices.Backward(steps) {
		if s.Run != nil {
			return s.Run
		}
	}
	return nil
}

// pastOf returns the steps that the next run repeats, which is the last step. The error is a *BadError.
func pastOf(steps []engine.Step) ([]engine.Step, error) {
	var past []engine.Step
	var last *engine.RunStart
	calls := 0
	for _, s := range steps {
		switch {
		case s.Run != nil && len(s.Run.Seed) > 0:
			past, last, calls = nil, s.Run, 0
		case s == engine.Step{}, last == nil:
			return nil, &BadError{"a step is missing"}
		case s.Verdict != nil:
			past = judged(past, s.Verdict)
			calls = countCalls(past)
			continue
		case s.Run != nil:
			past = past[:kept(past, last.Tally, s.Run)]
			last, calls = s.Run, countCalls(past)
		case s.Call != nil:
			calls++
		case s.Answer != nil && (s.Answer.Call < 0 || s.Answer.Call >= calls):
			return nil, &BadError{"it has an answer without a call"}
		}
		past = append(past, s)
	}
	return past, nil
}

// judged removes the steps of a commit that has not happened.
func judged(steps []engine.Step, v *tape.Verdict) []engine.Step {
	if v.Stands || v.Commit == "" {
		return steps
	}
	return slices.DeleteFunc(steps, func(s engine.Step) bool { return s.Commit == v.Commit })
}

// commits returns the names of the last commit that stands, and of one without a verdict; "" for none. The steps of a commit may
// come twice, because hearCorrection copies them.
func commits(steps []engine.Step) (stood, unsure string) {
	decided := map[string]bool{"": true}
	for _, s := range steps {
		if v := s.Verdict; v != nil {
			if decided[v.Commit], unsure = true, ""; v.Stands {
				stood = v.Commit
			}
		} else if !decided[s.Commit] {
			unsure = s.Commit
		}
	}
	return stood, unsure
}

func countCalls(steps []engine.Step) (n int) {
	for _, s := range steps {
		if s.Call != nil {
			n++
		}
	}
	return n
}

// kept returns how many steps the next run repeats, if the run before it had the tally then. If that run was cut off, it
// repeats all of them.
func kept(steps []engine.Step, then drivers.Tally, next *engine.RunStart) int {
	replayed := next.Tally.Prior > then.Prior
	delayed := !replayed && next.Tally.Delays != then.Delays
	if sleep := steps[len(steps)-1].Sleep; sleep != nil && !delayed && next.At < sleep.Until {
		return len(steps) - 1 // the broker was never told to wait, so the handler must sleep again
	}
	if !replayed && !delayed && next.Tally.Failures == then.Failures {
		return len(steps)
	}
	return keptAfterEnd(steps, replayed)
}

// keptAfterEnd is kept for a run that ended by itself. Something must be different this time, so only what changed
// something outside is repeated, and what came before it. Requests that were refused, and what the run learned last, are
// made again.
//
// A request without an answer may have been carried out, so it is sent again as it was. A wait for a signal that has timed
// out stays over. Neither holds if an operator replays a dead letter, because the cause may have been corrected.
func keptAfterEnd(steps []engine.Step, replayed bool) int {
	n := 1                 // the first run's start
	var ends []int         // for each call, the number of steps up to it
	open := map[int]bool{} // calls that may change something and have no answer
	failed := false        // one of those calls has failed since step n
	before := 0            // how many calls were made before that failure
	written := ""          // the latest commit that has changed something; all its steps stand or none does
	for i, s := range steps {
		if s.Commit != "" && (s.Commit == written || s.Call != nil && s.Call.Write) {
			written, n, failed = s.Commit, i+1, false
		}
		switch {
		case s.Call != nil:
			if s.Call.Write && s.Commit == "" {
				open[len(ends)] = true
			}
			ends = append(ends, i+1)
		case s.Sleep != nil:
			n, failed = i+1, false
		case s.Answer == nil || !open[s.Answer.Call]:
		case s.Answer.Worked(), s.Answer.NoSignal() && !replayed:
			delete(open, s.Answer.Call)
			n, failed = i+1, false
		default:
			if !failed {
				failed, before = true, len(ends)
			}
			// A call that timed out stays open, unless the handler made it after the failure.
			if !s.Answer.TimedOut() || s.Answer.Call >= before {
				delete(open, s.Answer.Call)
			}
		}
	}
	if !replayed {
		for call := range open {
			n = max(n, ends[call])
		}
	}
	return n
}
