package cli

import (
	"context"
	"log/slog"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// TrialHome returns what the worker instances of a command use without a message. Their stored values begin empty.
func TrialHome(ctx context.Context, r host.Resources, h config.Handler, commit bool, log *slog.Logger) (engine.Home, error) {
	home, err := r.TrialHome(h, commit, log)
	if err == nil {
		home.Bucket, err = MemoryBucket(ctx, h)
	}
	return home, err
}

// MemoryBucket returns an empty bucket for one run, or nil if the handler may not store values.
func MemoryBucket(ctx context.Context, h config.Handler) (drivers.Bucket, error) {
	if h.KV == nil {
		return nil, nil
	}
	d, err := memdriver.Open(ctx, memdriver.Options{})
	if err != nil {
		return nil, err
	}
	return d.OpenBucket(ctx, drivers.BucketOptions{Name: h.KV.BucketName(h.Job), MaxKeys: h.KV.MaxKeys, MaxBytes: h.KV.MaxBytes})
}
