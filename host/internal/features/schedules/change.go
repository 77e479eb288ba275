package schedules

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
)

// Detail is one stored schedule. Its definition has a payload and headers only for the roles that may see those.
type Detail struct {
	Status
	Definition Definition `json:"definition"`
	// Upcoming has the next three times, in the schedule's time zone.
	Upcoming []time.Time `json:"upcoming"`
	// Warnings say where the definition may not mean what its author thinks.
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
	for _, warning := range e.parsed.Times.Doubts() {
		d.Warnings = append(d.Warnings, fmt.Sprintf("%q %s", e.Cron, warning))
	}
	if zone, err := sharedZone(cmp.Or(e.Timezone, "UTC")); err == nil && zoneWarning(zone.String()) != "" {
		d.Warnings = append(d.Warnings, zoneWarning(zone.String()))
	}
	if d.Upcoming == nil {
		d.Upcoming, d.Warnings = []time.Time{}, append(d.Warnings, "the schedule has no further time before its end")
	}
	if job := s.handlerOf(e); d.Held == "" && s.lacksHandler(job) {
		d.Warnings = append(d.Warnings, fmt.Sprintf("this host has no handler %q; correct the job, or deploy its handler", job))
	}
	return d
}

func (s *Schedules) lacksHandler(job string) bool {
	shipper := feature.Of[shipping.Shipper](s.site.Parts)
	if shipper == nil || s.site.Owners(job).Exists() { // such a handler may still be on its way from the store
		return false
	}
	p, state := shipper.Plugins.Acquire(job)
	if p != nil {
		p.Release()
	}
	return state == plugindir.Absent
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

// maxRequest has room for a payload of which each byte is escaped.
const maxRequest = 1 << 20

// requested returns the entry that a request asks for, without a state.
func requested(r *api.Request, name string) (e entry, err error) {
	var req SetRequest
	r.Body = http.MaxBytesReader(r.Writer, r.Body, maxRequest)
	if err := r.Decode(&req); errors.As(err, new(*json.UnmarshalTypeError)) {
		return e, invalid(`all values of a schedule are strings, also a payload in JSON; only headers is an object such as {"Name":["value"]}`)
	} else if errors.As(err, new(*http.MaxBytesError)) {
		return e, errContent
	} else if err != nil {
		return e, err
	}
	if req.Text != "" && len(req.Payload) > 0 {
		return e, invalid("a schedule has either payload or payload_base64")
	}
	req.Payload = append(req.Payload, req.Text...)
	r.Audit = []any{"queue", drivers.Abridge(req.Queue, maxName), "job", drivers.Abridge(req.Job, maxName)}
	if e.Definition = req.Definition; e.Start != "" || e.End != "" || !config.ValidJob(name) {
		e.Format = laterFormat
	}
	if err = e.checkContent(); err == nil {
		e.parsed, err = e.parse(name)
	}
	e.Shortest = e.parsed.Times.ShortestGap(time.Now())
	return e, err
}

func set(s *Schedules, r *api.Request) (any, error) {
	name := r.PathValue("schedule")
	fresh, err := requested(r, name)
	if err != nil {
		return nil, err
	}
	if err := s.admit(r.Context(), r, &fresh); err != nil {
		return nil, err
	}
	if err := s.checkChangeable(r.Caller, name); err != nil {
		return nil, err
	}
	// Applications often set all their schedules again. If this reading fails, the change reports that.
	if old, _ := readEntry(r.Context(), s.store.existing, name); old != nil && old.sameAs(&fresh) && s.store.has(old) &&
		s.customerOf(old) == fresh.Customer && sees(r.Caller, old.Queue, old.Job, s.customerOf(old)) {
		return s.detailOf(old, true), nil
	}
	if fresh.Format == laterFormat {
		if err := older.Check(r.Context(), s.site, s.broker); errors.As(err, new(*feature.OlderError)) {
			return nil, api.WithStatus(http.StatusConflict, err)
		} else if err != nil {
			return nil, err
		}
	}
	e, err := s.store.change(r.Context(), name, func(old *entry) (*entry, error) {
		if old != nil && !sees(r.Caller, old.Queue, old.Job, s.customerOf(old)) {
			return nil, errTaken(name)
		}
		if old != nil && old.Customer != "" && s.customerOf(old) != fresh.Customer {
			return nil, api.WithStatus(http.StatusConflict,
				fmt.Errorf("the schedule %s belongs to the customer %s; use another name, or remove it first", name, s.customerOf(old)))
		}
		e := fresh
		e.Created = time.Now().UTC()
		if e.Since = time.Now().UTC(); old != nil {
			if held := s.whyHeld(old) != ""; old.parsed.Times.String() != e.parsed.Times.String() || held && s.whyHeld(&e) == "" {
				old.restart(e.Since, held)
			}
			e.Created, e.Revision, e.Paused, e.Since, e.Owed = old.Created, old.Revision, old.Paused, old.Since, old.Owed
			e.State, e.Claimed, e.Notes, e.text = old.State, old.Claimed, old.Notes, old.text
		}
		return &e, s.checkRoom(r.Caller, old, &e)
	})
	if err != nil {
		return nil, withStatus(err)
	}
	return s.detailOf(e, true), nil
}

// sameAs reports whether setting other would change nothing.
func (e *entry) sameAs(other *entry) bool {
	x, _ := json.Marshal(e.Definition) // both have been JSON
	y, _ := json.Marshal(other.Definition)
	return bytes.Equal(x, y) && e.OfPlan == other.OfPlan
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
	return Removed{name}, s.store.remove(r.Context(), name, func(e *entry) bool { return sees(r.Caller, e.Queue, e.Job, s.customerOf(e)) })
}

// pausing returns the handler that pauses or resumes a schedule. The times within a pause do not count as missed.
func pausing(pause bool) func(*Schedules, *api.Request) (any, error) {
	return func(s *Schedules, r *api.Request) (any, error) {
		name := r.PathValue("schedule")
		if err := s.checkExists(r, name); err != nil {
			return nil, err
		}
		e, err := s.store.change(r.Context(), name, func(e *entry) (*entry, error) {
			if e == nil || !sees(r.Caller, e.Queue, e.Job, s.customerOf(e)) {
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
