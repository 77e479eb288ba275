// Package schedules is the feature that sends messages at set times. Package schedule finds the times, and lets the hosts agree.
//
// A schedule comes from the configuration (settings.go), or is stored while the hosts run. A stored schedule is an entry (entry.go) in
// a bucket, of which each host has a copy (store.go). The routes change it (change.go), and every host sends its messages (send.go).
package schedules

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

// Feature describes the schedules.
var Feature = feature.Feature{Settings: settings, Routes: routes, Stores: stores, Open: open}

// Schedules implements Service.
type Schedules struct {
	site *feature.Site
	ends chan ending // that are not noted yet
	// store is nil unless one broker keeps the values of all queues.
	store     *store
	broker    string
	warnings  rate.Sometimes
	searching atomic.Int32 // see isGone
	clocks    clocks
}

func open(_ context.Context, site *feature.Site) (feature.Part, error) {
	s := &Schedules{site: site, ends: make(chan ending, maxEnds), warnings: rate.Sometimes{Interval: time.Minute}}
	s.clocks.others = s.leadOfOthers
	s.watchOpened()
	ends := stage.Stage{Headers: []string{schedule.HeaderOverlap}, Settled: s.settled}
	part := feature.Part{Value: s, Stages: []stage.Stage{ends}, Run: s.noteEnds, Serve: s.serve, Entry: announced{laterFormat}}
	if s.broker = site.CommonBroker(); s.broker != "" {
		s.store = newStore(site.Log, site.Bucket(s.broker, drivers.BucketOptions{Name: Bucket}),
			site.Bucket(s.broker, drivers.BucketOptions{Name: Bucket, Existing: true}))
		part.Problems, part.Notes = s.problems, s.notes
		if site.Host != nil && site.Lists.RestoreCounter(s.broker) != nil {
			s.store.disk = disk{file: site.Lists.File(s.broker, "schedules"), counter: site.Lists.RestoreCounter(s.broker)}
			part.Close = s.store.close
		}
	}
	return part, nil
}

// bucket returns the bucket in which the hosts of a queue agree who sends a message.
func (s *Schedules) bucket(broker string) feature.Bucket {
	return s.site.Bucket(broker, drivers.BucketOptions{Name: schedule.Bucket})
}

// serve sends the messages of all schedules when they are due, until ctx ends. Each broker has a goroutine of its
// own, so that one that does not answer delays only the schedules of its own queues.
func (s *Schedules) serve(ctx context.Context) {
	var running sync.WaitGroup
	for name := range s.site.Config().Brokers {
		running.Go(func() { s.serveBroker(ctx, name) })
	}
	if s.store != nil {
		running.Go(func() { s.store.follow(ctx) })
		running.Go(func() { s.serveStored(ctx) })
	}
	running.Wait()
}

func (s *Schedules) serveBroker(ctx context.Context, broker string) {
	scheduler := schedule.NewAmong(schedule.Options{Bucket: s.bucket(cmp.Or(s.site.Config().Store.Broker, broker)), Send: s.send,
		Gone: s.newSearch().isGone, CohortsEnded: s.cohortsEnded, Logger: s.site.Log}, s.clocks.read)
	for ctx.Err() == nil {
		c := s.site.Config()
		all := slices.DeleteFunc(slices.Collect(maps.Values(c.Schedules)),
			func(one schedule.Schedule) bool { return c.Queues[one.Queue].Broker != broker })
		next := scheduler.Step(ctx, time.Now(), all)
		clock.Sleep(ctx, min(time.Until(next), tick)) // a reload may have brought an earlier one
	}
}

// tick is how soon a changed schedule takes effect.
const tick = time.Second

// send sends the message of a schedule, with the key if the broker supports keys.
func (s *Schedules) send(ctx context.Context, queue string, m drivers.Message, key string) (id string, err error) {
	q, err := s.site.Queue(ctx, queue)
	if err != nil {
		return "", err
	}
	if q.Info().Caps.Keys {
		m.Key = key
	}
	sent, err := s.site.Send(ctx, queue, []drivers.Message{m})
	if err == nil {
		err = drivers.FirstError(sent)
	}
	if err != nil {
		return "", err
	}
	return sent[0].ID, nil
}

// RunSchedule implements Service.
func (s *Schedules) RunSchedule(ctx context.Context, name string) (id string, err error) {
	return s.runNow(ctx, api.Caller{}, name)
}

func (s *Schedules) runNow(ctx context.Context, by api.Caller, name string) (id string, err error) {
	if one, ok := s.site.Config().Schedules[name]; ok && by.Covers(one.Queue, one.Job) {
		return s.send(ctx, one.Queue, one.Message(time.Now()), "")
	}
	e, err := s.find(ctx, by, name)
	if err != nil {
		return "", err
	}
	if why := s.whyHeld(e); why != "" {
		return "", api.WithStatus(http.StatusConflict, fmt.Errorf("the schedule %s sends nothing, because %s", name, why))
	}
	return s.sendStored(ctx, e, e.parsed.Message(time.Now()), "")
}

// find returns a stored schedule that the caller may see.
func (s *Schedules) find(ctx context.Context, by api.Caller, name string) (e *entry, err error) {
	if s.store != nil && len(name) <= maxName {
		e, err = readEntry(ctx, s.store.existing, name)
	}
	if err == nil && (e == nil || !sees(by, e.Queue, e.Job, s.customerOf(e))) {
		return nil, notFound(name)
	}
	return e, err
}

func notFound(name string) error {
	return fmt.Errorf("there is no such schedule as %.200q: %w", name, drivers.ErrNotFound)
}
