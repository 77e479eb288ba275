package celeryresults

import (
	"cmp"
	"context"
	"maps"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/policy"
	"github.com/guesthand/guesthand/host/internal/stage"
	"github.com/guesthand/guesthand/host/logkey"
)

// backends has Celery's result backend for each queue that names one.
type backends map[string]drivers.ResultStore

// Stage returns the feature's stage. It stores a task's result after the task's commit and follow-up messages, and before the
// settlement. So a crash repeats the message instead of losing the result.
func Stage(byQueue map[string]drivers.ResultStore) stage.Stage {
	if len(byQueue) == 0 {
		return stage.Stage{}
	}
	b := backends(byQueue)
	return stage.Stage{BeforeRun: b.announce, Persist: b.persist}
}

// announce tells the handler that the host stores the results.
func (b backends) announce(_ context.Context, a *stage.Attempt) *stage.Answer {
	if b[a.Queue.Name] != nil {
		headers := drivers.Header{}
		maps.Copy(headers, a.Input.Headers)
		headers.Set(header, "host")
		a.Input.Headers = headers
	}
	return nil
}

// persist stores the results that follow from the attempt's decision. It tries for as long as a settlement may take.
func (b backends) persist(a *stage.Attempt) *stage.End {
	backend := b[a.Queue.Name]
	if backend == nil || a.Decision().Verdict == 0 { // without a verdict, another worker has the message
		return nil
	}
	state := stateOf(a)
	results, err := resultsOf(a.Delivery, state, a.Result.Output, cmp.Or(a.Decision().Reason, a.End().Text))
	if err == nil {
		err = stage.TryUntil(a.Queue.Deadline(), func(ctx context.Context) error { return backend.StoreResults(ctx, results) })
	}
	if err == nil {
		return nil
	}
	a.Queue.Warn("results "+a.Queue.Name, "a task's result could not be stored", logkey.ID, a.ID, logkey.Error, err)
	text := "the task's result could not be stored: " + err.Error()
	switch {
	case state == retry: // a later run stores the final result
		return nil
	case !drivers.Refused(err):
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
