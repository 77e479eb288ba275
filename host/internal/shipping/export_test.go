package shipping

import (
	"cmp"
	"context"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/shipping/record"
)

// CanarySettings returns the settings with which a job's canary is loaded.
func (s *Shipper) CanarySettings(job string) config.Handler { return s.canaries.Handlers()[job] }

// CanarySecrets returns the secrets with which this host has loaded the canary of a job.
func (s *Shipper) CanarySecrets(job string) map[string]string {
	return s.canaries.Handlers()[job].Secrets
}

// JudgeWith gives the running canary of a job these counts, and judges it once.
func (s *Shipper) JudgeWith(ctx context.Context, name string, c record.Counts) error {
	s.jobs.follow()
	j, _ := s.jobs.look(name)
	_, err := s.counts.counter(j.deployed).change(ctx, name, func(all *counts) bool {
		all.Canary, all.Revision, all.Messages = j.canary.id, j.record.Revision, c
		return true
	})
	return cmp.Or(err, s.judge.review(ctx, j))
}

// CheckVersions is checkVersions.
func (s *Shipper) CheckVersions(ctx context.Context, r record.Record, v record.Version) error {
	return s.counts.checkVersions(ctx, r, v)
}

// TrimAfterDeploy is trimAfterDeploy.
func (s *Shipper) TrimAfterDeploy(ctx context.Context, r *record.Record, keep int) {
	s.counts.trimAfterDeploy(ctx, r, keep)
}
