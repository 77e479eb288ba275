package host

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/meter"
	"github.com/guesthand/guesthand/host/internal/peers/ask"
)

// usageTime is how long the brokers may take to give all that a report of usage needs.
const usageTime = 20 * time.Second

func usageDir(c *config.Config) meter.Dir { return meter.Dir(filepath.Join(c.Data, "usage")) }

// usageStores returns the brokers at which this host shares its usage with others. unshared names the brokers that may have other
// hosts, but cannot keep their usage.
func (o *Operations) usageStores() (stores []meter.Shelf, unshared []string) {
	for _, broker := range slices.Sorted(maps.Keys(o.peers.Fleets)) {
		switch b := o.config().Brokers[broker]; {
		case b.Alone():
		case b.NeedsStore():
			unshared = append(unshared, broker)
		default:
			existing := meter.BucketOptions()
			existing.Existing = true
			stores = append(stores, meter.Store{Broker: broker,
				Bucket: o.brokers.bucket(broker, meter.BucketOptions()), Existing: o.brokers.bucket(broker, existing)})
		}
	}
	return stores, unshared
}

func (h *Host) openMeter() {
	stores, _ := h.usageStores()
	h.book = meter.NewBook(meter.Options{Process: h.id, Host: h.name, Dir: usageDir(h.Config()), Stores: stores, Logger: h.log})
	h.meter = &meter.Meter{Book: h.book, Metrics: h.metrics, Config: h.Config, Limits: h.limitsOf,
		Handlers: func() int { return h.plugins.Len() }}
}

// Usage adds up the processor time of handlers on all hosts, for the API and the commands. Its types are internal, and may change.
func (o *Operations) Usage(ctx context.Context, q meter.Query) (meter.Report, error) {
	stores, unshared := o.usageStores()
	from := meter.Sources{Shelves: append([]meter.Shelf{usageDir(o.config())}, stores...)}
	if o.book != nil {
		from.Running = []string{o.book.Process()}
		if err := o.book.Write(ctx); err != nil {
			from.Silent = append(from.Silent, o.brokers.options.Worker+" ("+err.Error()+")")
		}
	}
	answers, errs := o.peers.Ask(ctx, ask.Question{WriteUsage: true})
	from.Silent = append(from.Silent, ask.Unasked(errs)...)
	for _, a := range answers {
		from.Running = append(from.Running, a.ID)
		if a.Value == nil {
			from.Silent = append(from.Silent, a.Name)
		}
	}
	reading, cancel := context.WithTimeout(ctx, usageTime)
	defer cancel()
	report, err := meter.Read(reading, from, q)
	report.Unshared = unshared
	return report, err
}
