package shipping

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/saved"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
)

// Settings is what a job's handler gets on this host, without secrets.
type Settings struct {
	Job     string `json:"job"`
	Plan    string `json:"plan,omitempty"`
	Version int    `json:"version"` // the one that serves, or 0
	// Sidecar is that version's, unless it grants access. Such a sidecar is a part of Exported.
	Sidecar string `json:"sidecar"`
	config.Exported
}

// Settings returns the settings that a deploy of a job would get. plan is "" unless that deploy names one.
func (s *Shipper) Settings(ctx context.Context, job, plan string) (all Settings, err error) {
	r, err := s.latestRecord(ctx, job, s.records.admitNew)
	if err != nil {
		return all, err
	}
	all = Settings{Job: job, Plan: plan, Version: r.Serving}
	var sidecar []byte
	var secrets []string
	if v, serves := r.Version(r.Serving); serves {
		all.Plan, secrets = cmp.Or(plan, r.Owner.Plan), slices.Collect(maps.Keys(r.Owner.Secrets))
		if sidecar, err = s.download(ctx, v, v.Sidecar); err == nil {
			sidecar, err = saved.Text(sidecar)
		}
		if err != nil {
			return all, err
		}
	}
	scope := scopeIn(ctx)
	if all.Plan == "" && len(scope.Plans) == 1 {
		all.Plan = scope.Plans[0]
	}
	var trusted []byte
	if !r.Owner.Exists() && checkHarmless(job, sidecar) != nil {
		sidecar, trusted = nil, sidecar
	}
	all.Sidecar = string(sidecar)
	switch {
	case all.Plan == "" && len(scope.Plans) > 0:
		err = fail(drivers.ErrInvalid, "%s is new, so name its plan; token %s has %s", job, scope.Token, planNames(scope))
	case all.Plan == "":
		all.Exported, err = config.Export(s.config(), job, trusted)
	case len(scope.Plans) > 0 && !slices.Contains(scope.Plans, all.Plan):
		err = fail(ownership.ErrForbidden, "token %s is limited to %s, so it cannot use plan %.100q", scope.Token, planNames(scope), all.Plan)
	default:
		all.Exported, err = config.ExportInPlan(s.config(), all.Plan, job, secrets, scope.Limited())
	}
	return all, err
}
