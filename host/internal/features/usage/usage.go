// Package usage is the feature that adds up the processor time of handlers on all hosts. Package meter does the counting.
package usage

import (
	"context"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/features/usage/meter"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

// Feature describes the usage.
var Feature = feature.Feature{Routes: routes, Stores: stores, Open: open}

// Usage has the sums of this host, and finds those of the others.
type Usage struct {
	site *feature.Site
	dir  meter.Dir
	// stores are the brokers at which this host shares its usage with others. unshared names the brokers that may have other
	// hosts, but cannot keep their usage.
	stores   []meter.Storage
	unshared []string
	// Meter is nil for a command.
	Meter *meter.Meter
}

func open(_ context.Context, s *feature.Site) (feature.Part, error) {
	u := &Usage{site: s, dir: meter.Dir(filepath.Join(s.Config().Data, "usage"))}
	for _, broker := range slices.Sorted(maps.Keys(s.Peers.Fleets)) {
		switch b := s.Config().Brokers[broker]; {
		case b.Alone():
		case b.NeedsStore():
			u.unshared = append(u.unshared, broker)
		default:
			u.stores = append(u.stores, storeAt(s, broker))
		}
	}
	if s.Host == nil {
		return feature.Part{Value: u}, nil
	}
	book := meter.NewBook(meter.Options{Process: s.Host.ID, Host: s.Name, Dir: u.dir, Stores: u.stores, Logger: s.Log})
	u.Meter = &meter.Meter{Book: book, Metrics: s.Host.Metrics, Config: s.Config, Limits: s.Host.Limits, Lives: s.Lives}
	return feature.Part{Value: u, Stages: []stage.Stage{meter.Stage(u.Meter)}, Answer: feature.Answers(u.answer),
		Run:   func(ctx context.Context) error { book.Run(ctx); return nil },
		Close: func(ctx context.Context) error { book.Close(ctx); return nil }}, nil
}

// question asks the hosts to bring their usage in the store up to date.
type question struct {
	Write bool `json:"write_usage"`
}

func (u *Usage) answer(ctx context.Context, q question) (any, error) {
	if !q.Write {
		return nil, nil
	}
	return []any{}, u.Meter.Book.Write(ctx)
}

func storeAt(s *feature.Site, broker string) meter.Store {
	options := meter.BucketOptions()
	options.Existing = true
	existing := s.Bucket(broker, options)
	gauge := s.Stores.Add(fill.Store{Name: "usage", Place: broker, Measure: existing.Size})
	return meter.Store{Broker: broker, Bucket: gauge.Watch(s.Bucket(broker, meter.BucketOptions())), Existing: existing, Gauge: gauge}
}

// reportTime is how long the brokers may take to give all that a report needs.
const reportTime = 20 * time.Second

// Report adds up the processor time of handlers on all hosts.
func (u *Usage) Report(ctx context.Context, q meter.Query) (meter.Report, error) {
	from := meter.Sources{Storages: append([]meter.Storage{u.dir}, u.stores...)}
	if u.Meter != nil {
		from.Running = []string{u.Meter.Book.Process()}
		if err := u.Meter.Book.Write(ctx); err != nil {
			from.Silent = append(from.Silent, u.site.Name+" ("+err.Error()+")")
		}
	}
	answers, errs := u.site.Peers.Ask(ctx, question{Write: true})
	from.Silent = append(from.Silent, ask.Unasked(errs)...)
	for _, a := range answers {
		from.Running = append(from.Running, a.ID)
		if a.Value == nil {
			from.Silent = append(from.Silent, a.Name)
		}
	}
	reading, cancel := context.WithTimeout(ctx, reportTime)
	defer cancel()
	q.Lives = u.site.Lives
	report, err := meter.Read(reading, from, q)
	report.Unshared = u.unshared
	return report, err
}
