package worker

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/internal/admit"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/journal"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/plugindir"
	"github.com/guesthand/guesthand/host/policy"
	"github.com/guesthand/guesthand/host/tracing"
)

// One message's way, from top to bottom:
//
//	queue.receive   asks the broker, leases.add starts to renew            queue.go, lease.go
//	queue.work      a free slot takes the next delivery                    queue.go
//	attempt.process finds the handler, refuses what cannot run
//	Slot.Admit      asks the rules of the waiting room whether it may run  ../internal/admit
//	attempt.enter   asks the handler's resource what was committed before  seat.go
//	attempt.run     runs the handler, policy.Decide says what follows
//	attempt.settle  hands the verdict to the settler                       settle.go, lane.go
//	queue.settled   the broker has confirmed: reply, ledger, metrics, log  reply.go, report.go
//	leases.remove   lets go of the delivery and of this attempt            lease.go

// attempt is what became of one delivery so far. A worker makes it, the settler reads it until the broker has
// confirmed, and leases.remove puts it back into the pool: after a call of settle or putBack only the settler may
// use it.
type attempt struct {
	q       *queue
	d       *delivery
	job     string
	plugin  *plugindir.Plugin // nil if there is no handler
	digest  string            // of the module
	message policy.Message
	policy  policy.Policy
	began   time.Time // the run
	result  engine.Result
	journal *journal.Journal // nil unless the handler is durable
	seat    engine.Seat      // nil unless the handler has a resource
	step    string           // the last one that the resource has committed for a durable run
	commits bool             // the resource commits the run together with its outcome
	// mergedInto is the id of the message that runs in place of this one.
	mergedInto   string
	mergedTicket string // of that message; "" if it is not known
	endKept      bool   // the end was stored for the message's sender
	// committed is true if the resource may have an outcome. Its follow-up messages must then be sent, even after a cancellation.
	committed bool
	// keepState is true if the module itself asked for another run: the next one gets the state that this one wrote.
	keepState bool
	end       abi.End
	outcome   string // the end in one word
	decision  policy.Decision
	ended     bool             // the broker has confirmed that the message is finished
	trace     *tracing.Message // nil if nothing is traced
}

var attempts = sync.Pool{New: func() any { return new(attempt) }}

// newAttempt begins an attempt at a delivery.
func (q *queue) newAttempt(d *delivery) *attempt {
	a := d.attempt
	if a == nil {
		a = attempts.Get().(*attempt)
		d.attempt = a
	} else {
		*a = attempt{}
	}
	a.q, a.d, a.job = q, d, q.route(d.Job)
	return a
}

// process takes one delivery to its settlement, or leaves it to the waiting room.
func (q *queue) process(ctx context.Context, slot *admit.Slot, d *delivery, call *engine.Call) {
	taken := time.Now()
	for now := taken; q.newAttempt(d).process(ctx, slot, call, taken, now); {
		now = time.Now()
	}
}

// process makes one try, which begins now, and reports whether another must follow. taken is when the slot took the delivery.
func (a *attempt) process(ctx context.Context, slot *admit.Slot, call *engine.Call, taken, now time.Time) (again bool) {
	q, d := a.q, a.d
	if q.dropLost(d) { // the lease ended while it waited
		return false
	}
	a.message = policy.Message{Tally: d.Carry.Tally, EnqueuedAt: d.EnqueuedAt, Retention: q.retention,
		MaxAttempts: d.MaxAttempts, MaxDelays: d.MaxDelays}
	if d.Cancelled() {
		q.endCancelled(d)
		return false
	}
	if a.endedByCohort(ctx, now) {
		return false
	}
	if d.Broken != "" {
		a.deadLetter("undecodable message: " + d.Broken)
		return false
	}
	if a.unserved() {
		return false
	}
	var state plugindir.State
	if a.plugin, state = q.worker.Plugins.Acquire(a.job); a.plugin == nil {
		a.unhandled(ctx, state)
		return false
	}
	defer a.plugin.Release()
	a.digest = a.plugin.Digest()
	a.policy = q.config().Policy(a.plugin.Handler())
	if a.refused(ctx, now) || a.stillAwaits(ctx) {
		return false
	}
	switch slot.Admit(ctx, &d.Message, a.plugin.Handler(), now) {
	case admit.Again:
		return true
	case admit.Needless:
		a.endNeedless(ctx)
	case admit.Admitted:
		if a.enter(ctx) && a.openJournal(ctx) {
			began := clock.Advance(now)
			a.began = began
			slot.Begin(began)
			a.run(call)
			slot.End(taken, began)
		}
	}
	return false
}

