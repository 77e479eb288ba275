// Package ownership says which customer a message belongs to: the owner of its job's handler, or else the customer that the message
// names. If the handler serves only its owner, a message that names another customer stays that customer's. The meter, the ledger, the
// dead letters and the lists of messages all ask a Finder. The package also says which customers a token reaches.
package ownership

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

// Owners returns the owner of a job's handler, which is zero if the job belongs to no plan. If it is nil, no job has an owner.
type Owners func(job string) Owner

// At calls owners, unless that is nil.
func (owners Owners) At(job string) Owner {
	if owners == nil {
		return Owner{}
	}
	return owners(job)
}

// Of returns the customer that a job's handler belongs to, or "". A message that was sent before that customer took the job's
// name is not that customer's. sent may be zero.
func (owners Owners) Of(job string, sent time.Time) string {
	if owner := owners.At(job); !owner.CameAfter(sent) {
		return owner.Customer
	}
	return ""
}

// Owner is what a job of a plan has beside its versions. So no rollback changes any of it.
type Owner struct {
	// ID is random, and lasts from the job's first deploy until its removal. It ties the versions, the secrets and the stored values
	// to this owner, so that a later handler of the same name gets none of them.
	ID       string `json:"id"`
	Plan     string `json:"plan"`
	Customer string `json:"customer"`
	// Naming says how the handler has got its customer. It is "" in the record of an older host.
	Naming Naming `json:"naming,omitempty"`
	Life   Life   `json:"life,omitzero"`
	// Began is the time of the customer's first deploy of the job, and Removed that of the removal. Older hosts note neither.
	Began   time.Time `json:"began,omitzero"`
	Removed time.Time `json:"removed,omitzero"`
	// Since is when the customer has taken the job's name after another customer, or has begun its life, or zero.
	Since time.Time `json:"since,omitzero"`
	// Earlier is that other customer.
	Earlier string `json:"earlier,omitempty"`
	// Moved.At is zero while the handler has its first plan.
	Moved Move `json:"moved,omitzero"`
	// OwnRemoval is true if the customer's own token has removed this handler, or the one before it. That ends no pause of the operator.
	OwnRemoval bool `json:"own_removal,omitempty"`
	// Secrets has encrypted values by name. Copies of a record share the map, so replace it instead of changing it.
	Secrets map[string][]byte `json:"secrets,omitempty"`

	learnt time.Time // see Learn
}

// Learn notes when this process has first read the times of an owner. If they are from a fast clock, the messages from then on are the
// owner's all the same. before and life are what the process has known of the job and of the customer.
func Learn(o, before Owner, life Life) Owner {
	o.learnt, o.Life.learnt = time.Now(), time.Now()
	if o.Since.Equal(before.Since) {
		o.learnt = before.learnt
	}
	if o.Life.After.Equal(life.After) {
		o.Life.learnt = life.learnt
	}
	return o
}

// Move is the last change of a handler's plan.
type Move struct {
	At time.Time `json:"at"`
	// Schedules is how many the new plan allowed then. If that number is lowered later, no further schedule is held.
	Schedules int `json:"schedules"`
	// Whole is the last move of the whole customer that the handler knows of. It may have come before the handler.
	Whole WholeMove `json:"whole,omitzero"`
}

// WholeMove gives a customer one plan for all its handlers.
type WholeMove struct {
	Plan string    `json:"plan"`
	At   time.Time `json:"at"`
}

// Naming says whether a deploy has named the customer of a handler.
type Naming string

const (
	Given     Naming = "given"   // by the deploy, or by its token's key customer
	ByDefault Naming = "default" // the customer has the name of the job or the token, and the handler may serve many tenants
)

// Exclusive reports whether the handler refuses the messages that name another customer.
func (o Owner) Exclusive(c *config.Config) bool {
	return o.Naming == Given && !c.Plans[o.Plan].OtherCustomers
}

// Is reports whether a name from a message, which may be abridged, is that of the owner.
func (o Owner) Is(named string) bool {
	return named == o.Customer || named == drivers.Abridge(o.Customer, causes.MaxCustomer)
}

// Exists reports whether the job belongs to a plan, or did so until its removal.
func (o Owner) Exists() bool { return o.ID != "" }

// CameAfter reports whether the job's name has belonged to another customer at a time, which is zero if it is not known.
func (o Owner) CameAfter(t time.Time) bool {
	return !t.IsZero() && clock.Precedes(t, o.Since, o.learnt)
}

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
