package worker

import (
	"context"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/admit"
	"github.com/guesthand/guesthand/host/internal/cohort"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/policy"
)

// The end of a cohort's member is counted before it is settled. After a crash in between, the cohort may have closed with
// that count. So a member that arrives again ends the same way, without a run.

const (
	// countTime is how long the store may take to count a batch. Other settlements wait for that.
	countTime = 10 * time.Second
	// cohortRetry is when a member comes back if the store has failed.
	cohortRetry = 3 * time.Second
)

// member returns a delivery's place in its cohort.
func (q *queue) member(d *drivers.Delivery) (ref cohort.Ref, isMember bool) {
	ref, isMember = cohort.RefOf(d.Headers)
	return ref, isMember && q.cohorts != nil
}

// endedByCohort settles a member that was counted before, or whose cohort is cancelled. It returns false if the message must run.
func (a *attempt) endedByCohort(ctx context.Context, now time.Time) bool {
	q, d := a.q, a.d
	ref, isMember := q.member(d.Delivery)
	if !isMember {
		return false
	}
	state, before, err := q.cohorts.Arrive(ctx, ref, q.name, d.Delivery, now)
	switch {
	case err != nil && ctx.Err() != nil:
		q.putBack(d, 0)
	case err != nil:
		q.worker.once.warn(q.log, "cohort", "could not read a cohort; its members are put back", logkey.Cohort, ref.Cohort(), logkey.Error, err)
		q.putBack(d, admit.Spread(cohortRetry))
	case state == cohort.Waiting:
		return false
	case state == cohort.Cancelled:
		q.endCancelled(d)
	case state == cohort.Succeeded:
		d.ReplyTo = "" // the reply went out before the count
		a.result.Output = before.Result
		a.settle(abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Success}},
			policy.Decision{Verdict: drivers.Ack, Tally: a.message.Tally})
	case a.committedBefore(ctx): // by a copy
	case state == cohort.Rejected:
		a.outcome = abi.Reject.String()
		a.settle(abi.End{Cause: abi.Limit, Text: before.Error},
			policy.Decision{Verdict: drivers.Reject, Tally: a.message.Tally, Reason: before.Error})
	case before.Copy != 0 && d.copyTime() != 0 && before.Copy != d.copyTime():
		// Another copy leaves the dead letter, and has the journal for its replay.
		d.ReplyTo, d.spare = "", true
		a.mergedInto = d.ID
		a.endMerged(ledger.Merged)
	default:
		a.deadLetter(before.Error)
	}
	return true
}

// countMembers tells cohorts about the settlements that end their members. It returns an error for each settlement, or nil
// if there is no member.
func (q *queue) countMembers(batch []settlement, until time.Time) []error {
	var ends []cohort.End
	var places []int
	for i := range batch {
		s := &batch[i]
		if !s.reported || s.Verdict == drivers.Requeue || s.d.spare {
			continue
		}
		if ref, isMember := q.member(s.Delivery); isMember {
			if ends == nil {
				ends = make([]cohort.End, 0, len(batch)-i)
			}
			ends = append(ends, s.d.attempt.memberEnd(ref))
			places = append(places, i)
		}
	}
	if ends == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), min(countTime, time.Until(until)))
	defer cancel()
	errs := make([]error, len(batch))
	for k, err := range q.cohorts.Count(ctx, ends) {
		errs[places[k]] = err
		if err != nil {
			q.worker.once.warn(q.log, "count", "could not count the end of a member; this host keeps it, and tries again; "+
				"if the store is full, make room, or cancel the cohort", logkey.Cohort, ends[k].Cohort(), logkey.Error, err)
		}
	}
	return errs
}

// AddHeldCohorts adds the ids of the cohorts whose members this host has received from a queue, and not yet settled.
func (w *Worker) AddHeldCohorts(queue string, ids map[string]bool) {
	q := w.queues[queue]
	if q == nil {
		return
	}
	q.leases.mu.Lock()
	defer q.leases.mu.Unlock()
	for d := q.leases.head.next; d != &q.leases.head; d = d.next {
		if ref, isMember := cohort.RefOf(d.Headers); isMember {
			ids[ref.Cohort()] = true
		}
	}
}

func (a *attempt) memberEnd(ref cohort.Ref) cohort.End {
	e := cohort.End{Ref: ref, Details: cohort.Details{ID: a.d.ID, Queue: a.q.name, Job: a.job}}
	switch {
	case a.decision.Verdict == drivers.Dead:
		e.State, e.Error = cohort.Dead, a.errorText()
		e.Copy = a.d.copyTime()
	case a.decision.Verdict == drivers.Reject:
		e.State, e.Error = cohort.Rejected, a.errorText()
	case a.end.Cause == abi.Cancelled:
		e.State = cohort.Cancelled
	default:
		e.State, e.Result = cohort.Succeeded, a.result.Output
	}
	return e
}

// copyTime tells the copies of a message apart. It is 0 if the next delivery might have another time.
func (d *delivery) copyTime() int64 {
	if d.Provisional {
		return 0
	}
	return d.EnqueuedAt.UnixMilli()
}

// inCohort reports whether the message is a member or a closing message. Its own run counts, so no other can stand for it.
func (d *delivery) inCohort() bool {
	return len(d.Headers[abi.HeaderCohortMember])+len(d.Headers[abi.HeaderCohortEnd]) > 0
}
