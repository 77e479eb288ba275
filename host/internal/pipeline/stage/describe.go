package stage

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/store/causes"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// Row describes an attempt that has ended, for the message's sender.
func (a *Attempt) Row() (row ledger.Row) {
	a.fillRow(&row, time.Now())
	return row
}

// fillRow overwrites a row. Rows are large, so the path of a message does not copy them.
func (a *Attempt) fillRow(row *ledger.Row, now time.Time) {
	end := a.End()
	tally := a.Decision().Tally
	*row = ledger.Row{}
	row.ID, row.Key, row.Queue, row.Job, row.Name = a.ID, a.Key, a.Queue.Name, a.Job, a.ownName()
	row.Attempt, row.Failures, row.Delays = a.Number(), tally.Failures, tally.Delays
	row.Outcome, row.Cause, row.Code, row.Delay = end.Word(), end.CauseWord(), end.CodeOrNone(), end.Outcome.Delay
	row.Error, row.Log, row.Result = a.ErrorText(), a.Result.Log, a.Result.Output
	row.Started, row.Finished, row.CPU = a.Result.Started, a.finishedAt(now), a.Result.CPU
	row.Settlement, row.Awaits = a.settlement(), a.awaitedSignal()
	row.Digest, row.Worker, row.Customer = a.Digest, a.Queue.Host.Name, a.ListedCustomer()
}

// LedgerRow overwrites a row with what Row returns, and adds the details that only the ledger keeps.
func (a *Attempt) LedgerRow(row *ledger.Row, now time.Time) {
	a.fillRow(row, now)
	row.Links = a.links()
	row.Log = a.Result.KeptLog
	// Most messages succeed at once and send nothing. They are trees of their own, and the mark would slow a drain.
	if row.Attempt != 1 || !Succeeded(a.end.End) || a.Repeated || a.sent != nil || (!a.Plain() && tree.Named(a.Delivery)) {
		row.Tree = tree.Root(a.Queue.Name, a.Delivery)
	}
	if !a.Plain() {
		row.Alias = tree.Alias(a.Delivery)
	}
}

// maxName is how much of the name of a message's job a row has, in bytes.
const maxName = 256

// ownName returns the job that the message names, or "" if that is its handler.
func (a *Attempt) ownName() string {
	if a.Delivery.Job == a.Job {
		return ""
	}
	return drivers.Abridge(a.Delivery.Job, maxName)
}

// Number returns which run of the message this attempt was. If there was no run, it returns the number of the previous run.
func (a *Attempt) Number() int {
	n := a.Facts.Tally.Attempt()
	if a.Result.Started.IsZero() {
		n--
	}
	return n
}

// ErrorText returns the reason if the message becomes a dead letter or is spared, and otherwise the error of the run.
func (a *Attempt) ErrorText() string {
	decision := a.Decision()
	if (decision.Verdict == drivers.Dead || a.Spared()) && decision.Reason != "" {
		return decision.Reason
	}
	return a.end.Text
}

// ErrorLine returns ErrorText, or its summary if it has several lines.
func (a *Attempt) ErrorLine() string {
	text := a.ErrorText()
	return cmp.Or(causes.Summary(text), text)
}

// settlement returns the ledger's word for the verdict.
func (a *Attempt) settlement() string {
	switch a.Decision().Verdict {
	case drivers.Ack:
		return ledger.Acked
	case drivers.Dead:
		return ledger.DeadLettered
	case drivers.Reject:
		return ledger.Rejected
	case drivers.Requeue:
		if Failed(a.end.End) {
			return ledger.Retried
		}
		return ledger.Delayed
	}
	return ledger.None
}

// awaitedSignal returns the name of the signal that the message waits for after this run, or "". The run's text quotes that
// name, unless the name contains a secret. A name with a secret must not reach the ledger.
func (a *Attempt) awaitedSignal() string {
	if a.settlement() != ledger.Delayed || !strings.Contains(a.end.Text, strconv.Quote(a.Result.Awaits)) {
		return ""
	}
	return a.Result.Awaits
}

// finishedAt returns the time of the ledger's row: now, but no later than the message's next run could begin. The next run may
// end before the broker has confirmed this attempt's settlement, and the ledger orders runs by this time.
func (a *Attempt) finishedAt(now time.Time) time.Time {
	decision := a.Decision()
	if decision.Verdict != drivers.Requeue || a.Result.Started.IsZero() {
		return now
	}
	next := a.Result.Started.Add(a.Result.Duration).Add(decision.Delay)
	if next.Before(now) {
		return next
	}
	return now
}

// Customer returns the customer for whom the message runs, or "". Package ownership has the rule.
func (a *Attempt) Customer() string {
	if a.knowsCustomer { // finding it may parse the payload
		return a.customer
	}
	finder := a.Queue.Host.Past.Finder
	if a.Handler != nil && a.Handler.Customer == "" {
		finder.Owners = nil
	} else if a.Handler != nil && finder.Owners.At(a.Job).Customer != a.Handler.Customer { // the job has changed hands during the run
		return a.Handler.Customer
	}
	a.customer = finder.Served(a.Queue.Host.Config(), a.Queue.Config(), a.Delivery)
	a.knowsCustomer = a.Handler != nil // until then, the job may get an owner
	return a.customer
}

// ListedCustomer is Customer for erasures and lists. A follow-up message without a customer has that of its parent there.
func (a *Attempt) ListedCustomer() string {
	if customer := a.Customer(); customer != "" || a.Plain() || ownership.Inherited(a.Headers) == "" {
		return customer
	}
	return a.Queue.Customer(a.Delivery)
}

// Customer returns the customer that a message belongs to in erasures and lists, or "".
func (q *Queue) Customer(d *drivers.Delivery) string {
	return q.Host.Past.Message(q.Host.Config(), q.Config(), d)
}
