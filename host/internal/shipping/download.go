package shipping

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/shipping/pieces"
	"github.com/guesthand/guesthand/host/internal/shipping/record"
)

// Module returns the module of a kept version. version is a number, or else a label or the beginning of a digest.
func (s *Shipper) Module(ctx context.Context, job, version string) ([]byte, error) {
	v, err := s.findVersion(ctx, job, version)
	if err != nil {
		return nil, err
	}
	return s.download(ctx, v, v.Module)
}

// Sidecar is Module for the version's sidecar, and is empty if it has none. It refuses a sidecar that grants access, because only
// such a sidecar can have secrets.
func (s *Shipper) Sidecar(ctx context.Context, job, version string) ([]byte, error) {
	v, err := s.findVersion(ctx, job, version)
	if err != nil {
		return nil, err
	}
	sidecar, err := s.download(ctx, v, v.Sidecar)
	if err == nil && v.Owner == "" && checkHarmless(job, sidecar) != nil { // the error could quote a secret
		return nil, fail(ErrRefused, "the sidecar of version %d grants access, and may have secrets, so it stays on the host", v.Number)
	}
	return sidecar, err
}

func (s *Shipper) findVersion(ctx context.Context, job, version string) (record.Version, error) {
	if err := checkJob(job); err != nil {
		return record.Version{}, err
	}
	if s.store != nil {
		reading, cancel := context.WithTimeout(ctx, viewBudget)
		defer cancel()
		_ = s.store.catalog.Read(reading, job) // this host's own copy helps most while the store is away
	}
	s.Plugins.AwaitReports() // a file serves before the history has it
	r, _ := s.records.of(job)
	if err := scopeIn(ctx).admit(r); err != nil {
		return record.Version{}, err
	}
	number, _ := strconv.Atoi(version) // 0 if it is not a number; versions are numbered from 1
	if v, ok := r.Version(number); ok {
		return v, nil
	}
	return find(r, Name{Any: version})
}

func (s *Shipper) download(ctx context.Context, v record.Version, id string) ([]byte, error) {
	content, err := s.contents.get(ctx, id)
	if errors.Is(err, pieces.ErrMissing) {
		return nil, fail(drivers.ErrNotFound, "version %d cannot be read: %v; another host may still have it", v.Number, err)
	}
	if err != nil {
		return nil, fmt.Errorf("read version %d: %w", v.Number, err)
	}
	return content, nil
}
