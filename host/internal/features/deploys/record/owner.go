package record

import (
	"bytes"
	"maps"
	"slices"
	"time"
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

// CanaryOwner returns the owner with the secrets that the running canary has.
func (r *Record) CanaryOwner() Owner {
	o := r.Owner
	if len(r.CanarySecrets) > 0 {
		o.Secrets = maps.Clone(r.CanarySecrets)
		for name, encrypted := range r.Owner.Secrets {
			if o.Secrets[name] == nil {
				o.Secrets[name] = encrypted
			}
		}
	}
	return o
}

// Own gives the job an owner, which may be zero. It drops the versions that were deployed for another.
func (r *Record) Own(o Owner) {
	r.Owner = o
	r.Versions = slices.DeleteFunc(r.Versions, func(v Version) bool { return v.Owner != o.ID })
}
