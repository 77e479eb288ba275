package host

import (
	"context"
	"fmt"
	"io"

	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
)

// programToken stands for the token of a deploy that comes from the program which embeds the host.
const programToken = "[program]"

// DeployFrom is Deploy for a module that is still arriving.
func (h *Host) DeployFrom(job string, module io.Reader) error {
	return h.shipping.DeployLater(shipping.Upload{Job: job, Module: module, Token: programToken}, ownership.Scope{})
}

// Shipping returns the host's versions of handlers, for the API. Its type is internal, and may change.
func (h *Host) Shipping() *shipping.Shipper { return h.shipping }

// openStore opens the broker of [store], and reads the deployed handlers. A host that has such handlers from an earlier run also
// starts without the store, if its queues do not need it.
func (h *Host) openStore(ctx context.Context, c *config.Config) error {
	if c.Store.Broker == "" {
		return nil
	}
	_, err := h.ops.Brokers.KeyValue(ctx, c.Store.Broker)
	if err == nil {
		err = h.shipping.Sync(ctx)
	}
	switch {
	case err == nil:
		return nil
	case h.shipping.HasDeployed() && ctx.Err() == nil:
		h.log.Warn("cannot read the deployed handlers yet, so the host serves what it has", logkey.Error, err)
		return nil
	}
	return fmt.Errorf("[store]: %w", err)
}
