package schedules

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
)

// Detail is one stored schedule. Its definition has a payload and headers only for the roles that may see those.
type Detail struct {
	Status
	Definition Definition `json:"definition"`
	// Upcoming has the next three times, in the schedule's time zone.
	Upcoming []time.Time `json:"upcoming"`
	// Warnings say where the cron expression may not mean what its author thinks.
	Warnings []string `json:"warnings,omitempty"`
}

func (s *Schedules) detailOf(e *entry, withContent bool) Detail {
	d := Detail{Status: s.storedStatus(e), Definition: e.Definition}
	if !withContent {
		d.Definition.Payload, d.Definition.Headers = nil, nil
	}
	for t := e.parsed.Times.Next(time.Now().UTC()); len(d.Upcoming) < 3 && !t.IsZero(); t = e.parsed.Times.Next(t) {
		d.Upcoming = append(d.Upcoming, t)
	}
	for _, doubt := range e.parsed.Times.Doubts() {
		d.Warnings = append(d.Warnings, fmt.Sprintf("%q %s", e.Cron, doubt))
	}
	return d
}

// SetRequest is a Definition whose payload can also be text.
type SetRequest struct {
	Definition
	Text string `json:"payload,omitempty"`
}

// checkChangeable refuses a name that no stored schedule can have here.
func (s *Schedules) checkChangeable(by api.Caller, name string) error {
	one, configured := s.site.Config().Schedules[name]
	switch {
	case s.store == nil:
		return fmt.Errorf("no broker keeps the schedules for all queues; name one under [store]: %w", drivers.ErrUnsupported)
	case configured && by.Covers(one.Queue, one.Job):
		return api.WithStatus(http.StatusConflict, fmt.Errorf("[schedules.%s] is in the configuration; change it there, and reload", name))
	case configured:
		return errTaken(name)
	}
	return nil
}

func errTaken(name string) error {
	return fmt.Errorf("%w: the schedule %s belongs to others; use another name", api.ErrForbidden, name)
}

func set(s *Schedules, r *api.Request) (any, error) {
	name := r.PathValue("schedule")
	var req SetRequest
	if err := r.Decode(&req); errors.As(err, new(*json.UnmarshalTypeError)) {
		return nil, invalid(`all values of a schedule are strings, also a payload in JSON; only headers is an object such as {"Name":["value"]}`)
	} else if err != nil {
		return nil, err
	}
	if req.Text != "" && len(req.Payload) > 0 {
		return nil, invalid("a schedule has either payload or payload_base64")
	}
	req.Payload = append(req.Payload, req.Text...)
	r.Audit = []any{"queue", drivers.Abridge(req.Queue, maxName), "job", drivers.Abridge(req.Job, maxName)}
	fresh := entry{Definition: req.Definition}
	err := fresh.checkContent()
	if err == nil {
		fresh.parsed, err = fresh.parse(name)
	}
	if err != nil {
		return nil, err
	}
	fresh.Shortest = fresh.shortestGap(time.Now())
	if err := s.admit(r.Context(), r, &fresh); err != nil {
		return nil, err
	}
	if err := s.checkChangeable(r.Caller, name); err != nil {
		return nil, err
	}
	e, err := s.store.change(r.Context(), name, func(old *entry) (*entry, error) {
		if old != nil && !sees(r.Caller, old.Queue, old.Job, old.Customer) {
			return nil, errTaken(name)
		}
		e := fresh
		if e.Since = time.Now().UTC(); old != nil {
			if held := s.whyHeld(old) != ""; old.parsed.Times.String() != e.parsed.Times.String() || held && s.whyHeld(&e) == "" {
				old.restart(e.Since, held)
			}
			e.Revision, e.Paused, e.Since, e.Owed = old.Revision, old.Paused, old.Since, old.Owed
			e.State, e.Claimed, e.Notes, e.text = old.State, old.Claimed, old.Notes, old.text
		}
		return &e, s.checkRoom(r.Caller, old, &e)
	})
	if err != nil {
		return nil, withStatus(err)
	}
	return s.detailOf(e, true), nil
}

// checkExists refuses a name of which the store has no schedule for the caller. For a caller without a limit, one that this host
// cannot read exists.
func (s *Schedules) checkExists(r *api.Request, name string) error {
	_, err := s.find(r.Context(), r.Caller, name)
	if conflict := s.checkChangeable(r.Caller, name); errors.Is(err, drivers.ErrNotFound) && conflict != nil && !errors.Is(conflict, api.ErrForbidden) {
		return conflict
	}
	if errors.Is(err, errUnreadable) && !r.Caller.Limited() {
		return nil
	}
	return err
}

func withStatus(err error) error {
	if isFull(err) {
		return api.WithStatus(http.StatusInsufficientStorage, fmt.Errorf("the store has no room for the change: %w", err))
	}
	return err
}

// Removed is the answer to a removal.
type Removed struct {
	Schedule string `json:"schedule"`
}

func remove(s *Schedules, r *api.Request) (any, error) {
	name := r.PathValue("schedule")
	if err := s.checkExists(r, name); err != nil {
		return nil, err
	}
	return Removed{name}, s.store.remove(r.Context(), name, func(e *entry) bool { return sees(r.Caller, e.Queue, e.Job, e.Customer) })
}

// pausing returns the handler that pauses or resumes a schedule. The times within a pause do not count as missed.
func pausing(pause bool) func(*Schedules, *api.Request) (any, error) {
	return func(s *Schedules, r *api.Request) (any, error) {
		name := r.PathValue("schedule")
		if err := s.checkExists(r, name); err != nil {
			return nil, err
		}
		e, err := s.store.change(r.Context(), name, func(e *entry) (*entry, error) {
			if e == nil || !sees(r.Caller, e.Queue, e.Job, e.Customer) {
				return nil, notFound(name)
			}
			if pause == e.Paused.IsZero() {
				e.restart(time.Now().UTC(), s.whyHeld(e) != "")
				if e.Paused = (time.Time{}); pause {
					e.Paused = e.Since
				}
			}
			return e, nil
		})
		if err != nil {
			return nil, withStatus(err)
		}
		return s.detailOf(e, r.Caller.Has(api.Details)), nil
	}
}
