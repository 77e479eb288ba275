package record

import (
	"maps"
	"slices"

	"github.com/guesthand/guesthand/host/internal/config/whose"
)

// CanaryOwner returns the owner with the secrets that the running canary has.
func (r *Record) CanaryOwner() whose.Owner {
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
func (r *Record) Own(o whose.Owner) {
	r.Owner = o
	r.Versions = slices.DeleteFunc(r.Versions, func(v Version) bool { return v.Owner != o.ID })
}
