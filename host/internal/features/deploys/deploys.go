// Package deploys is the feature that loads the handlers, and changes them while the host runs. Package shipping does that work.
package deploys

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"sync"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/deploys/canary"
	"github.com/guesthand/guesthand/host/internal/features/deploys/images"
	"github.com/guesthand/guesthand/host/internal/features/deploys/runcounts"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	metered "github.com/guesthand/guesthand/host/internal/features/usage"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/vet"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/cas"
	"github.com/guesthand/guesthand/host/internal/store/limit"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// Feature describes the deploys. Its Part.Value is a *shipping.Shipper.
var Feature = feature.Feature{
	Settings: images.Table,
	Routes:   routes,
	Errors: []api.Error{
		{Err: shipping.ErrConflict, Code: "conflict", Status: http.StatusConflict},
		{Err: shipping.ErrRefused, Code: "refused", Status: http.StatusUnprocessableEntity},
	},
	Stores: stores,
	Open:   open,
}

type deploys struct {
	site    *feature.Site
	engine  *engine.Engine
	images  *images.Store
	shipper *shipping.Shipper
}

// open opens the engine, the plug-in directory, and the versions of handlers that the data directory has.
func open(ctx context.Context, s *feature.Site) (_ feature.Part, err error) {
	if s.Host == nil {
		return feature.Part{}, nil
	}
	d := &deploys{site: s}
	if d.engine, err = engine.New(s.Host.Engine); err != nil {
		return feature.Part{}, fmt.Errorf("engine: %w", err)
	}
	if why := engine.Slow(); why != "" {
		s.Log.Warn(why)
	}
	if why := engine.SlowMemory(); why != "" {
		s.Log.Info(why)
	}
	if why := vet.TightLimit(s.Config()); why != "" {
		s.Log.Warn(why)
	}
	c, meter, plugins := s.Config(), feature.Of[metered.Usage](s.Parts).Meter, s.Host.Plugins
	meter.NextLife = func(customer string) ownership.Life { return d.shipper.NextLife(customer) }
	meter.Handlers = func() int { return d.shipper.Plugins.Len() }
	plugins.Engine, plugins.OnCPU, plugins.Checks = d.engine, meter.Loaded, filepath.Join(shipping.Dir(c), "checked.json")
	d.openImages(&plugins)
	d.shipper, err = shipping.Open(ctx, shipping.Options{Plugins: plugins, ID: s.Host.ID, Name: s.Name, OnTrialCPU: meter.Outside,
		Peers:       func(ctx context.Context) ([]shipping.Peer, error) { return Peers(ctx, s) },
		Bucket:      func(o drivers.BucketOptions) cas.ReadBucket { return s.Bucket(c.Store.Broker, o) },
		ClearValues: d.clearValues, Leftover: d.leftover, Stores: s.Stores, Customers: feature.Implementing[shipping.Customers](s.Parts),
		Limiter: func() *limit.Limiter { return s.Host.Limits("") }, Hosts: func() int { return s.Peers.Of("").Size() }}) // those of the store
	if err != nil {
		return feature.Part{}, errors.Join(err, d.engine.Close(context.WithoutCancel(ctx)))
	}
	canaries := canary.Stage(&d.shipper.Canaries, canary.Options{LastVersion: s.Host.LastVersion, Resources: s.Host.Resources,
		Hosts: func(queue string) int { return s.Peers.Of(queue).Size() },
		Serving: func(job string) string {
			p, _ := d.shipper.Plugins.Acquire(job)
			if p == nil {
				return ""
			}
			defer p.Release()
			return p.Digest()
		}})
	stages := []stage.Stage{canaries, runcounts.Stage(&d.shipper.Usage), d.shipper.Owners.Stage()}
	return feature.Part{Value: d.shipper, Stages: stages, Entry: d.shipper.Peer(), Metrics: canaryMetric{d.shipper},
		Run: d.run, Reload: d.shipper.Reconfigure, Problems: d.problems, Notes: d.notes, Close: d.close}, nil
}

// Peers lists the other hosts that are alive.
func Peers(ctx context.Context, site *feature.Site) (all []shipping.Peer, err error) {
	type entry struct {
		shipping.Peer
		Worker string `json:"worker"`
	}
	fleets := site.Peers.Fleets
	for _, broker := range slices.Sorted(maps.Keys(fleets)) {
		if site.Config().Brokers[broker].NeedsStore() {
			continue
		}
		entries, err := feature.Entries[entry](ctx, fleets[broker])
		if err != nil {
			return nil, fmt.Errorf("list the hosts at broker %s: %w", broker, err)
		}
		for _, e := range entries {
			e.Name = e.Worker
			if !slices.Contains(all, e.Peer) { // a host can be at several brokers
				all = append(all, e.Peer)
			}
		}
	}
	return all, nil
}

// clearValues implements shipping.Options.ClearValues.
func (d *deploys) clearValues(ctx context.Context, job, bucket string) error {
	c := d.site.Config()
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
	for broker := range d.site.Peers.Fleets {
		if !c.Brokers[broker].NeedsStore() {
			err := d.site.Bucket(broker, drivers.BucketOptions{Name: name, Existing: true}).Clear(ctx)
			if !errors.Is(err, drivers.ErrNotFound) { // a handler that has stored nothing has no bucket
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}

func (d *deploys) problems(map[string]error) (all []problems.Problem) {
	for _, t := range d.shipper.Troubles() {
		all = append(all, problems.New(problems.Deployed, "", t.Job, t.Text, t.Since))
	}
	return all
}

func (d *deploys) notes() []problems.Problem {
	return problems.OfExcess(d.site.Name, "handlers", d.shipper.Excess())
}

func (d *deploys) run(ctx context.Context) error {
	var sweeping sync.WaitGroup
	defer sweeping.Wait()
	sweeping.Go(func() { d.images.Run(ctx, d.hasHandler) })
	return d.shipper.Run(ctx)
}

func (d *deploys) close(ctx context.Context) error {
	d.shipper.Close()
	d.images.Close()
	return d.engine.Close(ctx)
}
