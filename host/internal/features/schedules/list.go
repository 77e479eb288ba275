package schedules

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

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

	Stored   bool      `json:"stored,omitempty"` // false for a schedule of the configuration, which has none of the next fields
	Customer string    `json:"customer,omitempty"`
	Paused   time.Time `json:"paused,omitzero"` // since when
	Held     string    `json:"held,omitempty"`  // why it sends nothing, although it is not paused
}

func statusOf(c schedule.Schedule) Status {
	return Status{Schedule: c.Name, Times: c.Times.String(), Queue: c.Queue, Job: c.Job, Next: c.Times.Next(time.Now()).UTC()}
}

func (s *Schedules) storedStatus(e *entry) Status {
	status := statusOf(e.parsed)
	status.Stored, status.Customer, status.Paused, status.Held = true, s.customerOf(e), e.Paused, s.whyHeld(e)
	status.Last, status.Message, status.Skipped = e.State.Sent.UTC(), e.State.Message, e.State.Skipped
	if !e.Paused.IsZero() {
		status.Next = time.Time{}
	} else if last := e.reached().Last; last.After(time.Now()) { // a clock was set back
		status.Next = e.parsed.Times.Next(last).UTC()
	}
	return status
}

// Page has schedules in the order of their names.
type Page struct {
	Items []Status `json:"items"`
	More  bool     `json:"more,omitempty"` // the limit has left out some
}

// listBudget is how long the brokers may take to say how a thousand schedules stand.
const listBudget = 5 * time.Second

// Schedules implements Service.
func (s *Schedules) Schedules(ctx context.Context) ([]Status, error) {
	page, err := s.list(ctx, func(Status) bool { return true }, 0)
	return page.Items, err
}

// list returns the first schedules that are wanted, or all of them if maximum is 0. wanted gets only their names and places.
func (s *Schedules) list(ctx context.Context, wanted func(Status) bool, maximum int) (page Page, err error) {
	page.Items = []Status{}
	for _, c := range s.site.Config().Schedules {
		if status := statusOf(c); wanted(status) {
			page.Items = append(page.Items, status)
		}
	}
	if s.store != nil {
		away := s.refreshForList(ctx)
		s.store.entries(func(e *entry) bool {
			if status := (Status{Schedule: e.parsed.Name, Queue: e.Queue, Job: e.Job, Customer: s.customerOf(e), Stored: true}); wanted(status) {
				page.Items = append(page.Items, status)
			}
			return false
		})
		if away != nil && len(page.Items) == 0 { // otherwise each item has the error
			return page, away
		}
	}
	slices.SortStableFunc(page.Items, func(a, b Status) int { return strings.Compare(a.Schedule, b.Schedule) })
	if maximum > 0 && len(page.Items) > maximum {
		// A name can be in the configuration and in the store, and the next page begins after it.
		if page.Items[maximum].Schedule == page.Items[maximum-1].Schedule {
			maximum++
		}
		page.Items, page.More = page.Items[:maximum], len(page.Items) > maximum
	}
	for part := range slices.Chunk(page.Items, api.MaxPage) {
		err = errors.Join(err, s.addStates(ctx, part))
	}
	page.Items = slices.DeleteFunc(page.Items, func(status Status) bool { return status.Schedule == "" })
	return page, err
}

// refreshForList does not wait long on a host, which has a copy.
func (s *Schedules) refreshForList(ctx context.Context) error {
	if s.site.Host != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, listBudget)
		defer cancel()
	}
	_, err := s.store.refresh(ctx)
	return err
}

// addStates fills in how schedules stand. It empties the ones that were removed meanwhile.
func (s *Schedules) addStates(ctx context.Context, all []Status) error {
	reading, cancel := context.WithTimeout(ctx, listBudget)
	defer cancel()
	places := make([]*Status, len(all))
	for i := range all {
		places[i] = &all[i]
	}
	err := each(ctx, places, func(_ context.Context, status *Status) error {
		if err := s.addState(reading, status); err != nil && !errors.Is(err, drivers.ErrNotFound) {
			status.Error = err.Error()
		}
		return nil
	})
	var ids []string
	byID := map[string]*Status{}
	for _, status := range places {
		if status.Message != "" {
			ids, byID[status.Message] = append(ids, status.Message), status
		}
	}
	if err != nil || len(ids) == 0 {
		return err
	}
	last, err := s.site.Lookup().LastRuns(reading, "", ids...)
	for _, r := range slices.Backward(last) {
		if status := byID[r.ID]; status != nil {
			status.Outcome = r.Outcome
		}
	}
	return err
}

func (s *Schedules) addState(ctx context.Context, status *Status) error {
	if !status.Stored {
		state, err := schedule.Read(ctx, s.bucket(s.site.Config().BucketBroker(status.Queue)), status.Schedule)
		status.Last, status.Message, status.Skipped = state.Sent.UTC(), state.Message, state.Skipped
		if c, ok := s.site.Config().Schedules[status.Schedule]; ok && state.Last.After(time.Now()) { // a clock was set back
			status.Next = c.Times.Next(state.Last).UTC()
		}
		return err
	}
	e, err := readEntry(ctx, s.store.existing, status.Schedule)
	switch {
	case err != nil:
	case e == nil || e.Queue != status.Queue || e.Job != status.Job || s.customerOf(e) != status.Customer: // the caller may not see it now
		*status = Status{}
	default:
		*status = s.storedStatus(e)
	}
	return err
}
