package cohortstage

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/followup"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/send"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

// A follow-up message that opens or joins a cohort is sent by that cohort. What a run asks of one cohort is called an order.
// Orders are carried out before the run's other messages are sent, because a cohort may refuse them.

// olderHostTimeout is how long a run waits to learn whether an older host has opened cohorts for its message. Most handlers
// open no cohorts, so a store that is down must not hold them up for long.
const olderHostTimeout = 2 * time.Second

// prepareRun gives the run what it needs to open cohorts and to read their members.
func (c *Cohorts) prepareRun(_ context.Context, a *stage.Attempt) *stage.Answer {
	if a.Handler.Plan != "" { // it must not read the other members of its message's cohort, which may belong to other customers
		a.Input.Outbox = planOutbox{flushing{a.Input.Outbox}}
		return nil
	}
	a.Input.Mark = c.Mark(a, a.Handler)
	a.Input.Outbox = outbox{flushing{a.Input.Outbox}, c}
	return nil
}

// outbox is an engine.Outbox through which a run also finds the stores of cohorts.
type outbox struct {
	flushing
	cohorts *Cohorts
}

// Cohorts returns the store that has the cohorts of a queue, or nil.
func (o outbox) Cohorts(queue string) *cohort.Store { return o.cohorts.store(queue) }

// flushing is an engine.Outbox that stays a send.Flusher when it is embedded.
type flushing struct{ engine.Outbox }

func (o flushing) Flush(ctx context.Context, b send.Batch) error {
	return o.Outbox.(send.Flusher).Flush(ctx, b)
}

// planOutbox is the engine.Outbox of a plan's handler, which could reach other customers through a cohort. It sees all
// messages of such a handler, which cannot be durable, and so repeats none from a journal.
type planOutbox struct{ flushing }

// Check implements engine.Outbox.
func (o planOutbox) Check(queue string, m *drivers.Message) error {
	if err := o.Outbox.Check(queue, m); err != nil || !cohort.Concerns(m.Headers) {
		return err
	}
	return errors.New("a handler of a plan cannot use cohorts")
}

// Mark returns the engine.Input.Mark of a message, from which the ids of its cohorts are derived. Only a handler that may send
// needs a mark. Older hosts derive the ids without one. So if an older host has already opened cohorts for the message, the
// run gets no mark, and arrives at the same ids.
func (c *Cohorts) Mark(a *stage.Attempt, h *config.Handler) string {
	if len(h.Send) == 0 || c.openedByOlderHost(a) {
		return ""
	}
	return followup.Place(a).Mark
}

// openedByOlderHost reports whether a host that knows no marks has opened cohorts in an earlier run of the message.
func (c *Cohorts) openedByOlderHost(a *stage.Attempt) bool {
	if !cohort.MayRepeatReleased(a.Delivery) {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), olderHostTimeout)
	defer cancel()
	asked := map[*cohort.Store]bool{}
	for queue := range a.Queue.Host.Queues {
		store := c.store(queue)
		if store == nil || asked[store] {
			continue
		}
		asked[store] = true
		opened, err := store.OpenedByReleased(ctx, a.Queue.Name, a.Job, a.Delivery)
		if err != nil {
			a.Queue.Warn("released cohort", "could not read whether an older host has opened a cohort for a message; "+
				"its run may open a second one", logkey.ID, a.ID, logkey.Error, err)
		}
		if opened {
			return true
		}
	}
	return false
}

func forCohort(m stage.FollowUp) bool { return cohort.Concerns(m.Headers) }

// checkOrders fails a run if a cohort would refuse its messages. It asks before anything is committed or sent. It leaves
// temporary errors to carryOrders, which is tried again.
func (c *Cohorts) checkOrders(a *stage.Attempt) {
	if !slices.ContainsFunc(a.FollowUps, forCohort) {
		return
	}
	for i, m := range a.FollowUps {
		a.FollowUps[i].Claimed = forCohort(m)
	}
	delayClosing(a)
	ctx, cancel := context.WithTimeout(context.Background(), storeTimeout)
	defer cancel()
	err := c.eachOrder(a, func(store *cohort.Store, o *cohort.Order) error { return store.Check(ctx, o) })
	if cohort.Refused(err) {
		a.Fail(stage.SendFailed(abi.Limit, err.Error()+"; no message of this run was sent"))
	}
}

