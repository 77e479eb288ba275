package worker

import (
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/policy"
	"github.com/guesthand/guesthand/host/internal/stage"
	"github.com/guesthand/guesthand/host/plugindir"
)

// fillInput sets the parts of the run's input that every handler gets. The stages add the rest.
func (a *attempt) fillInput() {
	w := a.q.worker
	budget, _ := a.Policy.Budget(a.Facts)
	a.Input = engine.Input{
		ID: a.ID, Job: a.Job, Queue: a.q.Name, Tally: a.Carry.Tally, MaxAttempts: budget, EnqueuedAt: a.EnqueuedAt,
		Headers: a.Headers, Payload: a.Payload, State: a.Carry.State, Logger: w.Logger,
		Bucket: w.Bucket(a.q.Name, a.Handler), Observer: a,
	}
}

// run runs the handler through the stages, and sets the attempt's End.
func (a *attempt) run(call *engine.Call, began time.Time) {
	q := a.q
	if q.starts != nil {
		q.starts.RecordStart(a.Delivery)
	}
	a.call = call
	a.began = began
	a.Facts.Tally.Unrouted = 0 // a handler was found
	a.startTrace()
	q.metrics.Start()
	q.worker.runner(&a.Attempt, a.Plugin)
	q.metrics.End()
	a.KeepState = keepsState(&a.Result)
	a.SetEnd(endOfRun(&a.Result, a.d.Lost()))
	q.worker.Stages.AfterRun(&a.Attempt)
}

// runModule is the innermost stage.Runner. It runs the message on one version of its handler.
func runModule(shared *stage.Attempt, p *plugindir.Plugin) {
	a := attemptOf(shared)
	call := a.call
	call.Input = a.Input
	a.traceRun(&call.Input)
	a.d.beginRun(call, a.began)
	drainEnd := a.q.drainEnd.Load()
	if drainEnd != nil {
		call.SetDrainEnd(*drainEnd)
	}
	a.Result = p.Module().Run(call)
	a.d.endRun()
	a.RunHeaders = call.Headers
	call.Reset(engine.Input{}) // the call outlives the message, and must not keep the message's bytes in memory
}

// endOfRun returns the End that follows from the result of a run.
func endOfRun(r *engine.Result, leaseLost bool) stage.End {
	// Another worker may have a message whose lease is lost. Then this worker may only acknowledge work that is complete.
	complete := stage.Succeeded(r.End) && !slices.ContainsFunc(r.Sends, engine.Send.Waits)
	switch {
	case leaseLost && !complete:
		return stage.NewEnd(policy.Ordinary, abi.LeaseLost, r.End.Text)
	case r.ToldToStop && policy.GivesWay(r.End):
		return stage.NewEnd(policy.Ordinary, abi.Interrupted, r.End.Text)
	}
	end := stage.Ordinary(r.End)
	if r.Starved {
		end.Kind = policy.Blocked
	}
	return end
}

// keepsState reports whether the message's next run gets the state that this run has written. That is the case if the handler
// itself has asked for another run, or has asked to keep the state in any case. A run that is asleep will be resumed, and must
// find the state that it began with.
func keepsState(r *engine.Result) bool {
	if r.Asleep {
		return false
	}
	switch r.End.Outcome.Code {
	case abi.CodeRetry, abi.CodeRetryAfter, abi.CodeDelay, abi.CodePause:
		return r.KeepState || r.End.Cause == abi.Returned
	}
	return r.KeepState
}
