package whose

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
)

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
	// Secrets has encrypted values by name. Copies of a record share the map, so replace it instead of changing it.
	Secrets map[string][]byte `json:"secrets,omitempty"`
}

// Exists reports whether the job belongs to a plan, or did so until its removal.
func (o Owner) Exists() bool { return o.ID != "" }

// CameAfter reports whether the job's name has belonged to another customer at a time, which is zero if it is not known.
func (o Owner) CameAfter(t time.Time) bool { return !t.IsZero() && t.Before(o.Since) }

// Bucket returns the name of the bucket with the handler's stored values.
func (o Owner) Bucket() string { return "plan-" + o.ID }

// Equal reports whether two owners are the same. Since follows from ID.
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
