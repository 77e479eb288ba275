package api

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

// This file decides which messages a caller may send, and gives the messages for the handlers of plans their customer.

// AllowSends refuses all messages if one of them is outside the caller's limit.
func (c Caller) AllowSends(queue string, ms []drivers.Message) error {
	if c.Covers(queue, "") {
		return nil
	}
	for _, m := range ms {
		if err := c.Allow(queue, m.Job); err != nil {
			return err
		}
		if job, _ := m.Headers.Get(abi.HeaderJob); job != "" && !c.Covers(queue, job) {
			return c.Allow(queue, job)
		}
	}
	return nil
}

// ErrOtherCustomer is the drivers.ErrInvalid of a message that names another customer than the owner of its handler.
var ErrOtherCustomer = fmt.Errorf("%w", drivers.ErrInvalid)

// BindCustomers gives each message for a handler of a plan the customer of that handler, unless it names another.
func (c Caller) BindCustomers(settings *config.Config, owners ownership.Owners, queue string, ms []drivers.Message) error {
	q := settings.Queues[queue]
	for i := range ms {
		m := &ms[i]
		handler := q.Route(m.Job)
		if !c.Owns(handler) { // the queue gives the message to another handler than it names
			return c.Outside(fmt.Sprintf("job %.100q of queue %.100q", m.Job, queue))
		}
		owner := owners(handler)
		if owner.Customer == "" {
			continue
		}
		if err := c.allowSteering(*m); err != nil {
			return err
		}
		named, where := otherCustomer(settings, &q, m, owner.Customer)
		switch {
		case named != "" && owner.Exclusive(settings):
			return fmt.Errorf("the job %s belongs to the customer %s, but the message names %.100q at %s; correct that, or set other_customers = true "+
				"in plan %s: %w", m.Job, owner.Customer, named, where, owner.Plan, ErrOtherCustomer)
		case named != "" && (!c.Limited() || c.Scope.Customer == config.AnyCustomer):
			continue // the handler serves many tenants. Other tokens must not take the turns of one in a fair queue.
		}
		if err := errors.Join(BindCustomer(m, settings.Customer, owner.Customer), BindCustomer(m, q.Fair, owner.Customer)); err != nil {
			return err
		}
	}
	return nil
}

// otherCustomer returns a name that a message gives at the place where ownership.Named finds its customer, unless it is this one.
func otherCustomer(c *config.Config, q *config.Queue, m *drivers.Message, customer string) (named string, where limit.Key) {
	where, second := config.CustomerIn(c, q)
	if where.Of(m.Headers, m.Payload) == "" {
		where = second
	}
	names := []string{where.Of(m.Headers, m.Payload)}
	for name, values := range m.Headers { // a header can be repeated
		if strings.EqualFold("header:"+name, string(where)) {
			names = append(names, values...)
		}
	}
	return cmp.Or(slices.DeleteFunc(names, func(name string) bool { return name == customer })...), where
}

// allowSteering refuses a message by which a token with plans would reach or overtake others. A reply has a body that the token's
// handler chooses, and goes to an address at the broker.
func (c Caller) allowSteering(m drivers.Message) error {
	if len(c.Scope.Plans) == 0 {
		return nil
	}
	if _, replies := m.Headers.Get(abi.HeaderReplyTo); replies {
		return fmt.Errorf("%w: token %s is limited to plans, so it cannot set %s; ask for the result with GET /v1/messages/ID",
			ErrForbidden, c.Name, abi.HeaderReplyTo)
	}
	out, err := m.Outgoing("any") // the queue refuses an invalid message with this same error
	if err == nil && out.Headers.Level() == drivers.High && c.Scope.OnlyCustomer() != "" {
		return fmt.Errorf("%w: token %s is limited to one customer, so it cannot send with high priority", ErrForbidden, c.Name)
	}
	return nil
}

// BindCustomer writes a customer into the header that a key names. It does not change a payload, so it only checks that.
func BindCustomer(m *drivers.Message, key limit.Key, customer string) error {
	if name, ok := strings.CutPrefix(string(key), "header:"); ok {
		m.Headers = m.Headers.Clone()
		m.Headers.Del(name)
		m.Headers.Set(name, customer)
		return nil
	}
	if named := key.Of(m.Headers, m.Payload); named != "" && named != customer {
		return fmt.Errorf("the job %s belongs to the customer %s, but the message names %.100q at %s: %w",
			m.Job, customer, named, key, drivers.ErrInvalid)
	}
	return nil
}
