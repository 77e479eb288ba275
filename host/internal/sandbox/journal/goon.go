package journal

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/tape"
)

// What a run needs to know beyond the steps that it repeats. Released hosts read the same journals, so all of it is said in
// a way that they follow or can ignore.

// originOf returns engine.RunStart.Origin for a run on a module. The module must start as it did for the message's first run on it,
// although the key may have changed since.
func (j *Journal) originOf(digest string) []byte {
	for _, s := range j.past {
		if s.Run != nil && s.Run.Digest == digest {
			return s.Run.Origin
		}
	}
	return nil
}

// goOn completes the start of a run that has a past. steps are all that are stored.
func (j *Journal) goOn(ctx context.Context, steps []engine.Step, run *engine.RunStart) error {
	if len(j.past) == 1 {
		return nil
	}
	run.Expired = expired(steps)
	run.Origin = j.originOf(run.Digest)
	if run.Tally.Prior > lastRun(steps).Tally.Prior {
		if err := j.hearCorrection(ctx, run); err != nil {
			return err
		}
	}
	// The time between two runs does not count for the guest's monotonic clock, but that of a wait must. So the run begins
	// when the wait did.
	for _, s := range slices.Backward(j.past) {
		if s.Call != nil && s.Call.At != 0 {
			run.At = s.Call.At
		}
		if s.Run == nil {
			break
		}
	}
	return nil
}

// expired returns the calls whose credentials were refused, also in runs that are not repeated.
func expired(steps []engine.Step) (calls []int) {
	for _, s := range steps {
		switch {
		case s.Run != nil && len(s.Run.Seed) > 0:
			calls = nil
		case s.Answer != nil:
			calls = append(calls, s.Answer.Expired...)
		}
	}
	slices.Sort(calls)
	return slices.Compact(calls)
}

// hearCorrection lets a replayed dead letter wait for a signal again if that has another payload now, and nothing outside
// has been changed since the old one. The journal then begins once more, with a copy of the steps before that wait.
func (j *Journal) hearCorrection(ctx context.Context, run *engine.RunStart) error {
	var calls []int // their steps
	cut := 0
	for i, s := range j.past {
		if s.Call != nil {
			calls = append(calls, i)
		}
		if s.Answer == nil || !s.Answer.Worked() {
			continue
		}
		at := calls[s.Answer.Call]
		call := j.past[at].Call
		if _, op := builtin.Of(call.Name); op.Effect != capability.Waits && call.Write {
			cut = 0
		} else if op.Effect == capability.Waits && cut == 0 {
			payload, err := j.Signal(ctx, call.Target)
			damaged := errors.Is(err, engine.ErrBadSignal) && !errors.Is(err, tape.ErrOtherKey)
			if err != nil && !errors.Is(err, drivers.ErrNotFound) && !damaged {
				return err
			}
			if err == nil && !bytes.Equal(payload, s.Answer.Body) {
				cut = at
			}
		}
	}
	if cut == 0 {
		return nil
	}
	steps := append(j.past[:cut:cut], engine.Step{Run: run})
	past, err := pastOf(steps)
	if err == nil {
		j.past, j.steps = past, steps
	}
	return err
}