// refused settles a delivery that must not run: it stalled too often, is too large, or its lease is too short.
func (a *attempt) refused(ctx context.Context, now time.Time) bool {
	q, h := a.q, a.plugin.Handler()
	if d, dead := policy.Arrival(a.message, a.policy, now); dead {
		if !a.committedBefore(ctx) {
			a.settle(abi.End{Cause: abi.Stalled, Text: d.Reason}, d)
		}
		return true
	}
	if n := len(a.d.Payload); n > h.Payload {
		a.deadLetter(fmt.Sprintf("payload of %d bytes is over the limit of %d", n, h.Payload))
		return true
	}
	if q.leases.tooShort(h.Timeout) {
		q.worker.once.warn(q.log, "lease "+a.job,
			"the handler may run for longer than a lease that cannot be extended; its messages are put back",
			logkey.Job, a.job, logkey.Timeout, h.Timeout, logkey.Lease, q.leases.lease())
		a.blocked("the handler's timeout is too long for a lease that cannot be extended")
		q.putBack(a.d, q.config().UnknownJob.Wait)
		return true
	}
	if q.leases.spent(a.d, h.Timeout, now) { // a lease that ended during the run would count as a stall
		q.putBack(a.d, admit.Spread(0))
		return true
	}
	return false
}

// run runs the handler and settles the message. The caller must not use the attempt afterwards.
func (a *attempt) run(call *engine.Call) {
	q, d := a.q, a.d
	if q.starts != nil {
		q.starts.RecordStart(d.Delivery)
	}
	if a.seat != nil {
		a.seat.Begin()
	}
	a.startTrace()
	q.metrics.Start()
	headers := a.runOn(call, a.plugin)
	if a.result.Difference != nil {
		headers = a.runEarlier(call, headers)
	}
	q.metrics.End()
	end := a.complete(a.withinGrants(a.ownEnd()), headers)
	if a.seat != nil {
		a.leave()
	}
	a.closeJournal(end)
	a.settle(end, a.decide(end))
}

// decide says what follows from the end of a run.
func (a *attempt) decide(end abi.End) policy.Decision {
	q, d := a.q, a.d
	a.message.Tally.Unrouted = 0 // a handler was found
	decision := policy.Decide(end, a.message, a.policy, time.Now(), rand.Float64)
	if a.result.Starved { // an immediate retry would end the same way, and only repeat its requests
		decision.Delay = admit.Spread(time.Duration(min(decision.Tally.Interruptions, 60)) * time.Second)
	}
	if decision.Shortened {
		q.worker.once.warn(q.log, "max_wait "+a.job, "max_wait shortened what the handler asked for",
			logkey.Job, a.job, logkey.Delay, end.Outcome.Delay)
	}
	if decision.Pause > 0 {
		d.PauseJob(time.Now().Add(decision.Pause))
	}
	return decision
}

// runOn runs the message on one version of its handler. It returns the headers as the run saw them.
func (a *attempt) runOn(call *engine.Call, p *plugindir.Plugin) (headers drivers.Header) {
	call.Input = a.input()
	a.traceRun(&call.Input)
	a.d.begin(call, a.began)
	if end := a.q.drainEnd.Load(); end != nil {
		call.SetDrainEnd(*end)
	}
	record := a.beginRecord()
	call.Record = record
	if a.journal != nil { // an interface with a nil pointer would not be nil
		call.Journal = a.journal
	}
	a.result = p.Module().Run(call)
	a.keepRecord(record)
	a.d.end()
	headers = call.Headers
	call.Reset(engine.Input{}) // the call outlives the message and must not hold its bytes
	return headers
}

