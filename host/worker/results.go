package worker

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/admit"
	"github.com/guesthand/guesthand/host/internal/results"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/policy"
)

// A queue with the key results stores each task's result after its commit and its follow-up messages, and before its
// settlement. So a crash repeats the message instead of losing the result.

// headers returns the headers that the handler gets. The ticket is between the sender and the hosts.
func (a *attempt) headers() drivers.Header {
	_, hasTicket := a.d.Headers[abi.HeaderTicket]
	storesResults := a.q.worker.Results[a.q.name] != nil
	if !hasTicket && !storesResults {
		return a.d.Headers
	}
	h := maps.Clone(a.d.Headers)
	if h == nil {
		h = drivers.Header{}
	}
	delete(h, abi.HeaderTicket)
	if storesResults {
		h.Set(results.Header, "host")
	}
	return h
}

// keepResults stores what follows from a decision. If that fails, it returns how the run ends instead.
func (a *attempt) keepResults(end abi.End, decision policy.Decision) (abi.End, policy.Decision) {
	if a.q.worker.Results[a.q.name] == nil || decision.Verdict == 0 {
		return end, decision
	}
	state := results.Failure
	switch {
	case decision.Verdict == drivers.Requeue:
		state = results.Retry
	case succeeded(end):
		state = results.Success
	case decision.Verdict == drivers.Ack: // cancelled or merged
		state = results.Revoked
	}
	err := a.q.storeResults(a.d.Delivery, state, a.result.Output, cmp.Or(decision.Reason, end.Text))
	if err == nil || state == results.Retry || (drivers.Refused(err) && state != results.Success) {
		return end, decision
	}
	a.outcome, a.keepState = "", false
	end = abi.End{Cause: abi.Interrupted, Text: "the task's result could not be stored: " + err.Error()}
	if drivers.Refused(err) {
		end.Cause = abi.Limit
		return end, policy.Decision{Verdict: drivers.Dead, Tally: a.message.Tally, Reason: end.Text}
	}
	decision = policy.Decide(end, a.message, a.policy, time.Now(), nil)
	decision.Delay = admit.Spread(0)
	return end, decision
}

// storeResults tries for as long as a settlement may take. It logs the error that it returns.
func (q *queue) storeResults(d *drivers.Delivery, state results.State, output []byte, reason string) error {
	store := q.worker.Results[q.name]
	if store == nil {
		return nil
	}
	all, err := results.Of(d, state, output, reason)
	if err == nil {
		err = tryUntil(q.settle.deadline(), func(ctx context.Context) error { return store.StoreResults(ctx, all) })
	}
	if err != nil {
		q.worker.once.warn(q.log, "results "+q.name, "a task's result could not be stored", logkey.ID, d.ID, logkey.Error, err)
	}
	return err
}

// storeRevoked is for a message that was cancelled at the broker, or after its run.
func (q *queue) storeRevoked(d *drivers.Delivery) {
	_ = q.storeResults(d, results.Revoked, nil, "cancelled") // logged; the message is gone, so it cannot be repeated
}
