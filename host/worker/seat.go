package worker

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/admit"
	"github.com/guesthand/guesthand/host/internal/admit/merge"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/outbound/resources"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/logkey"
)

// A handler may have a resource, such as a database. Its message then gets a seat there in the waiting room. If the resource
// commits the handler's writes, it commits the run's outcome with them: its result and its follow-up messages. A message that
// comes again finds that outcome, and goes on from there without a run.

// seat is a delivery's seat, and where that is.
type seat struct {
	capability.Seat
	at *resources.Open
}

// seatRule is the waiting room's rule for handlers with a resource.
func (w *Worker) seatRule(_ context.Context, m *admit.Message, _ time.Time) (admit.Place, *admit.Wait) {
	at, _, _ := w.Resources.Of(m.Handler) // enter reports the error
	if at == nil {
		return nil, nil
	}
	d := deliveryOf(m)
	sit := func(s capability.Seat) (admit.Place, bool) {
		if s == nil {
			return nil, false
		}
		d.seat = seat{s, at}
		return func(bool) { s.Leave() }, true
	}
	if place, ok := sit(at.TrySeat()); ok {
		return place, nil
	}
	return nil, &admit.Wait{Why: admit.Reason(at.Kind.Resources.Key), For: seatWait, RunsNeedIt: true,
		Hold: func(ctx context.Context) (admit.Place, bool) { return sit(at.AwaitSeat(ctx)) }}
}

const (
	// seatWait is how long a message waits in this host for a seat. Then another host may have it.
	seatWait = 15 * time.Second
	// seatRetry is when a message comes back whose resource has failed.
	seatRetry = 3 * time.Second
	// outcomeTime is how long asking for an outcome may take.
	outcomeTime = 2 * time.Second
	// copyWait is how long a message waits for another copy of itself to end.
	copyWait = time.Hour
)

// visit returns the handler's resource, or nil, and describes the message to it.
func (a *attempt) visit(h *config.Handler) (*resources.Open, capability.Visit, error) {
	at, grant, err := a.q.worker.Resources.Of(h)
	if at == nil {
		return nil, capability.Visit{}, err
	}
	v := capability.Visit{Job: a.job, Grant: grant, Timeout: h.Timeout, Tally: a.d.Carry.Tally, Durable: h.Durable != nil,
		Copy: a.d.EnqueuedAt.UnixMilli()}
	if at.Commits(grant, v.Durable) {
		v.Key = a.key()
	}
	return at, v, nil
}

// enter precedes the run of a handler with a resource. If the message must not run, enter settles it and returns false.
func (a *attempt) enter(ctx context.Context) bool {
	d := a.d
	at, v, err := a.visit(a.plugin.Handler())
	if at == nil && err == nil {
		return true
	}
	var found capability.Entry
	if err == nil {
		// A reload may have changed the resource while the message waited. And a provisional id would be another after a crash.
		if d.seat.at != at || v.Key != nil && d.Provisional {
			a.q.putBack(d, 0)
			return false
		}
		if found, err = d.seat.Enter(ctx, v); err != nil {
			err = fmt.Errorf("%s: %w", at, err)
		}
	}
	switch {
	case err != nil:
		a.awaitResource(ctx, err)
	case found.Found == capability.Busy:
		a.q.putBack(d, admit.Spread(time.Second))
	case found.Step != "" && d.first():
		// The step is from a copy of the same millisecond. They share a journal, which only a redelivered message reads.
		a.q.putBack(d, admit.Spread(time.Second))
	case found.Found == capability.OtherCopy && time.Since(d.EnqueuedAt) < copyWait:
		a.q.putBack(d, admit.Spread(time.Second+time.Since(d.EnqueuedAt)/4))
	case found.Found == capability.OtherCopy:
		a.deadLetter("another message with this id and payload has committed a part of its writes, and is not done; " +
			"delete this one if that will go on, or replay this one to make all writes again")
	case found.Found == capability.Done:
		d.seat.Leave()
		a.conclude(ctx, found.Outcome)
	default:
		a.seat, a.step, a.commits = d.seat.Seat, found.Step, v.Key != nil
		return true
	}
	return false
}

// leave follows a run. A state says how far the handler has come, which is not true if its writes are rolled back.
func (a *attempt) leave() {
	if a.keepState && a.result.StateWritten && a.seat.Pending() {
		a.keepState = false
		a.q.worker.once.warn(a.q.log, "state "+a.job, "a run has written a state, but its writes are rolled back, so the state is "+
			"dropped too; to go on later, succeed and send a follow-up message", logkey.Job, a.job, logkey.ID, a.d.ID)
	}
	a.seat.Leave()
}

func (a *attempt) warnOfResource(ctx context.Context, err error) {
	if ctx.Err() == nil {
		a.q.worker.once.warn(a.q.log, "resource "+a.job, "a handler's messages are put back", logkey.Job, a.job, logkey.Error, err)
	}
}

// awaitResource puts a message back because its resource has failed. That costs it no attempt.
func (a *attempt) awaitResource(ctx context.Context, err error) {
	a.warnOfResource(ctx, err)
	if !a.d.Cancelled() {
		a.q.putBack(a.d, admit.Spread(seatRetry))
		return
	}
	a.q.room.Pass(&a.d.Message) // putBack would end it
	a.q.settle.add(settlement{d: a.d, Settlement: drivers.Settlement{Delivery: a.d.Delivery, Verdict: drivers.Requeue,
		Delay: admit.Spread(seatRetry), Carry: a.d.Carry}})
}

