package host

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
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/schedule"
)

// ScheduleStatus is one line of `guesthand schedules`.
type ScheduleStatus struct {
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

// scheduleBucket returns the bucket in which the hosts of a queue agree who sends a message.
func scheduleBucket(b *Brokers, broker string) *bucket {
	return b.bucket(broker, drivers.BucketOptions{Name: schedule.Bucket})
}

// runSchedules sends the messages of all schedules when they are due, until ctx ends. Each broker has a goroutine of its
// own, so that one that does not answer delays only the schedules of its own queues.
func (h *Host) runSchedules(ctx context.Context) {
	var running sync.WaitGroup
	for name := range h.Config().Brokers {
		running.Go(func() { h.runSchedulesOf(ctx, name) })
	}
	running.Wait()
}

func (h *Host) runSchedulesOf(ctx context.Context, broker string) {
	s := schedule.New(schedule.Options{Logger: h.log, Send: h.sendScheduled, Gone: h.scheduledIsGone, CohortsEnded: h.cohortsEnded,
		Bucket: scheduleBucket(h.brokers, cmp.Or(h.Config().Store.Broker, broker))})
	for ctx.Err() == nil {
		c := h.Config()
		all := slices.DeleteFunc(slices.Collect(maps.Values(c.Schedules)),
			func(s schedule.Schedule) bool { return c.Queues[s.Queue].Broker != broker })
		next := s.Step(ctx, time.Now(), all)
		select {
		case <-time.After(min(time.Until(next), scheduleTick)): // a reload may have brought an earlier one
		case <-ctx.Done():
		}
	}
}

// scheduleTick is how soon a changed schedule takes effect.
const scheduleTick = time.Second

// sendScheduled sends the message of a schedule, with the key if the broker supports keys.
func (o *Operations) sendScheduled(ctx context.Context, queue string, m drivers.Message, key string) (id string, err error) {
	q, err := o.brokers.Queue(ctx, queue)
	if err != nil {
		return "", err
	}
	if q.Info().Caps.Keys {
		m.Key = key
	}
	sent, err := o.sendMetered(ctx, queue, []drivers.Message{m})
	if err == nil {
		err = drivers.FirstError(sent)
	}
	if err != nil {
		return "", err
	}
	return sent[0].ID, nil
}

// goneBudget is how long a host looks for an end that no host has noted. Other schedules wait meanwhile.
const goneBudget = 2 * time.Second

// scheduledIsGone finds the end of a message whose host was killed at that moment, or is of an earlier release, or that
// was cancelled while no host ran.
func (h *Host) scheduledIsGone(ctx context.Context, queue, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, goneBudget)
	defer cancel()
	var counts drivers.Counts
	q, err := h.brokers.Queue(ctx, queue)
	// The counts of other brokers are estimates, or lack what other hosts hold.
	if err == nil && q.Info().Caps.FindDelayed {
		if counts, err = q.Counts(ctx); err == nil && counts.Depth == 0 {
			return true
		}
	}
	var last []ledger.Row
	if err == nil && id != "" {
		last, err = h.lookup().LastRuns(ctx, queue, id)
	}
	if err != nil {
		h.log.Debug("could not look for the end of a scheduled message", logkey.Queue, queue, logkey.ID, id, logkey.Error, err)
	}
	return len(last) > 0 && last[0].Final()
}

// cohortsOpened lets a schedule wait for the cohorts that its message has opened.
func (h *Host) cohortsOpened(ctx context.Context, queue string, d *drivers.Delivery, ids []string) error {
	if !schedule.Awaited(d.Headers) {
		return nil
	}
	err := schedule.NoteCohorts(ctx, scheduleBucket(h.brokers, h.Config().BucketBroker(queue)), d.Headers, ids)
	if drivers.Refused(err) { // the run is not at fault
		h.log.Warn("could not note the cohorts of a scheduled message, so its schedule does not wait for them",
			logkey.Queue, queue, logkey.ID, d.ID, logkey.Error, err)
		return nil
	}
	return err
}