func (a *attempt) input() engine.Input {
	w, d := a.q.worker, a.d
	budget, _ := a.policy.Budget(a.message)
	return engine.Input{
		ID: d.ID, Job: a.job, Queue: a.q.name, Tally: d.Carry.Tally, MaxAttempts: budget, EnqueuedAt: d.EnqueuedAt,
		Headers: a.headers(), Payload: d.Payload, State: d.Carry.State, Mark: a.mark(a.plugin.Handler()), Logger: w.Logger,
		Bucket: w.Bucket(a.q.name, a.plugin.Handler()), Outbox: runOutbox{a}, Observer: a, Seat: a.seat,
	}
}

// ownEnd is how the run ended, before its follow-up messages are sent.
func (a *attempt) ownEnd() abi.End {
	end := a.result.End
	a.keepState = (keepsState(end) || a.result.KeepState) && !a.result.Asleep
	if a.result.ToldToStop && policy.GivesWay(end) {
		return abi.End{Cause: abi.Interrupted, Text: end.Text}
	}
	return end
}

// keepsState reports whether the state that a run wrote is kept: only if the module itself asked to run again.
func keepsState(end abi.End) bool {
	if end.Cause != abi.Returned {
		return false
	}
	switch end.Outcome.Code {
	case abi.CodeRetry, abi.CodeRetryAfter, abi.CodeDelay, abi.CodePause:
		return true
	}
	return false
}

// succeeded reports whether the run itself ended in a success.
func succeeded(end abi.End) bool {
	return end.Cause == abi.Returned && end.Outcome.Kind == abi.Success
}

// unhandled settles a message that has no handler. A module that exists but cannot be loaded is for the operator
// to fix, so its messages wait without limit.
func (a *attempt) unhandled(ctx context.Context, state plugindir.State) {
	w, c := a.q.worker, a.q.config()
	if state == plugindir.Absent && w.Plugins.Arrived(a.job) {
		state = plugindir.Loading
	}
	switch state {
	case plugindir.Loading:
		a.q.room.Loading(ctx, &a.d.Message)
		return
	case plugindir.Broken:
		w.once.warn(a.q.log, "broken "+a.job, "handler cannot be loaded; its messages are put back", logkey.Job, a.job)
		a.q.room.Broken(ctx, &a.d.Message, c.UnknownJob.Wait)
		return
	}
	decision := policy.Unrouted(a.message, c.UnknownJob.Wait, c.UnknownJob.Tries, a.job, time.Now())
	if decision.Verdict == drivers.Requeue {
		if ok, _ := w.lines.allow("absent", ""); ok {
			w.once.warn(a.q.log, "absent "+a.job, "no handler; the message is put back",
				logkey.Job, a.job, logkey.Delay, decision.Delay)
		}
		carry := a.d.Carry
		carry.Tally = decision.Tally
		a.q.room.Absent(&a.d.Message, carry, decision.Delay)
		return
	}
	a.outcome = abi.Permanent.String()
	a.settle(abi.End{Cause: abi.Load, Text: decision.Reason}, decision)
}

// deadLetter ends a message without a run.
func (a *attempt) deadLetter(reason string) {
	a.outcome = abi.Permanent.String()
	a.settle(abi.End{Cause: abi.Limit, Text: reason},
		policy.Decision{Verdict: drivers.Dead, Tally: a.message.Tally, Reason: reason})
}

