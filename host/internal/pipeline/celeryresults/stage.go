package celeryresults

import (
	"cmp"
	"context"
	"maps"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// Backends has Celery's result backend for each queue that names one.
type Backends struct {
	byQueue  map[string]drivers.ResultStore
	declared map[string]Declared // by queue; it does not change while messages run
}

// New returns the backends of the queues. byQueue may be empty.
func New(byQueue map[string]drivers.ResultStore) *Backends {
	return &Backends{byQueue: byQueue, declared: map[string]Declared{}}
}

// Stage returns the feature's stage. It stores a task's result after the task's commit and follow-up messages, and before the
// settlement. So a crash repeats the message instead of losing the result or a chord's body.
func (b *Backends) Stage() stage.Stage {
	if len(b.byQueue) == 0 {
		return stage.Stage{Arrive: endIfRevoked}
	}
	return stage.Stage{Arrive: endIfRevoked, BeforeRun: b.announce, Persist: b.persist}
}

// announce tells the handler that the host stores the results.
func (b *Backends) announce(_ context.Context, a *stage.Attempt) *stage.Answer {
	if backend := b.byQueue[a.Queue.Name]; backend != nil {
		headers := drivers.Header{}
		maps.Copy(headers, a.Input.Headers)
		headers.Set(header, "host")
		if _, counts := backend.(drivers.ChordCounter); counts {
			headers.Set(chordsHeader, "host")
		}
		a.Input.Headers = headers
	}
	return nil
}

// store gives the backend what follows from an attempt that has ended in this state.
func (b *Backends) store(a *stage.Attempt, backend drivers.ResultStore, state taskState) (err error) {
	counter, counts := backend.(drivers.ChordCounter)
	e, written := writtenEnding(a.Result.Output, state)
	if !written && (state == failure || state == revoked) {
		reason := cmp.Or(a.Decision().Reason, a.End().Text)
		if e, err = errorEnding(a.Delivery, b.declared[a.Queue.Name].resultPrefix(), counts, state, reason); err != nil {
			return err
		}
	}
	return stage.TryUntil(a.Queue.Deadline(), func(ctx context.Context) error {
		if err := backend.StoreResults(ctx, e.results); err != nil {
			return err
		}
		if !counts || state == retry {
			return nil
		}
		for _, p := range e.parts {
			if err := count(ctx, a, counter, p); err != nil {
				return err
			}
		}
		return nil
	})
}

// persist stores the results that follow from the attempt's decision. It tries for as long as a settlement may take.
func (b *Backends) persist(a *stage.Attempt) *stage.End {
	backend := b.byQueue[a.Queue.Name]
	if backend == nil || a.Decision().Verdict == 0 { // without a verdict, another worker has the message
		return nil
	}
	state := stateOf(a)
	err := b.store(a, backend, state)
	if err == nil {
		return nil
	}
	a.Queue.Warn("results "+a.Queue.Name, "a task's result could not be stored", logkey.ID, a.ID, logkey.Error, err)
	text := "the task's result could not be stored: " + err.Error()
	switch {
	case state == retry: // a later run stores the final result
		return nil
	case !stage.Permanent(err):
		return new(stage.NewEnd(policy.Unstored, abi.Interrupted, text))
	case state == success: // the sender would wait in vain, so the task must not count as done
		return new(stage.NewEnd(policy.Hopeless, abi.Limit, text))
	}
	return nil
}

func stateOf(a *stage.Attempt) taskState {
	verdict := a.Decision().Verdict
	switch {
	case verdict == drivers.Requeue:
		return retry
	case stage.Succeeded(a.End().End):
		return success
	case verdict == drivers.Ack: // the message was cancelled or merged
		return revoked
	}
	return failure
}
