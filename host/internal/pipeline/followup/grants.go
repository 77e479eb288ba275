package followup

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/pipeline/followup/onetask"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/limit"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// outbox checks each message when the handler asks to send it, so that the handler can react to a refusal.
type outbox struct {
	attempt    *stage.Attempt
	countersOf func(queue string) *tree.Counters
}

// Checker returns an outbox that checks the messages of an attempt, and sends none. The attempt needs only its queue, handler and
// message.
func Checker(a *stage.Attempt) engine.Outbox { return struct{ engine.Outbox }{outbox{attempt: a}} }

// Check implements engine.Outbox.
func (o outbox) Check(queue string, m *drivers.Message) error {
	to := o.attempt.Queue.Host.Queues[queue]
	switch {
	case to == nil:
		return fmt.Errorf("no queue %q in the configuration", queue)
	case m.Key != "" && !to.Info.Caps.Keys:
		return fmt.Errorf("queue %s: a key is %w", queue, drivers.ErrUnsupported)
	case m.Headers.Level() != drivers.Normal && !to.Info.Caps.Priorities:
		return fmt.Errorf("queue %s: a priority is %w", queue, drivers.ErrUnsupported)
	case to.Info.MaxPayload > 0 && len(m.Payload) > to.Info.MaxPayload:
		return fmt.Errorf("queue %s: %w", queue, drivers.ErrTooLarge)
	}
	if to.Control != nil {
		if err := to.Control.CheckSend(m); err != nil {
			return err
		}
	}
	return checkGrants(o.attempt, queue, m)
}

// checkGrants refuses a follow-up message for a job that its queue does not serve, for another Celery task than the granted
// one, or for another customer than that of its parent.
func checkGrants(a *stage.Attempt, queue string, m *drivers.Message) error {
	to := a.Queue.Host.Config().Queues[queue]
	if err := to.CheckJob(m.Job); err != nil {
		return errors.New(err.Error()) // the error wraps drivers.ErrInvalid, which the handler would see as a malformed call
	}
	if err := cmp.Or(checkPlan(a, &to, m), onetask.Check(&to, m, a.Handler)); err != nil {
		return err
	}
	for _, rule := range customerRules(a, queue) {
		if err := rule.check(m); err != nil {
			return err
		}
	}
	return nil
}

// checkRepeated checks the grants for messages of a durable run. The outbox does not see the sends that a run repeats from
// its journal, and the module or the configuration may have changed since those sends were checked.
func checkRepeated(a *stage.Attempt, sends []engine.Send) error {
	if a.Input.Journal == nil {
		return nil
	}
	for i := range sends {
		s := &sends[i]
		if err := checkGrants(a, s.Queue, &s.Message); err != nil {
			return err
		}
	}
	return nil
}

// customerRule names the customer that a follow-up message must have at one of the keys that identify customers.
type customerRule struct {
	key      limit.Key
	customer string
	// required is true if the parent's queue, the target queue or the top-level setting customer uses the key. Otherwise the
	// message may lack the value. But it must not name another customer there, because a later follow-up message may go to
	// a queue that uses the key.
	required bool
}

// customerRules returns the rules that keep a follow-up message for a queue with the customer of its parent. There are none
// unless the handler has the setting send_as_customer. Each handler of a plan has it, and then its owner is that customer.
func customerRules(a *stage.Attempt, to string) (rules []customerRule) {
	if !a.Handler.SendAsCustomer {
		return nil
	}
	c := a.Queue.Host.Config()
	parentKeys := slices.DeleteFunc([]limit.Key{c.Queues[a.Queue.Name].Fair, c.Customer}, func(k limit.Key) bool { return k == "" })
	byDefault := config.CustomerIsDefault(c)
	if byDefault {
		parentKeys = parentKeys[:1]
	}
	keys := map[limit.Key]bool{c.Customer: true}
	for _, q := range c.Queues {
		keys[q.Fair] = true
	}
	delete(keys, "")
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		parentUses := slices.Contains(parentKeys, key)
		from := key
		if !parentUses && len(parentKeys) > 0 { // another queue reads the same customer from another place
			from = parentKeys[0]
		}
		customer := a.Handler.Customer
		if customer == "" {
			customer = from.Of(a.Headers, a.Payload)
		}
		if customer == "" && byDefault { // the producers need not know the default
			customer = key.Of(a.Headers, a.Payload)
		}
		rules = append(rules, customerRule{key, customer, parentUses || key == c.Queues[to].Fair})
	}
	return rules
}

// header returns the name of the header that has the customer. ok is false if the customer is in the payload.
func (r customerRule) header() (name string, ok bool) {
	return strings.CutPrefix(string(r.key), "header:")
}

// check refuses a message that names another customer. A header may be missing, because the host adds it.
func (r customerRule) check(m *drivers.Message) error {
	named := r.key.Of(m.Headers, m.Payload)
	_, isHeader := r.header()
	if named == r.customer || (named == "" && (isHeader || !r.required)) {
		return nil
	}
	return fmt.Errorf("with send_as_customer, a follow-up message needs the customer %.100q at %s, but it has %.100q",
		r.customer, r.key, named)
}

// inheritCustomer writes the parent's customer into the headers of a follow-up message for a queue.
func inheritCustomer(a *stage.Attempt, to string, h drivers.Header) {
	for _, rule := range customerRules(a, to) {
		name, ok := rule.header()
		if !ok {
			continue
		}
		h.Del(name) // this also removes a second value of the header, which check has not seen
		if rule.customer != "" {
			h.Set(name, printable(rule.customer))
		}
	}
}

// inheritForErasure gives a follow-up message without a customer that of its parent, in the host's own header. What follows from a
// message of an erased customer always has that header, because a new customer may have the name that the message gives.
func inheritForErasure(a *stage.Attempt, to string, m *drivers.Message) {
	customer := a.ListedCustomer()
	if customer == "" {
		return
	}
	c := a.Queue.Host.Config()
	q := c.Queues[to]
	if _, erased := ownership.CutFormer(customer); erased || ownership.Named(c, &q, &drivers.Delivery{Headers: m.Headers, Payload: m.Payload}) == "" {
		m.Headers.Set(ownership.InheritedHeader, printable(customer))
	}
}
