package deploys

import (
	"context"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/images"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

// openImages opens the store of images, and makes the loads and removals of the plug-in directory use it.
func (d *deploys) openImages(plugins *plugindir.Options) {
	o := images.OptionsOf(d.site.Config(), plugins.Build, d.site.Log)
	var gauge *fill.Gauge
	o.Dropped = func(n int) { gauge.Dropped(n) }
	d.images = images.Open(o)
	gauge = d.site.Stores.Add(fill.Store{Name: "images", Measure: func(context.Context) (drivers.BucketSize, error) {
		return drivers.BucketSize{Bytes: d.images.Used(), MaxBytes: o.Max}, nil
	}})
	plugins.Load = func(ctx context.Context, wasm []byte, c engine.Config) (*engine.Module, error) {
		c.Images = d.images
		return d.engine.Load(ctx, wasm, c)
	}
	onChange := plugins.OnChange
	plugins.OnChange = func(c plugindir.Change) {
		if c.Kind == plugindir.Removed {
			d.images.Remove(c.Job)
		}
		onChange(c)
	}
}

// hasHandler reports whether a job has a handler, or is about to get one.
func (d *deploys) hasHandler(job string) bool {
	p, state := d.shipper.Plugins.Acquire(job)
	if p != nil {
		p.Release()
	}
	return state != plugindir.Absent
}
