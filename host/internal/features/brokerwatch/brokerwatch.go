// Package brokerwatch is the feature that notices when a broker loses data without an error: it goes back to a backup, has a damaged
// file, may evict keys, or drops the oldest dead letters. It also notices a cluster that lacks a host.
package brokerwatch

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// Feature describes the watch.
var Feature = feature.Feature{Open: open}

const (
	// lookEvery is the time between two looks at a broker, and the longest time for one.
	lookEvery = 5 * time.Second
	// askEvery is the time between two questions about a broker's policy of eviction.
	askEvery = 15 * time.Second
)

type watch struct {
	site      *feature.Site
	counters  map[string]*beater   // by broker
	evictions map[string]*eviction // by broker
	clusters  map[string]*members  // by broker
	damages   map[string]*damage   // by broker
	dead      map[string]*letters  // by queue
}

func open(_ context.Context, s *feature.Site) (feature.Part, error) {
	if s.Host == nil {
		return feature.Part{}, nil
	}
	w := newWatch(s)
	return feature.Part{Stages: []stage.Stage{{Settled: w.settled}}, Run: w.run, Prepare: w.prepare, Problems: w.problems}, nil
}

func newWatch(s *feature.Site) *watch {
	c := s.Config()
	w := &watch{site: s, counters: map[string]*beater{}, evictions: map[string]*eviction{}, clusters: map[string]*members{},
		damages: map[string]*damage{}, dead: map[string]*letters{}}
	for name, b := range c.Brokers {
		if len(b.Settings.List("peers")) > 0 {
			w.clusters[name] = &members{}
		}
	}
	for name, q := range c.Queues {
		w.dead[name] = newLetters(s, name)
		store := c.BucketBroker(name)
		w.evictions[q.Broker] = &eviction{}
		w.evictions[store] = &eviction{}
		for _, broker := range []string{q.Broker, store} {
			if c.Brokers[broker].Settings.Text("dir") != "" {
				w.damages[broker] = &damage{}
			}
		}
		w.addCounter(store, false)
		if q.Create { // otherwise the operator alone decides what is at that broker
			w.addCounter(q.Broker, q.Broker != store)
		}
	}
	return w
}

// addCounter watches a broker for restores, if it has a restore counter.
func (w *watch) addCounter(broker string, optional bool) {
	if p := w.site.Lists.RestoreCounter(broker); p != nil {
		w.counters[broker] = &beater{Counter: p, repairs: repairs{busy: chans.NewLock()}, optional: optional, log: w.site.Log.With(logkey.Broker, broker)}
	}
}

func (w *watch) run(ctx context.Context) error {
	var looking sync.WaitGroup
	repeat := func(every time.Duration, what string, look func(context.Context) error) {
		looking.Go(func() {
			for again := true; again; again = clock.Sleep(ctx, every) {
				one, cancel := context.WithTimeout(ctx, lookEvery)
				if err := look(one); err != nil && ctx.Err() == nil { // a broker that does not answer is a problem already
					w.site.Log.Debug("could not look at "+what, logkey.Error, err)
				}
				cancel()
			}
		})
	}
	for broker, p := range w.counters {
		ping := func(ctx context.Context) error {
			d, err := w.site.Host.Broker(ctx, broker)
			if err != nil {
				return err
			}
			return d.Ping(ctx)
		}
		repeat(lookEvery, "the restore counter of broker "+broker, func(ctx context.Context) error { return p.look(ctx, ping) })
		looking.Go(func() { // a repair can take long, and must not hold up the restore counter
			for wait := time.Second; clock.Sleep(ctx, wait); {
				if !p.repairs.look(ctx, w.site, p.Counter) {
					wait = min(2*wait, askEvery)
				} else {
					wait = time.Second
				}
			}
		})
	}
	for broker, e := range w.evictions {
		repeat(askEvery, "the settings of broker "+broker, func(ctx context.Context) error { return e.ask(ctx, w.site.Host, broker) })
	}
	for broker, m := range w.clusters {
		repeat(lookEvery, "the members of broker "+broker, func(ctx context.Context) error { return m.look(ctx, w.site.Host, broker) })
	}
	for broker, m := range w.damages {
		repeat(lookEvery, "the files of broker "+broker, func(ctx context.Context) error { return m.look(ctx, w.site.Host, broker) })
	}
	for queue, l := range w.dead {
		repeat(time.Second, "the dead letters of queue "+queue, l.look)
	}
	looking.Wait()
	for _, p := range w.counters {
		looking.Go(func() { p.last(context.WithoutCancel(ctx)) })
	}
	looking.Wait()
	return nil
}

func (w *watch) problems(away map[string]error) (all []problems.Problem) {
	for broker, m := range w.clusters {
		if away[broker] == nil {
			all = append(all, m.problems(broker)...)
		}
	}
	for broker, m := range w.damages {
		all = append(all, m.problems(broker)...)
	}
	for broker, p := range w.counters {
		if g := p.Gap(); g.Recent() {
			restored := problems.New(problems.Restored, "", "", fmt.Sprintf("broker %s %s", broker, g), g.Noticed)
			restored.Past, restored.Last = true, g.Noticed
			all = append(all, restored)
		}
		all = append(all, p.repairs.problems(broker)...)
	}
	for broker, e := range w.evictions {
		if found := e.found.Load(); found != nil {
			all = append(all, problems.New(problems.Evicting, "", "", fmt.Sprintf("broker %s: %s", broker, *found), time.Time{}))
		}
	}
	return all
}

// eviction has what lets a broker delete data, or nil. An operator can change that while the broker runs.
type eviction struct{ found atomic.Pointer[string] }

func (e *eviction) ask(ctx context.Context, h *feature.Host, broker string) error {
	d, err := h.Broker(ctx, broker)
	evicter, ok := d.(drivers.Evicter)
	if !ok {
		return err
	}
	text, err := evicter.Eviction(ctx)
	switch {
	case err != nil:
		return err
	case text == "":
		e.found.Store(nil)
	default:
		e.found.Store(&text)
	}
	return nil
}
