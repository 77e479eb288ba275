// Package ownership says which customer a message belongs to: the owner of its job's handler, or else the customer that the message
// names. The meter, the ledger, the dead letters and the lists of messages all ask here. It also says which customers a token reaches.
package ownership

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/causes"
	"github.com/guesthand/guesthand/host/internal/store/limit"
	"github.com/guesthand/guesthand/host/internal/store/tree"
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

// Owner is what a job of a plan has beside its versions. So no rollback changes any of it.
type Owner struct {
	// ID is random, and lasts from the job's first deploy until its removal. It ties the versions, the secrets and the stored values
	// to this owner, so that a later handler of the same name gets none of them.
	ID       string `json:"id"`
	Plan     string `json:"plan"`
	Customer string `json:"customer"`
	// Since is when the customer has taken the job's name after another customer, or zero.
	Since time.Time `json:"since,omitzero"`
	// Earlier is that other customer.
	Earlier string `json:"earlier,omitempty"`
	// Moved is zero while the handler has its first plan.
	Moved Move `json:"moved,omitzero"`
	// OwnRemoval is true if the customer's own token has removed this handler, or the one before it. That ends no pause of the operator.
	OwnRemoval bool `json:"own_removal,omitempty"`
	// Secrets has encrypted values by name. Copies of a record share the map, so replace it instead of changing it.
	Secrets map[string][]byte `json:"secrets,omitempty"`
}

// Move is the last change of a handler's plan.
type Move struct {
	At time.Time `json:"at"`
	// Schedules is how many the new plan allowed then. If that number is lowered later, no further schedule is held.
	Schedules int `json:"schedules"`
}

// Exists reports whether the job belongs to a plan, or did so until its removal.
func (o Owner) Exists() bool { return o.ID != "" }

// CameAfter reports whether the job's name has belonged to another customer at a time, which is zero if it is not known.
func (o Owner) CameAfter(t time.Time) bool { return !t.IsZero() && t.Before(o.Since) }

// Bucket returns the name of the bucket with the handler's stored values.
func (o Owner) Bucket() string { return "plan-" + o.ID }

// Equal reports whether two owners are the same. The other fields change only together with ID or Plan, or at the removal.
func (o Owner) Equal(other Owner) bool {
	return o.ID == other.ID && o.Plan == other.Plan && o.Customer == other.Customer && maps.EqualFunc(o.Secrets, other.Secrets, bytes.Equal)
}

// ErrForbidden means that a change or a job is outside the caller's Scope.
var ErrForbidden = errors.New("not allowed")

// Scope is what a limited token may do with the handlers of plans. The zero value has no limit. The Shipper checks it against the
// record that a command changes, so a job cannot get another owner between the check and the change.
type Scope struct {
	Token string // the token's name
	// Plans and Customer are the token's keys of those names.
	Plans    []string
	Customer string
}

// Limited reports whether the scope is that of a limited token.
func (s Scope) Limited() bool { return s.Token != "" }

// OnlyCustomer returns the customer to whose handlers the scope is limited, or "".
func (s Scope) OnlyCustomer() string {
	if s.Customer == config.AnyCustomer {
		return ""
	}
	return s.Customer
}

// Covers reports whether the scope includes a job with this owner, which is zero for a job without a plan.
func (s Scope) Covers(o Owner) bool {
	only := s.OnlyCustomer()
	return len(s.Plans) == 0 || (slices.Contains(s.Plans, o.Plan) && (only == "" || only == o.Customer))
}
