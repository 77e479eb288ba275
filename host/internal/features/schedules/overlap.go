package schedules

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/features/cohorts"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

// This file tells a schedule with overlap = "skip" when the work of its last message has ended.

// note calls write with each bucket that may have the schedule of a message. write leaves a schedule alone that has not sent it.
// Any producer can set a schedule's headers, so a message for another job counts only if it has the id of the schedule's last one.
func (s *Schedules) note(ctx context.Context, m ending, write func(drivers.Bucket) error) error {
	c := s.site.Config()
	name, _ := m.headers.Get(schedule.HeaderName)
	if q := c.Queues[m.queue]; c.Schedules[name].Job == m.job || !s.site.Owners(q.Route(m.job)).Exists() {
		if err := write(s.bucket(c.BucketBroker(m.queue))); err != nil {
			return err
		}
	}
	if s.store == nil || len(name) > maxName {
		return nil
	}
	e, err := readEntry(ctx, s.store.existing, name)
	if errors.Is(err, errUnreadable) { // another try would not help
		return nil
	} else if e == nil || (e.Queue != m.queue || e.Job != m.job) && e.State.Message != m.id {
		return err
	}
	return write(&view{bucket: s.store.bucket, entry: e, shown: e.State})
}

// watchOpened makes a message's work include what the message has opened.
func (s *Schedules) watchOpened() {
	feature.Of[cohorts.Cohorts](s.site.Parts).OnOpened(s.cohortsOpened)
}

// cohortsOpened lets a schedule wait for the cohorts that its message has opened.
func (s *Schedules) cohortsOpened(ctx context.Context, queue string, d *drivers.Delivery, ids []string) error {
	if !schedule.Awaited(d.Headers) {
		return nil
	}
	err := s.note(ctx, endingOf(queue, d), func(b drivers.Bucket) error { return schedule.NoteCohorts(ctx, b, d.Headers, ids) })
	if drivers.Refused(err) { // the run is not at fault
		s.site.Log.Warn("could not note the cohorts of a scheduled message, so its schedule does not wait for them",
			logkey.Queue, queue, logkey.ID, d.ID, logkey.Error, err)
		return nil
	}
	return err
}

// cohortsEnded reports whether cohorts have ended or are deleted. The last ones of a run tend to end last.
func (s *Schedules) cohortsEnded(ctx context.Context, ids []string) (bool, error) {
	for _, id := range slices.Backward(ids) {
		switch c, err := feature.Of[cohorts.Cohorts](s.site.Parts).Cohort(ctx, id); {
		case errors.Is(err, drivers.ErrNotFound):
		case err != nil || c.Ended.IsZero():
			return false, err
		}
	}
	return true, nil
}

// ending is a message that has ended here, and that a schedule waits for.
type ending struct {
	queue, job, id string
	headers        drivers.Header
}

func endingOf(queue string, d *drivers.Delivery) ending { return ending{queue, d.Job, d.ID, d.Headers} }

// maxEnds is how many ends may wait for the broker. A schedule has only one message at a time.
const maxEnds = 16 << 10

// settled implements stage.Stage.Settled.
func (s *Schedules) settled(a *stage.Attempt) {
	if a.Finished && schedule.Awaited(a.Headers) {
		s.ended(endingOf(a.Queue.Name, a.Delivery))
	}
}

// ended passes an end on to noteEnds. It does not block, because other settlements wait behind it.
func (s *Schedules) ended(end ending) {
	select {
	case s.ends <- end:
	default:
		s.site.Log.Warn("could not note the end of a scheduled message, because too many wait", logkey.Queue, end.queue, logkey.ID, end.id)
	}
}

// noteEnds tells all hosts of these ends until ctx ends. Then it has one more try for each end that is left.
func (s *Schedules) noteEnds(ctx context.Context) error {
	writing, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	for ctx.Err() == nil {
		select {
		case end := <-s.ends:
			if !s.noteEnd(writing, end, false) {
				clock.Sleep(ctx, tick)
			}
		case <-ctx.Done():
		}
	}
	defer time.AfterFunc(goneBudget, cancel).Stop()
	for range len(s.ends) {
		s.noteEnd(writing, <-s.ends, true)
	}
	return nil
}

// noteEnd makes one try. It returns false if there will be another one.
func (s *Schedules) noteEnd(ctx context.Context, end ending, last bool) (done bool) {
	ctx, cancel := context.WithTimeout(ctx, goneBudget)
	defer cancel()
	err := s.note(ctx, end, func(b drivers.Bucket) error { return schedule.NoteEnd(ctx, b, end.headers) })
	if err != nil && !last && !drivers.Refused(err) {
		s.ended(end)
		return false
	}
	if err != nil {
		s.site.Log.Warn("could not note the end of a scheduled message, so its schedule may skip times",
			logkey.Queue, end.queue, logkey.ID, end.id, logkey.Error, err)
	}
	return true
}
