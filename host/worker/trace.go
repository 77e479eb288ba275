package worker

import (
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/capability/builtin"
	"github.com/guesthand/guesthand/host/tracing"
)

const headerTracestate = "tracestate"

// startTrace begins the message's spans, once for each attempt. Without a tracer it does nothing.
func (a *attempt) startTrace() {
	w, d := a.q.worker, a.d
	if w.Tracer == nil || a.trace != nil {
		return
	}
	c := w.Config()
	i := tracing.Info{System: c.Brokers[c.Queues[a.q.name].Broker].Kind.System, Queue: a.q.name, Job: a.job, ID: d.ID,
		Attempt: a.message.Tally.Attempt(), Size: len(d.Payload), Received: d.Received}
	i.Traceparent, _ = d.Headers.Get(abi.HeaderTraceparent)
	i.Tracestate, _ = d.Headers.Get(headerTracestate)
	a.trace = w.Tracer.Message(i)
}

// traceRun lets the run continue the trace: the guest, its calls and its follow-up messages get the run's
// traceparent instead of the producer's.
func (a *attempt) traceRun(in *engine.Input) {
	if a.trace == nil {
		return
	}
	parent, state := a.trace.Run()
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

// Called implements engine.Observer.
func (a *attempt) Called(name string, call *engine.OutsideCall, began time.Time, err error) {
	kind, _ := builtin.Of(call.Name)
	a.q.worker.Metrics.Call(a.job, name, kind.Failure(call, err) == "")
	a.q.worker.Metrics.CallTook(a.job, name, time.Since(began))
	if a.trace != nil {
		a.trace.Call(call, began, err)
	}
}
