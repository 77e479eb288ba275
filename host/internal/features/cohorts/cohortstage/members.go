// Package cohortstage is the stage for cohorts. It counts the ends of members (members.go), and hands the follow-up messages
// that open or join a cohort to that cohort (orders.go).
//
// The end of a member is counted before the member is settled. After a crash in between, the cohort may have closed with that
// count. So a member that is delivered again ends in the same way as it was counted, without a run.
package cohortstage

import (
	"context"
	"encoding/json"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/followup"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

const (
	// storeTimeout is how long the store may take to count a batch or to check an order. Other settlements wait meanwhile.
	storeTimeout = 10 * time.Second
	// retryWindow spreads the return of members that were put back because the store failed.
	retryWindow = 3 * time.Second
)

// Cohorts connects messages to their cohorts. The zero value has no store.
type Cohorts struct {
	// StoreOf returns the store that has the cohorts of a queue, or nil if the queue has none.
	StoreOf func(queue string) *cohort.Store
	// Opened, if it is set, is called when a message has opened cohorts, before the message is settled. After an error it is
	// called again.
	Opened func(ctx context.Context, queue string, d *drivers.Delivery, ids []string) error
}

// Stage returns the feature's stage.
func (c *Cohorts) Stage() stage.Stage {
	return stage.Stage{Place: stage.BeforeCommit,
		Headers: []string{abi.HeaderCohort, abi.HeaderCohortMember, abi.HeaderCohortEnd}, Uses: followup.MaySend,
		Arrive: c.arrive, Mark: c.Mark, BeforeRun: c.prepareRun, AfterRun: c.checkOrders,
		Publish: c.carryOrders, BeforeSettle: c.count, Describe: link}
}

func (c *Cohorts) store(queue string) *cohort.Store {
	if c.StoreOf == nil {
		return nil
	}
	return c.StoreOf(queue)
}

// arrive ends a member that was counted before, or whose cohort is cancelled.
func (c *Cohorts) arrive(ctx context.Context, a *stage.Attempt) *stage.Answer {
	a.MustRun = a.MustRun || len(a.Headers[abi.HeaderCohortMember])+len(a.Headers[abi.HeaderCohortEnd]) > 0
	ref, isMember := cohort.RefOf(a.Headers)
	if !isMember {
		return nil
	}
	store := c.store(a.Queue.Name)
	if store == nil {
		return nil
	}
	state, counted, err := store.Arrive(ctx, ref, a.Queue.Name, a.Delivery, a.Now)
	switch {
	case err != nil && ctx.Err() != nil:
		return stage.PutBack(0)
	case err != nil:
		a.Queue.Warn("cohort", "could not read a cohort; its members are put back", logkey.Cohort, ref.Cohort(), logkey.Error, err)
		return stage.PutBack(admit.Spread(retryWindow))
	case state == cohort.Waiting:
		return nil
	case state == cohort.Cancelled:
		return stage.EndUnlessDone(stage.Cancelled(""))
	case state == cohort.Succeeded:
		a.Result.Output = counted.Result
		end := stage.Success()
		end.Kind = policy.Needless
		end.NoReply = true // the reply went out before the count
		return stage.EndAs(end)
	}
	// The member has failed, but another copy of the message may have succeeded since.
	return stage.EndUnlessDone(repeatFailure(a, state, counted))
}

// repeatFailure returns the End of a member that was counted as rejected or dead.
func repeatFailure(a *stage.Attempt, state cohort.State, counted cohort.Details) stage.End {
	if state == cohort.Rejected {
		end := stage.NewEnd(policy.RejectedBefore, abi.Limit, counted.Error)
		end.Name = abi.Reject.String()
		return end
	}
	own := copyTime(a.Delivery)
	if counted.Copy == 0 || own == 0 || counted.Copy == own {
		return stage.DeadLetter(counted.Error)
	}
	// The copy that was counted leaves the dead letter, and has the journal for a replay.
	end := stage.Merged(ledger.Merged, a.ID, "")
	end.NoReply = true
	return end
}

// isSpareCopy reports whether repeatFailure has left the dead letter to another copy of the message.
func isSpareCopy(end *stage.End) bool { return end.NoReply && end.MergedInto != "" }

// copyTime tells the copies of a message apart. It is 0 if the next delivery of this copy might have another time.
func copyTime(d *drivers.Delivery) int64 {
	if d.Provisional {
		return 0
	}
	return d.EnqueuedAt.UnixMilli()
}

// count tells cohorts about the ends of their members. All attempts of a batch are from one queue.
func (c *Cohorts) count(finishing []*stage.Attempt, deadline time.Time) []error {
	var ends []cohort.End
	var indexes []int // of the ends in finishing
	for i, a := range finishing {
		ref, isMember := cohort.RefOf(a.Headers)
		if isMember && !a.Removed && !isSpareCopy(a.End()) { // cohort.Canceller has counted a removed member
			ends = append(ends, memberEnd(a, ref))
			indexes = append(indexes, i)
		}
	}
	if ends == nil {
		return nil
	}
	queue := finishing[0].Queue
	store := c.store(queue.Name)
	if store == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), min(storeTimeout, time.Until(deadline)))
	defer cancel()
	errs := make([]error, len(finishing))
	for k, err := range store.Count(ctx, ends) {
		errs[indexes[k]] = err
		if err != nil {
			queue.Warn("count", "could not count the end of a member; this host keeps it, and tries again; "+
				"if the store is full, make room, or delete the cohort", logkey.Cohort, ends[k].Cohort(), logkey.Error, err)
		}
	}
	return errs
}

func memberEnd(a *stage.Attempt, ref cohort.Ref) cohort.End {
	e := cohort.End{Ref: ref, Details: cohort.Details{ID: a.ID, Queue: a.Queue.Name, Job: a.Job, Sum: cohort.Sum(a.Delivery),
		Customer: a.ListedCustomer(), Sent: tree.FirstSent(a.Delivery).UnixMilli()}}
	verdict := a.Decision().Verdict
	switch {
	case verdict == drivers.Dead:
		e.State = cohort.Dead
		e.Error = a.ErrorText()
		e.Copy = copyTime(a.Delivery)
	case verdict == drivers.Reject:
		e.State = cohort.Rejected
		e.Error = a.ErrorText()
	case a.End().Cause == abi.Cancelled:
		e.State = cohort.Cancelled
	default:
		e.State = cohort.Succeeded
		e.Result = a.Result.Output
	}
	if a.Queue.Erased(a.Delivery) {
		e.Details = cohort.Details{Erased: true}
	}
	return e
}

// link adds to a row of the ledger the cohort that its message belongs to, or closes.
func link(a *stage.Attempt, row *ledger.Row) {
	member, closes := stage.IDIn(a.Headers, abi.HeaderCohort), closedCohort(a.Headers)
	if member == "" && closes == "" {
		return
	}
	if row.Links == nil {
		row.Links = &ledger.Links{}
	}
	row.Links.Cohort, row.Links.Closes = member, closes
}

// closedCohort returns the id of the cohort that a message closes, or "".
func closedCohort(h drivers.Header) string {
	values := h[abi.HeaderCohortEnd]
	if len(values) == 0 {
		return ""
	}
	var summary struct{ ID string }
	if json.Unmarshal([]byte(values[0]), &summary) != nil || len(summary.ID) > stage.MaxLinkedID { // no host has written it
		return ""
	}
	return summary.ID
}