// cohortsEnded reports whether cohorts have ended or are deleted. The last ones of a run tend to end last.
func (h *Host) cohortsEnded(ctx context.Context, ids []string) (bool, error) {
	for _, id := range slices.Backward(ids) {
		switch c, err := h.Cohort(ctx, id); {
		case errors.Is(err, drivers.ErrNotFound):
		case err != nil || c.Ended.IsZero():
			return false, err
		}
	}
	return true, nil
}

// scheduledEnd is a message that has ended here, and that a schedule waits for.
type scheduledEnd struct {
	queue, id string
	headers   drivers.Header
	tries     int
}

const (
	// maxScheduledEnds is how many ends may wait for the broker. A schedule has only one message at a time.
	maxScheduledEnds = 1024
	// endTries is how often a host tries to note an end, a scheduleTick apart.
	endTries = 60
)

// scheduledEnded passes an end on to noteScheduledEnds. It does not block, because other settlements wait behind it.
func (h *Host) scheduledEnded(end scheduledEnd) {
	select {
	case h.scheduledEnds <- end:
	default:
		h.log.Warn("could not note the end of a scheduled message, because too many wait", logkey.Queue, end.queue, logkey.ID, end.id)
	}
}

// noteScheduledEnds tells all hosts of these ends until ctx ends. Then it has one more try for those that are left.
func (h *Host) noteScheduledEnds(ctx context.Context) {
	writing, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	for ctx.Err() == nil {
		select {
		case end := <-h.scheduledEnds:
			if !h.noteScheduledEnd(writing, end) {
				select {
				case <-time.After(scheduleTick):
				case <-ctx.Done():
				}
			}
		case <-ctx.Done():
		}
	}
	defer time.AfterFunc(goneBudget, cancel).Stop()
	for range len(h.scheduledEnds) {
		end := <-h.scheduledEnds
		end.tries = endTries
		h.noteScheduledEnd(writing, end)
	}
}

// noteScheduledEnd makes one try. It returns false if there will be another one.
func (h *Host) noteScheduledEnd(ctx context.Context, end scheduledEnd) (done bool) {
	ctx, cancel := context.WithTimeout(ctx, goneBudget)
	defer cancel()
	err := schedule.NoteEnd(ctx, scheduleBucket(h.brokers, h.Config().BucketBroker(end.queue)), end.headers)
	if end.tries++; err != nil && end.tries < endTries && !drivers.Refused(err) {
		h.scheduledEnded(end)
		return false
	}
	if err != nil {
		h.log.Warn("could not note the end of a scheduled message, so its schedule may skip times",
			logkey.Queue, end.queue, logkey.ID, end.id, logkey.Error, err)
	}
	return true
}

// Schedules implements Service.
func (o *Operations) Schedules(ctx context.Context) ([]ScheduleStatus, error) {
	c := o.config()
	var all []ScheduleStatus
	var ids []string
	ctx, cancel := context.WithTimeout(ctx, countBudget)
	defer cancel()
	for _, name := range slices.Sorted(maps.Keys(c.Schedules)) {
		s := c.Schedules[name]
		status := ScheduleStatus{Schedule: name, Times: s.Times.String(), Queue: s.Queue, Job: s.Job, Next: s.Times.Next(time.Now()).UTC()}
		state, err := schedule.Read(ctx, scheduleBucket(o.brokers, c.BucketBroker(s.Queue)), name)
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
	last, err := o.lookup().LastRuns(ctx, "", ids...)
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
func (o *Operations) RunSchedule(ctx context.Context, name string) (id string, err error) {
	s, ok := o.config().Schedules[name]
	if !ok {
		return "", fmt.Errorf("there is no [schedules.%s]: %w", name, drivers.ErrNotFound)
	}
	return o.sendScheduled(ctx, s.Queue, s.Message(time.Now()), "")
}