// key names the message to a resource. It has the payload, because producers may use an id twice.
func (a *attempt) key() []byte {
	h := sha256.New()
	for _, part := range [][]byte{[]byte(a.q.name), []byte(a.d.Job), []byte(a.d.ID), a.d.Payload} {
		h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(part))))
		h.Write(part)
	}
	return h.Sum(nil)
}

// committedBefore is for a message that is about to end without a run, although an earlier one may have been committed. It
// settles the message, unless that is surely not so.
func (a *attempt) committedBefore(ctx context.Context) bool {
	if a.d.first() {
		return false
	}
	h := a.handler()
	at, grant, _ := a.q.worker.Resources.Of(h) // one that this host has not opened has committed nothing for it
	if at == nil || !at.Commits(grant, h.Durable != nil) {
		return false
	}
	if a.d.seat.Seat != nil { // the question needs one, and this may be the only
		a.d.seat.Leave()
	}
	asking, cancel := context.WithTimeout(ctx, outcomeTime)
	defer cancel()
	switch text, err := at.Outcome(asking, a.key()); {
	case errors.Is(err, drivers.ErrNotFound):
		return false
	case err != nil:
		a.awaitResource(ctx, fmt.Errorf("%s: %w", at, err))
	default:
		a.policy = a.q.config().Policy(h)
		a.conclude(ctx, text)
	}
	return true
}

// outcome is what a resource keeps of a run that has succeeded.
type outcome struct {
	Format int        `json:"format"`
	Output []byte     `json:"output,omitempty"`
	Sends  []followUp `json:"sends,omitempty"`
	// MergedInto is the id of a newer message, if this one has had no run.
	MergedInto   string `json:"merged_into,omitempty"`
	MergedTicket string `json:"merged_ticket,omitempty"` // of that message, if its result is kept
}

// An outcome has format 2 if its messages open or join cohorts. An older host would send them as ordinary ones.
const outcomeFormat, cohortOutcomeFormat = 1, 2

type followUp struct {
	Queue     string         `json:"queue"`
	ID        string         `json:"id"`
	Job       string         `json:"job"`
	Key       string         `json:"key,omitempty"`
	Headers   drivers.Header `json:"headers,omitempty"`
	Payload   []byte         `json:"payload,omitempty"`
	NotBefore time.Time      `json:"not_before,omitzero"`
}

// commit commits the writes of a run that has succeeded. If that fails, it returns how the run ends instead.
func (a *attempt) commit(parcels []parcel) *abi.End {
	if a.seat == nil {
		return nil
	}
	defer a.seat.Leave() // the follow-up messages may take long
	o := outcome{Format: outcomeFormat, Output: a.result.Output}
	now := time.Now().UTC()
	for _, p := range parcels {
		if p.forCohort {
			o.Format = cohortOutcomeFormat
		}
		for i, m := range p.ms {
			if a.commits { // the nanoseconds keep the messages of one run in order
				m.Headers.Set(merge.HeaderCommitted, now.Add(time.Duration(i)).Format(time.RFC3339Nano))
			}
			o.Sends = append(o.Sends, followUp{p.to, m.ID, m.Job, m.Key, m.Headers, m.Payload, m.NotBefore})
		}
	}
	var text []byte
	if len(o.Output)+len(o.Sends) > 0 {
		var err error
		if text, err = json.Marshal(o); err != nil {
			return &abi.End{Cause: abi.Limit, Text: sendFailed + err.Error()}
		}
	}
	failed := a.seat.Commit(text)
	a.committed = true
	a.result.Starved = failed != nil && failed.Cause == abi.Interrupted
	return failed
}

// conclude ends a message whose run was committed before: it sends the follow-up messages again, with the same ids.
func (a *attempt) conclude(ctx context.Context, text []byte) {
	a.commits, a.committed = true, true
	var o outcome
	if err := stored.Check("the committed outcome", text, cohortOutcomeFormat); err != nil {
		a.awaitResource(ctx, err)
		return
	}
	if len(text) > 0 {
		if err := json.Unmarshal(text, &o); err != nil {
			a.deadLetter("the message was committed before, but its outcome cannot be read: " + err.Error())
			return
		}
	}
	if o.MergedInto != "" {
		a.mergedInto, a.mergedTicket = o.MergedInto, o.MergedTicket
		a.endMerged(ledger.Merged)
		return
	}
	resent := "true"
	if a.d.first() && a.d.Headers.Count(abi.HeaderReplays) == 0 {
		resent = merge.ResentForCopy
	}
	var parcels []parcel
	for _, s := range o.Sends {
		if _, open := a.q.worker.outbox[s.Queue]; !open {
			a.deadLetter(fmt.Sprintf("the message was committed before, but its follow-up messages are for the queue %q, which the configuration lacks", s.Queue))
			return
		}
		s.Headers = s.Headers.Clone()
		s.Headers.Set(merge.HeaderResent, resent)
		parcels = a.addTo(parcels, s.Queue, drivers.Message{ID: s.ID, Job: s.Job, Key: s.Key, Headers: s.Headers, Payload: s.Payload, NotBefore: s.NotBefore})
	}
	end := abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Success}}
	if failed := a.publishAll(parcels); failed != nil {
		end = *failed
	}
	a.q.log.Info("a message was committed before, and does not run again", logkey.Job, a.job, logkey.ID, a.d.ID)
	a.result.Output = o.Output
	a.settle(end, a.decide(end))
}
