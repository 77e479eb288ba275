package worker

import (
	"math/rand/v2"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/logkey"
)

// beginRecord returns a record for the run to fill, or nil if the run is not recorded. Whether a run fails is only
// known afterwards, so a handler whose failures are kept has all its runs recorded.
func (a *attempt) beginRecord() *engine.Record {
	r := a.plugin.Handler().Record
	if r == nil || !r.Failures && rand.Float64() >= r.Share {
		return nil
	}
	return new(engine.Record)
}

// keepRecord stores the record of a run that has ended.
func (a *attempt) keepRecord(r *engine.Record) {
	if r == nil {
		return
	}
	if a.result.ToldToStop || a.result.Asleep || a.result.Difference != nil { // a later run has it all
		return
	}
	switch a.result.End.Cause {
	case abi.Interrupted, abi.LeaseLost, abi.Cancelled: // the run was cut off
		return
	}
	h := a.plugin.Handler()
	if h.Record.Failures && !failed(a.result.End) && rand.Float64() >= h.Record.Share {
		return
	}
	w := a.q.worker
	if r.Incomplete != "" || r.End.Cause == "" { // without a cause, the run never began
		w.once.warn(a.q.log, "record "+a.job+r.Incomplete, "could not record a run",
			logkey.Job, a.job, logkey.ID, a.d.ID, logkey.Reason, r.Incomplete)
		return
	}
	w.Records.Add(r, *h)
}

// failed reports whether a run neither succeeded nor asked for a delay or a pause.
func failed(end abi.End) bool {
	if end.Cause != abi.Returned {
		return true
	}
	switch end.Outcome.Kind {
	case abi.Success, abi.Delay, abi.Pause:
		return false
	}
	return true
}
