package worker

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/cohort"
	"github.com/guesthand/guesthand/host/internal/onetask"
	"github.com/guesthand/guesthand/host/limit"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/policy"
)

// This file keeps messages within the keys serves and send_as_customer.

// unserved reports whether the queue does not serve the message's job, and then settles the message. The message is first
// put back, like one without a handler, because another host may already have a newer configuration.
func (a *attempt) unserved() bool {
	c := a.q.config()
	err := c.CheckJob(a.d.Job)
	if err == nil {
		return false
	}
	decision := policy.Unrouted(a.message, c.UnknownJob.Wait, c.UnknownJob.Tries, a.job, time.Now())
	if decision.Verdict != drivers.Requeue {
		a.deadLetter(err.Error())
		return true
	}
	a.q.worker.once.warn(a.q.log, "unserved "+a.q.name, "the queue does not serve a job; its message is put back",
		logkey.Job, a.job, logkey.Delay, decision.Delay)
	carry := a.d.Carry
	carry.Tally = decision.Tally
	a.q.room.Absent(&a.d.Message, carry, decision.Delay)
	return true
}

// runOutbox is the worker's outbox as the run of one attempt may use it.
type runOutbox struct{ *attempt }

// Cohorts returns the store that has the cohorts of a queue, or nil.
func (o runOutbox) Cohorts(queue string) *cohort.Store { return o.q.worker.outbox.Cohorts(queue) }

// Check implements engine.Outbox.
func (o runOutbox) Check(queue string, m *drivers.Message) error {
	if err := o.q.worker.outbox.Check(queue, m); err != nil {
		return err
	}
	return o.allowSend(queue, m)
}

// allowSend refuses a follow-up message for a job that its queue does not serve, for another Celery task, or for another
// customer.
func (a *attempt) allowSend(queue string, m *drivers.Message) error {
	to := a.q.worker.Config().Queues[queue]
	if err := to.CheckJob(m.Job); err != nil {
		return errors.New(err.Error()) // as drivers.ErrInvalid, the handler would hear of a malformed call
	}
	if err := onetask.Check(&to, m, a.plugin.Handler()); err != nil {
		return err
	}
	for _, b := range a.customerBonds(queue) {
		if err := b.check(m); err != nil {
			return err
		}
	}
	return nil
}

// withinGrants fails a durable run if allowSend refuses one of its follow-up messages. The outbox does not check the sends
// that a run repeats from its journal, but the module or the configuration may have changed since they were made.
func (a *attempt) withinGrants(end abi.End) abi.End {
	if a.journal == nil || (!succeeded(end) && !a.result.KeepSends) {
		return end
	}
	for i := range a.result.Sends {
		s := &a.result.Sends[i]
		if err := a.allowSend(s.Queue, &s.Message); err != nil {
			return abi.End{Cause: abi.Limit, Text: sendFailed + err.Error()}
		}
	}
	return end
}

// customerBond is the value that a follow-up message must have at a key that tells customers apart.
type customerBond struct {
	key      limit.Key
	customer string
	// needed is true if the parent's queue, the target queue or the top-level customer uses the key. Otherwise the message
	// may lack the value, but must not have another one, because a later follow-up message may go to a queue with that key.
	needed bool
}

// customerBonds returns what binds a follow-up message for a queue to the customer of this message. It returns nothing
// without send_as_customer.
func (a *attempt) customerBonds(to string) (bonds []customerBond) {
	if !a.plugin.Handler().SendAsCustomer {
		return nil
	}
	c := a.q.worker.Config()
	own := slices.DeleteFunc([]limit.Key{c.Queues[a.q.name].Fair, c.Customer}, func(k limit.Key) bool { return k == "" })
	keys := map[limit.Key]bool{c.Customer: true}
	for _, q := range c.Queues {
		keys[q.Fair] = true
	}
	delete(keys, "")
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		isOwn, from := slices.Contains(own, key), key
		if !isOwn && len(own) > 0 { // the other queue names the same customer in another place
			from = own[0]
		}
		bonds = append(bonds, customerBond{key, from.Of(a.d.Headers, a.d.Payload), isOwn || key == c.Queues[to].Fair})
	}
	return bonds
}

func (b customerBond) header() (name string, ok bool) {
	return strings.CutPrefix(string(b.key), "header:")
}

// check refuses a message that names another customer. A header may be missing, because the host adds it.
func (b customerBond) check(m *drivers.Message) error {
	named := b.key.Of(m.Headers, m.Payload)
	_, isHeader := b.header()
	if named == b.customer || (named == "" && (isHeader || !b.needed)) {
		return nil
	}
	return fmt.Errorf("with send_as_customer, a follow-up message needs the customer %.100q at %s, but it has %.100q",
		b.customer, b.key, named)
}

// inheritCustomer gives the headers of a follow-up message for a queue the customer of this message.
func (a *attempt) inheritCustomer(to string, h drivers.Header) {
	for _, b := range a.customerBonds(to) {
		name, ok := b.header()
		if !ok {
			continue
		}
		h.Del(name) // also a second value, which check has not seen
		if b.customer != "" {
			h.Set(name, printable(b.customer))
		}
	}
}