// delayClosing makes the delay of each closing message count from the end of its cohort.
func delayClosing(a *stage.Attempt) {
	for _, m := range a.FollowUps {
		if m.Delay > 0 {
			cohort.DelayIfClosing(m.Headers, m.Delay)
		}
	}
}

// carryOrders opens cohorts and adds members to them. Repeating it does no harm.
func (c *Cohorts) carryOrders(ctx context.Context, a *stage.Attempt) error {
	if !slices.ContainsFunc(a.FollowUps, forCohort) {
		return nil
	}
	if a.Batch != "" { // checkOrders has not seen these messages
		delayClosing(a)
	}
	var opened []string
	err := c.eachOrder(a, func(store *cohort.Store, o *cohort.Order) error {
		opened = append(opened, o.Opens()...)
		return store.Carry(ctx, o)
	})
	if err == nil && opened != nil && c.Opened != nil {
		err = c.Opened(ctx, a.Queue.Name, a.Delivery, opened)
	}
	if cohort.Refused(err) {
		return stage.Refusal{Err: err}
	}
	if err == nil {
		noteCarried(a, opened)
		a.FollowUps = slices.DeleteFunc(a.FollowUps, forCohort)
	}
	return err
}

// noteCarried tells the ledger about a run's new cohorts and members. A closing message gets its id only when its cohort ends.
func noteCarried(a *stage.Attempt, opened []string) {
	for _, id := range opened {
		a.Opened(id)
	}
	for _, m := range a.FollowUps {
		if forCohort(m) && !cohort.Opens(m.Headers) {
			a.Sent(ledger.Link{Queue: m.Queue, Job: m.Job, ID: m.ID})
		}
	}
}

// eachOrder calls f for each order of a run, and stops at the first error.
func (c *Cohorts) eachOrder(a *stage.Attempt, f func(*cohort.Store, *cohort.Order) error) error {
	var messages []*cohort.Message
	for _, m := range a.FollowUps {
		if forCohort(m) {
			messages = append(messages, cohort.To(m.Queue, m.Message))
		}
	}
	orders, err := cohort.Orders(senderOf(a), messages)
	if err != nil {
		return err
	}
	for _, o := range orders {
		store := c.store(o.Queue)
		if store == nil {
			return cohort.NoStore(o.Queue)
		}
		if err := f(store, o); err != nil {
			return err
		}
	}
	return nil
}

// senderOf describes a run to its cohorts, so that they recognize the orders of a run that is repeated.
func senderOf(a *stage.Attempt) cohort.Sender {
	from := cohort.Sender{Key: string(a.Fingerprint()), Queue: a.Queue.Name, Headers: a.Headers,
		MayRepeatReleased: cohort.MayRepeatReleased(a.Delivery)}
	// Two members can have the same id and payload. A deduplicating database treats them as one message. Without such a
	// database, both members run, so the key must tell them apart.
	if !a.Deduplicated {
		member, _ := a.Headers.Get(abi.HeaderCohortMember)
		from.Key += member
		from.Mark = followup.Place(a).Mark
	} else if at := a.NumberedAt(); !at.IsZero() { // the database tells it from an old message with the same number by this time
		from.Mark = strconv.FormatInt(at.UnixMilli(), 10)
		from.MayRepeatReleased = a.Carry.Stalls+a.Carry.Interruptions > 0
	}
	switch {
	case a.Batch != "":
		from.Key += a.Batch
		from.Failed = true // it may still fail
		from.MayRepeatReleased = false
	case a.Result.KeepSends && !stage.Succeeded(a.Result.End):
		from.Key += followup.Infix(a)
		from.Failed = true
	}
	return from
}
