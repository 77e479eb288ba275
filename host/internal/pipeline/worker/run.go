package worker

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/cputime"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// fillInput sets the parts of the run's input that every handler gets. The stages add the rest.
func (a *attempt) fillInput() {
	w := a.q.worker
	budget, _ := a.Policy.Budget(a.Facts)
	keepLog := 0
	if w.Ledger != nil {
		keepLog = a.Queue.Host.Config().Ledger.Logs
	}
	in := &a.Input
	*in = engine.Input{} // a literal with fields would be built elsewhere, and copied
	in.ID, in.Job, in.Queue = a.ID, a.Job, a.q.Name
	in.Tally, in.MaxAttempts, in.EnqueuedAt = a.Carry.Tally, budget, a.EnqueuedAt
	in.Headers, in.Payload, in.State = a.Headers, a.Payload, a.Carry.State
	in.Logger, in.Observer, in.KeepLog = w.Logger, a, keepLog
	in.Bucket = w.Bucket(a.q.Name, a.Handler)
	a.Input.QueueARN = a.Queue.Info.ARN
	if subject := cmp.Or(a.Subject, a.Delivery.Job); subject != a.Job {
		a.Input.Subject = subject
	}
}

// Run implements stage.Steps. Outside the run, the attempt keeps the version that serves, whose settings have admitted it.
func (a *attempt) Run(ctx context.Context, p *plugindir.Plugin) *stage.Answer {
	serving := a.Plugin
	a.use(p)
	answer := a.prepareRun(ctx)
	if answer == nil {
		a.run()
	} else {
		a.Digest = serving.Digest()
	}
	a.Plugin = serving
	a.Handler = serving.Handler()
	return answer
}

func (a *attempt) use(p *plugindir.Plugin) {
	other := p != a.Plugin
	a.Plugin = p
	a.Handler = p.Handler()
	a.Digest = p.Digest()
	if other {
		a.q.worker.Stages.Use(&a.Attempt)
	}
}

func (a *attempt) prepareRun(ctx context.Context) *stage.Answer {
	if a.Repeated && (ctx.Err() != nil || a.q.leases.nearlyOver(a.d, a.Handler.Timeout, time.Now())) {
		return stage.PutBack(0)
	}
	a.fillInput()
	return a.q.worker.Stages.BeforeRun(ctx, &a.Attempt)
}

// Interrupter implements stage.Steps.
func (a *attempt) Interrupter() func() {
	d := a.d
	return func() { d.withdraw(true) }
}

// Discard implements stage.Steps.
func (a *attempt) Discard() {
	a.d.withdraw(false)
	row := new(ledger.Row)
	a.LedgerRow(row, time.Now())
	row.Failures = a.Facts.Tally.Failures
	row.Delays = a.Facts.Tally.Delays
	row.Error = cmp.Or(a.End().Text, a.Decision().Reason)
	row.Finished = time.Now()
	row.Settlement = ledger.FellBack
	a.q.worker.Stages.Describe(&a.Attempt, row)
	a.q.worker.Ledger.Record(*row)
	a.q.worker.Stages.Discard(&a.Attempt)
}

// begin notes that the attempt's first run begins.
func (a *attempt) begin() {
	a.began = clock.Advance(a.Now)
	a.slot.Begin(a.began)
	if a.q.starts != nil {
		a.q.starts.RecordStart(a.Delivery)
	}
	a.Facts.Tally.Unrouted = 0 // a handler was found
	a.startTrace()
}

// run runs the handler through the stages, and sets the attempt's End.
func (a *attempt) run() {
	q := a.q
	if !a.Repeated {
		a.begin()
	}
	q.metrics.Start()
	q.worker.runner(&a.Attempt, a.Plugin)
	q.metrics.End()
	if cause := a.Result.End.Cause; cause == abi.Timeout || cause == abi.Limit {
		a.slot.NoteCutOff()
	}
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
	a.d.beginRun(call, p.Handler(), a.began)
	drainEnd := a.q.drainEnd.Load()
	if drainEnd != nil {
		call.SetDrainEnd(*drainEnd)
	}
	a.Result = p.Module().Run(call)
	a.d.endRun()
	if h := p.Handler(); h.Plan != "" && len(h.Redact) > 0 { // a customer pays for the search
		a.Result.CPU += cputime.Measure(func(*cputime.Meter) { a.maskLogs(h) })
	} else {
		a.maskLogs(h)
	}
	if a.Trace != nil {
		a.Trace.UsedCPU(a.Result.CPU)
	}
	a.RunHeaders = call.Headers
	call.Reset(engine.Input{}) // the call outlives the message, and must not keep the message's bytes in memory
}

func (a *attempt) maskLogs(h *config.Handler) {
	a.Result.Log = a.q.worker.Stages.MaskLog(h, a.Delivery, a.Result.Log)
	a.Result.KeptLog = a.q.worker.Stages.MaskLog(h, a.Delivery, a.Result.KeptLog)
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
