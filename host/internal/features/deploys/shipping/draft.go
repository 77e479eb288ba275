package shipping

import (
	"context"
	"slices"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// Draft returns the settings that an upload would have after its deploy. It reads no module, and changes nothing.
func (s *Shipper) Draft(ctx context.Context, u Upload) (config.Handler, engine.Config, error) {
	resolved, err := s.resolveDraft(ctx, u)
	if err != nil {
		return config.Handler{}, engine.Config{}, err
	}
	c := plugindir.EngineConfig(resolved.Handler)
	if resolved.AutoInstances {
		c.Instances = ""
	}
	return resolved.Handler, c, nil
}

func (s *Shipper) resolveDraft(ctx context.Context, u Upload) (none config.Resolved, err error) {
	if err := u.Validate(); err != nil {
		return none, err
	}
	r, err := s.latestRecord(ctx, u.Job, s.records.admitNew)
	if err != nil {
		return none, err
	}
	asked := u
	if u.Plan == "" && !r.Owner.Exists() { // the advice for a deploy with these would not help
		asked.Customer, asked.Secrets = "", nil
	}
	owner, err := s.planKeeper.ownerAfter(ctx, asked, r, scopeIn(ctx))
	if err != nil {
		return none, err
	}
	if !owner.Exists() {
		return none, fail(ErrRefused, "%s is not a handler of a plan, and the grants of other handlers write at once; "+
			"name a plan for a new job, or use guesthand invoke", u.Job)
	}
	sidecar, err := s.planKeeper.sidecarInPlan(ctx, u, r, owner)
	if err != nil {
		return none, err
	}
	if owner, err = s.planKeeper.withSecrets(u.Job, owner, SecretChange{Set: u.Secrets}); err != nil {
		return none, err
	}
	resolved, err := resolverOf(u.Job, owner)(s.config(), sidecar)
	if r.Serving == 0 { // the name is not the customer's yet, so it must neither have limits of its own, nor spend those of its next owner
		limits, shared := slices.Clone(resolved.Handler.Limits), len(s.config().Plans[owner.Plan].Customer.Limits)
		for i := range len(limits) - shared {
			limits[i].Pool = "drafts:" + owner.Plan + "/" + owner.Pool()
		}
		resolved.Handler.Limits = limits
	}
	return resolved, err
}
