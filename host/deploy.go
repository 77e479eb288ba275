package host

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/cas"
	"github.com/guesthand/guesthand/host/internal/shipping"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/plugindir"
)

// programToken stands for the token of a deploy that comes from the program which embeds the host.
const programToken = "[program]"

// DeployFrom is Deploy for a module that is still arriving.
func (h *Host) DeployFrom(job string, module io.Reader) error {
	return h.shipping.DeployLater(shipping.Upload{Job: job, Module: module, Token: programToken}, shipping.Scope{})
}

// Shipping returns the host's versions of handlers, for the API. Its type is internal, and may change.
func (h *Host) Shipping() *shipping.Shipper { return h.shipping }

// openShipping opens the plug-in directory, and the versions of handlers that the data directory has.
func (h *Host) openShipping(ctx context.Context, c *config.Config) (err error) {
	plugins := plugindir.Options{Dir: c.Plugins, Engine: h.engine, Config: h.Config, Logger: h.log, OnChange: h.pluginChanged,
		OnHTTP: h.metrics.HTTPCall, OnCPU: h.meter.Outside, Origin: h.journals.origin, Home: h.home, Kept: filepath.Join(c.Data, "modules"),
		OnDemand: true, Checks: filepath.Join(shipping.Dir(c), "checked.json"), Build: h.version}
	h.shipping, err = shipping.Open(ctx, shipping.Options{Plugins: plugins, ID: h.id, Name: h.name, Peers: h.deployPeers,
		Bucket:      func(o drivers.BucketOptions) cas.ReadBucket { return h.brokers.bucket(c.Store.Broker, o) },
		ClearValues: h.clearValues})
	if err == nil {
		h.plugins = h.shipping.Plugins
	}
	return err
}

// openStore opens the broker of [store], and reads the deployed handlers. A host that has such handlers from an earlier run also
// starts without the store, if its queues do not need it.
func (h *Host) openStore(ctx context.Context, c *config.Config) error {
	if c.Store.Broker == "" {
		return nil
	}
	_, err := h.brokers.keyValue(ctx, c.Store.Broker)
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

// deployPeers implements shipping.Options.Peers.
func (h *Host) deployPeers(ctx context.Context) (all []shipping.Peer, err error) {
	c := h.Config()
	for _, broker := range slices.Sorted(maps.Keys(h.peers.Fleets)) {
		if c.Brokers[broker].NeedsStore() {
			continue
		}
		entries, err := fleetEntries(ctx, h.peers.Fleets[broker])
		if err != nil {
			return nil, fmt.Errorf("list the hosts at broker %s: %w", broker, err)
		}
		for _, e := range entries {
			e.Peer.Name = e.Worker
			if !slices.Contains(all, e.Peer) { // a host can be at several brokers
				all = append(all, e.Peer)
			}
		}
	}
	return all, nil
}

// clearValues implements shipping.Options.ClearValues.
func (h *Host) clearValues(ctx context.Context, job, bucket string) error {
	c := h.Config()
	kv := config.KV{Bucket: bucket} // a sidecar's bucket has the default name
	if own := c.Handlers[job].KV; own != nil && bucket == "" {
		kv = *own
	}
	name := kv.BucketName(job)
	for other, handler := range c.Handlers {
		if other != job && handler.KV != nil && handler.KV.BucketName(other) == name {
			return nil // the job has never had this bucket
		}
	}
	if kv.OfHost(job) {
		return nil
	}
	var errs []error
	for broker := range h.peers.Fleets {
		if !c.Brokers[broker].NeedsStore() {
			errs = append(errs, h.brokers.bucket(broker, drivers.BucketOptions{Name: name, Existing: true}).clear(ctx))
		}
	}
	return errors.Join(errs...)
}

// clear deletes all values of the bucket, which need not exist.
func (k *bucket) clear(ctx context.Context) error {
	b, err := k.get(ctx)
	if clearer, ok := b.(drivers.Clearer); ok {
		err = clearer.Clear(ctx)
	} else if err == nil {
		err = fmt.Errorf("broker %s cannot delete all values of a bucket: %w", k.key.broker, drivers.ErrUnsupported)
	}
	if errors.Is(err, drivers.ErrNotFound) {
		return nil
	}
	return err
}
