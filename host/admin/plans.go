package admin

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/api"
	"github.com/guesthand/guesthand/host/internal/shipping/deploys"
	"github.com/guesthand/guesthand/host/internal/shipping/record"
	"github.com/guesthand/guesthand/host/limit"
)

// This file gives the messages for the handlers of plans their customer.

// configuredHost is a Host that shows its configuration.
type configuredHost interface{ Config() *config.Config }

// ownerOf returns the owner of a job, which is zero if the job belongs to no plan.
func (s *Server) ownerOf(job string) record.Owner {
	if h, ok := s.host.(deploys.Host); ok {
		return h.Shipping().Owners.Of(job)
	}
	return record.Owner{}
}

// bindCustomers gives each message for a handler of a plan the customer of that handler. So a sender cannot take the turns of
// another customer in a fair queue, or have its dead letters counted there.
func (s *Server) bindCustomers(ctx context.Context, queue string, ms []drivers.Message) error {
	h, ok := s.host.(configuredHost)
	if !ok {
		return nil
	}
	c := h.Config()
	q := c.Queues[queue]
	from := callerIn(ctx)
	for i := range ms {
		m := &ms[i]
		handler := q.Route(m.Job)
		if !from.Owns(handler) { // the queue gives the message to another handler than it names
			return from.Outside(fmt.Sprintf("job %.100q of queue %.100q", m.Job, queue))
		}
		customer := s.ownerOf(handler).Customer
		if customer == "" {
			continue
		}
		if err := from.allowSteering(*m); err != nil {
			return err
		}
		if err := errors.Join(bindCustomer(m, c.Customer, customer), bindCustomer(m, q.Fair, customer)); err != nil {
			return err
		}
	}
	return nil
}

// allowSteering refuses a message by which a token with plans would reach or overtake others. A reply has a body that the token's
// handler chooses, and goes to an address at the broker.
func (c caller) allowSteering(m drivers.Message) error {
	if len(c.Scope.Plans) == 0 {
		return nil
	}
	if _, replies := m.Headers.Get(abi.HeaderReplyTo); replies {
		return fmt.Errorf("%w: token %s is limited to plans, so it cannot set %s; ask for the result with GET /v1/messages/ID",
			api.ErrForbidden, c.Name, abi.HeaderReplyTo)
	}
	out, err := m.Outgoing("any") // the queue refuses an invalid message with this same error
	if err == nil && out.Headers.Level() == drivers.High && c.Scope.OnlyCustomer() != "" {
		return fmt.Errorf("%w: token %s is limited to one customer, so it cannot send with high priority", api.ErrForbidden, c.Name)
	}
	return nil
}

// bindCustomer writes a customer into the header that a key names. It does not change a payload, so it only checks that.
func bindCustomer(m *drivers.Message, key limit.Key, customer string) error {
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

var _ deploys.Host = (*host.Host)(nil)
