package ownership

import (
	"strings"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/causes"
	"github.com/guesthand/guesthand/host/internal/store/limit"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// Finder finds the customers of messages. Both fields may be nil.
type Finder struct {
	Owners Owners
	Lives  Lives
}

// Message returns the customer of a message in a queue for erasures and lists, or "".
func (f Finder) Message(c *config.Config, q *config.Queue, d *drivers.Delivery) string {
	return f.find(c, q, d, true)
}

// Served returns the customer for whom a message runs, or "". Unlike Message, it counts an inherited customer only against an
// owner that came after the message.
func (f Finder) Served(c *config.Config, q *config.Queue, d *drivers.Delivery) string {
	return f.find(c, q, d, false)
}

// Letter is Message for a dead letter.
func (f Finder) Letter(c *config.Config, q *config.Queue, l drivers.DeadLetter) string {
	return f.Message(c, q, &drivers.Delivery{Job: l.Job, Headers: l.Headers, Payload: l.Payload, EnqueuedAt: l.Enqueued})
}

func (f Finder) find(c *config.Config, q *config.Queue, d *drivers.Delivery, inherits bool) string {
	owner, sent := f.Owners.At(q.Route(d.Job)), tree.FirstSent(d)
	owns := owner.Customer != "" && !owner.CameAfter(sent)
	if owns && !owner.Exclusive(c) {
		return owner.Customer
	}
	customer, inherited := Named(c, q, d), Inherited(d.Headers)
	overtaken := owns && !sent.IsZero() && sent.Before(owner.Began) // anybody may have taken the name while the message waited
	if customer == "" && (overtaken || (inherits && !owns)) {
		customer = inherited
	}
	switch {
	case owns && (customer == "" || owner.Is(customer)):
		customer = owner.Customer
	case customer == "": // the message may be one of the job's earlier owner
		customer = owner.Earlier
	}
	if customer != "" && (f.Lives.Of(customer).CameAfter(sent) || (inherited != "" && inherited == Former(customer))) {
		return Former(customer)
	}
	return customer
}

// Unsure reports whether the part of a payload that a broker has left out of a list can change the message's customer.
func (f Finder) Unsure(c *config.Config, q *config.Queue, m *drivers.Listed) bool {
	if m.Size <= len(m.Payload) || !InPayload(c, q) {
		return false
	}
	owner := f.Owners.At(q.Route(m.Job))
	takesAll := owner.Customer != "" && !owner.CameAfter(tree.FirstSent(&m.Delivery)) && !owner.Exclusive(c)
	return !takesAll && Named(c, q, &m.Delivery) == ""
}

// Named returns the customer that a message names at the setting customer or at its queue's setting fair, or "". The key of
// a limit does not name a customer, because its value may be a secret.
func Named(c *config.Config, q *config.Queue, d *drivers.Delivery) string {
	first, second := config.CustomerIn(c, q)
	if customer := at(first, d); customer != "" {
		return customer
	}
	return at(second, d)
}

func at(where limit.Key, d *drivers.Delivery) string {
	if where == "" {
		return ""
	}
	return causes.CustomerAt(where)(drivers.DeadLetter{Headers: d.Headers, Payload: d.Payload})
}

// InPayload reports whether the messages of a queue may name their customer in their payload.
func InPayload(c *config.Config, q *config.Queue) bool {
	isJSON := func(k limit.Key) bool { return strings.HasPrefix(string(k), "json:") }
	return isJSON(c.Customer) || isJSON(q.Fair)
}

// InheritedHeader has the customer of a follow-up message's parent. It is missing if the message names a customer itself, unless
// the parent's customer is a Former one.
const InheritedHeader = "Guesthand-Parent-Customer"

// Inherited reads InheritedHeader. Producers may use its name, so it counts only beside a header that only hosts set.
func Inherited(h drivers.Header) string {
	if len(h[abi.HeaderParent]) == 0 {
		return ""
	}
	customer, _ := h.Get(InheritedHeader)
	return customer
}