// settle hands the decision to the settler, which calls queue.settled once the broker has answered.
func (a *attempt) settle(end abi.End, decision policy.Decision) {
	a.q.room.Pass(&a.d.Message)
	end, decision = a.keepResults(end, decision)
	if err := a.keepJournal(decision); err != nil { // without its journal, the message would start from the beginning
		end = abi.End{Cause: abi.Interrupted, Text: "the message's journal could not be kept: " + err.Error()}
		decision = policy.Decide(end, a.message, a.policy, time.Now(), nil)
		decision.Delay = admit.Spread(0)
		a.outcome, a.keepState = "", false
	}
	if decision.Verdict == drivers.Requeue && a.d.Cancelled() && !a.committed { // cancelled too late to stop this run
		end = abi.End{Cause: abi.Cancelled, Text: end.Text}
		decision = policy.Decide(end, a.message, a.policy, time.Now(), nil)
		a.q.storeRevoked(a.d.Delivery)
	}
	a.end, a.decision = end, decision
	a.noteProgress()
	if a.outcome == "" {
		a.outcome = end.Word()
	}
	a.startTrace()
	if a.trace != nil {
		a.trace.Ran(a.outcome, a.failureText())
	}
	if decision.Verdict == 0 { // the lease is lost, and the message another worker's
		a.report(nil)
		a.q.room.Left(&a.d.Message)
		a.q.leases.remove(a.d)
		return
	}
	s := drivers.Settlement{Delivery: a.d.Delivery, Verdict: decision.Verdict}
	if decision.Verdict == drivers.Ack {
		a.reply()
	} else {
		s.Delay, s.Reason, s.Carry = decision.Delay, decision.Reason, a.carry()
		s.Deferred = decision.Tally.Delays > a.message.Tally.Delays
	}
	if a.result.Awaits != "" {
		s.Delay = min(s.Delay, firstCheck)
	}
	if decision.Verdict == drivers.Dead {
		s.Death = a.death()
		if n := len(s.Carry.Errors); n > 0 && decision.Failure {
			s.Carry.Errors[n-1].Log = drivers.Abridge(a.result.Log, drivers.MaxErrorLog)
		}
	}
	if a.trace != nil {
		a.trace.Settling(s.Verdict.String())
	}
	a.q.settle.add(settlement{d: a.d, Settlement: s, reported: true, merged: a.mergedInto != ""})
}

// settled is called by the settler once for each settlement, with the broker's answer.
func (q *queue) settled(s settlement, err error) {
	q.room.Left(&s.d.Message)
	if !s.reported {
		if err != nil {
			q.metrics.SettleErrors.Inc()
			q.log.Warn("could not put a message back, it will come again", logkey.ID, s.d.ID, logkey.Error, err)
		}
		return
	}
	a := s.d.attempt
	if err == nil && (s.Verdict == drivers.Dead || s.Verdict == drivers.Reject) {
		a.reply()
	}
	if err == nil {
		a.announce(s.Settlement)
	}
	a.report(err)
}

// replace returns a dead letter in place of a retry that the broker can never carry out. Otherwise the message
// would stall again and again.
func (q *queue) replace(s settlement, err error) (settlement, bool) {
	if !s.reported || s.Verdict != drivers.Requeue || s.d.attempt.end.Cause == abi.Interrupted {
		return s, false // nothing failed: the message comes back as it was
	}
	a := s.d.attempt
	if a.keepJournal(policy.Decision{Verdict: drivers.Dead}) != nil {
		return s, false // the message stalls, and the next worker tries again
	}
	a.decision.Verdict = drivers.Dead
	a.decision.Reason = fmt.Sprintf("%s refused: %v", a.outcome, err)
	s.Verdict, s.Reason, s.Death = drivers.Dead, a.decision.Reason, a.death()
	return s, true
}

// death says why and how the message died.
func (a *attempt) death() *drivers.Death {
	return &drivers.Death{Reason: a.decision.Reason, Outcome: a.outcome, Cause: a.end.CauseWord(),
		Time: time.Now(), Digest: a.digest, Worker: a.q.worker.Name}
}

// carry is what the message takes along to its next delivery or into its dead letter.
func (a *attempt) carry() drivers.Carry {
	c := a.d.Carry
	c.Tally = a.decision.Tally
	if a.result.StateWritten && a.keepState {
		c.State = a.result.State
	}
	if !a.decision.Failure {
		return c
	}
	text := a.end.Text
	if text == "" {
		text = a.decision.Reason
	}
	c.Errors = append(slices.Clone(c.Errors), drivers.RunError{
		Attempt: a.message.Tally.Attempt(), At: time.Now().UTC(), Outcome: a.outcome, Cause: a.end.CauseWord(),
		Text: drivers.Abridge(text, drivers.MaxErrorText),
	})
	if n := len(c.Errors) - drivers.MaxErrors; n > 0 {
		c.Errors = c.Errors[n:]
	}
	return c
}

func (q *queue) route(job string) string { return q.config().Route(job) }
