// Package whose says which customer a message belongs to: the owner of its job's handler, or else the customer that the message
// names. The meter, the ledger, the dead letters and the lists of messages all ask here.
package whose

import (
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/causes"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/tree"
	"github.com/guesthand/guesthand/host/limit"
)

// Owners returns the owner of a job's handler, which is zero if the job belongs to no plan. If it is nil, no job has an owner.
type Owners func(job string) Owner

// Of returns the customer that a job's handler belongs to, or "". A message that was sent before that customer took the job's
// name is not that customer's. sent may be zero.
func (owners Owners) Of(job string, sent time.Time) string {
	if owners == nil {
		return ""
	}
	owner := owners(job)
	if !sent.IsZero() && sent.Before(owner.Since) {
		return ""
	}
	return owner.Customer
}

// Message returns the customer of a message in a queue, or "".
func (owners Owners) Message(c *config.Config, q *config.Queue, d *drivers.Delivery) string {
	job := q.Route(d.Job)
	if owner := owners.Of(job, tree.FirstSent(d)); owner != "" {
		return owner
	}
	named := Named(c, q, d)
	if named == "" && owners != nil { // the message may be one of the job's earlier owner
		return owners(job).Earlier
	}
	return named
}

// Letter is Message for a dead letter.
func (owners Owners) Letter(c *config.Config, q *config.Queue, l drivers.DeadLetter) string {
	return owners.Message(c, q, &drivers.Delivery{Job: l.Job, Headers: l.Headers, Payload: l.Payload, EnqueuedAt: l.Enqueued})
}

// Named returns the customer that a message names at the setting customer, or else at its queue's setting fair, or "". The key of
// a limit does not name a customer, because its value may be a secret.
func Named(c *config.Config, q *config.Queue, d *drivers.Delivery) string {
	customer := at(c.Customer, d)
	if customer == "" && q.Fair != c.Customer {
		return at(q.Fair, d)
	}
	return customer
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
