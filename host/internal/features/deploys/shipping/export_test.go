package shipping

import (
	"cmp"
	"context"
	"time"

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/features/deploys/record"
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

// ServeUnchecked gives the serving module of a job a sidecar without any check, as a release without today's bounds may have done.
func (s *Shipper) ServeUnchecked(ctx context.Context, job string, module, sidecar []byte) error {
	r, deployed := s.records.of(job)
	serving, _ := r.Version(r.Serving)
	s.contents.inUse.RLock()
	defer s.contents.inUse.RUnlock()
	v, err := s.contents.keep(ctx, serving.Digest, module, sidecar, origin{})
	if err != nil {
		return err
	}
	v.Owner = r.Owner.ID
	_, err = s.publisher.apply(ctx, r, deployed, func(next *record.Record) { next.Serve(next.Add(v), time.Now().UTC()) })
	return err
}
