// Package schedules is the feature that sends messages at set times. Package schedule finds the times, and lets the hosts agree.
package schedules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/feature"
	"github.com/guesthand/guesthand/host/internal/stage"
	"github.com/guesthand/guesthand/host/schedule"
)

// Feature describes the schedules.
var Feature = feature.Feature{Settings: settings, Routes: routes, Open: open}

// Schedules has the schedules of the configuration. It implements Service.
type Schedules struct {
	site *feature.Site
	ends chan ending // that are not noted yet
}

func open(_ context.Context, site *feature.Site) (feature.Part, error) {
	s := &Schedules{site: site, ends: make(chan ending, maxEnds)}
	s.watchOpened()
	return feature.Part{Value: s, Stages: []stage.Stage{{Settled: s.settled}}, Run: s.noteEnds, Serve: s.serve}, nil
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
	running.Wait()
}

func (s *Schedules) serveBroker(ctx context.Context, broker string) {
	options := s.overlapOptions()
	options.Logger, options.Send, options.Bucket = s.site.Log, s.send, s.bucket(cmp.Or(s.site.Config().Store.Broker, broker))
	scheduler := schedule.New(options)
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

// Status is one line of `guesthand schedules`.
type Status struct {
	Schedule string    `json:"schedule"`
	Times    string    `json:"times"` // the cron expression with its zone, or the interval
	Queue    string    `json:"queue"`
	Job      string    `json:"job"`
	Next     time.Time `json:"next,omitzero"`
	Last     time.Time `json:"last,omitzero"`     // zero: it has not sent a message yet
	Message  string    `json:"message,omitempty"` // the id of the last message
	Outcome  string    `json:"outcome,omitempty"` // of that message's last run
	Skipped  int       `json:"skipped,omitempty"` // times that were left out since, because that message had not ended
	Error    string    `json:"error,omitempty"`   // why the last time could not be read
}

// listBudget is how long the brokers may take to say how all schedules stand.
const listBudget = 5 * time.Second

// Schedules implements Service.
func (s *Schedules) Schedules(ctx context.Context) ([]Status, error) {
	c := s.site.Config()
	var all []Status
	var ids []string
	ctx, cancel := context.WithTimeout(ctx, listBudget)
	defer cancel()
	for _, name := range slices.Sorted(maps.Keys(c.Schedules)) {
		one := c.Schedules[name]
		status := Status{Schedule: name, Times: one.Times.String(), Queue: one.Queue, Job: one.Job, Next: one.Times.Next(time.Now()).UTC()}
		state, err := schedule.Read(ctx, s.bucket(c.BucketBroker(one.Queue)), name)
		status.Last, status.Message, status.Skipped = state.Sent.UTC(), state.Message, state.Skipped
		switch {
		case err == nil && state.Message != "":
			ids = append(ids, state.Message)
		case errors.Is(err, drivers.ErrNotFound):
			err = nil
		}
		if err != nil {
			status.Error = err.Error()
		}
		all = append(all, status)
	}
	if len(ids) == 0 {
		return all, nil
	}
	last, err := s.site.Lookup().LastRuns(ctx, "", ids...)
	for _, r := range slices.Backward(last) {
		for i := range all {
			if all[i].Message == r.ID {
				all[i].Outcome = r.Outcome
			}
		}
	}
	return all, err
}

// RunSchedule implements Service.
func (s *Schedules) RunSchedule(ctx context.Context, name string) (id string, err error) {
	one, ok := s.site.Config().Schedules[name]
	if !ok {
		return "", fmt.Errorf("there is no [schedules.%s]: %w", name, drivers.ErrNotFound)
	}
	return s.send(ctx, one.Queue, one.Message(time.Now()), "")
}
