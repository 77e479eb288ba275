package worker

import (
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/tracing"
)

const headerTracestate = "tracestate"

// startTrace begins the message's spans, once for each attempt. Without a tracer it does nothing.
func (a *attempt) startTrace() {
	tracer := a.q.worker.Tracer
	if tracer == nil || a.Trace != nil {
		return
	}
	i := tracing.Info{System: a.q.Broker().Kind.System, Queue: a.q.Name, Job: a.Job, ID: a.ID,
		Attempt: a.Facts.Tally.Attempt(), Size: len(a.Payload), Received: a.Received}
	i.Traceparent, _ = a.Headers.Get(abi.HeaderTraceparent)
	i.Tracestate, _ = a.Headers.Get(headerTracestate)
	a.Trace = tracer.Message(i)
}

// traceRun begins the span of the run. The handler, its calls and its follow-up messages get the run's
// traceparent instead of the producer's.
func (a *attempt) traceRun(in *engine.Input) {
	if a.Trace == nil {
		return
	}
	parent, state := a.Trace.Run()
	headers := drivers.Header{}
	if in.Headers != nil {
		headers = in.Headers.Clone()
	}
	headers.Set(abi.HeaderTraceparent, parent)
	if state != "" {
		headers.Set(headerTracestate, state)
	}
	in.Headers = headers
}

// Called implements engine.Observer. It adds a call of the handler to the metrics and to the trace.
func (a *attempt) Called(name string, call *engine.OutsideCall, began time.Time, err error) {
	kind, _ := builtin.Of(call.Name)
	a.q.worker.Metrics.Call(a.Job, name, kind.Failure(call, err) == "")
	a.q.worker.Metrics.CallTook(a.Job, name, time.Since(began))
	if a.Trace != nil {
		a.Trace.Call(call, began, err)
	}
}
