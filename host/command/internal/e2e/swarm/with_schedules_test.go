package swarm_test

import (
	"net/http"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

// schedule is a stored schedule. One message stands for all that it sends.
type schedule struct {
	*message
	set, ended span // the operator's requests; ended is zero until the pause or the removal
	runs       span // its start and its end; zero if it has none
}

// withSchedules sets, pauses and removes stored schedules.
func withSchedules(w *world) feature {
	const every = 5 * time.Second
	set := func() {
		s := &schedule{message: w.newMessage(nil, plain, func(m *message) { m.repeats = true }), set: span{from: time.Now()}}
		body := object{"every": every.String(), "missed": "all", "queue": s.queue, "job": s.job, "customer": s.customer, "payload": s.payload()}
		if start := time.Now().Truncate(every).Add(2 * every); w.oneIn(3) {
			s.runs = span{start, start.Add(3 * every)}
			body["start"], body["end"] = s.runs.from, s.runs.until
		}
		w.call("PUT /v1/schedules/"+s.name, body).must()
		s.set.until = time.Now()
		w.schedules = append(w.schedules, s)
	}
	end := func(s *schedule) {
		if s != nil && s.ended.from.IsZero() {
			s.ended.from = time.Now()
			w.call(pick(w, "DELETE /v1/schedules/"+s.name, "POST /v1/schedules/"+s.name+"/pause"), nil).or(http.StatusNotFound)
			s.ended.until = time.Now()
		}
	}
	// endOf returns the act that has ended a schedule: the operator's, or an erasure before that.
	endOf := func(s *schedule) span {
		for _, e := range w.erasures {
			if e.customer == s.customer && e.from.After(s.set.from) && e.from.Before(s.ended.from) {
				return e.span
			}
		}
		return s.ended
	}
	sendTheirTimes := func() {
		for _, s := range w.schedules {
			var times []time.Time
			for _, e := range w.eventsOf(s.message, "began") {
				due := checktest.Must(time.Parse(time.RFC3339, e.due))(w.t)
				times = append(times, due)
				if !s.runs.from.IsZero() && (due.Before(s.runs.from) || due.After(s.runs.until)) {
					w.broken("the schedule %s has sent the time %s, which is not between its start and its end", s, w.clock(due))
				}
				// With faults, the host that sends may learn late of the end.
				if ended := endOf(s).until; due.After(ended.Add(soon)) && (w.calm() || due.After(ended.Add(time.Minute))) {
					w.broken("the schedule %s has sent the time %s, after its end at %s", s, w.clock(due), w.clock(ended))
				}
			}
			// A time that is due while no host runs is lost if the schedule ends before a host has caught up.
			last := s.ended.from.Add(-soon)
			for due := s.set.until.Add(soon + every).Truncate(every); due.Before(last); due = due.Add(every) {
				later := slices.ContainsFunc(times, due.Before) && !due.Before(s.runs.from)
				excused := len(w.restores) > 0 || slices.ContainsFunc(w.clockSteps, func(step span) bool { return step.has(due) })
				if later && !excused && !slices.ContainsFunc(times, due.Equal) && endOf(s) == s.ended && !w.mayBeErased(s.message) {
					w.broken("the schedule %s has left out the time %s", s, w.clock(due))
				}
			}
		}
	}
	type item struct{ Schedule, Next string }
	noneIsLeft := func() {
		for _, s := range read[list[item]](w.call("GET /v1/schedules", nil)).Items {
			if s.Next != "" {
				w.broken("the schedule %s has a next time after its end", s.Schedule)
			}
		}
	}
	return feature{name: "schedules", acts: []act{{1, set}, {3, func() { end(pick(w, w.schedules...)) }}},
		windDown: func() {
			for _, s := range w.schedules {
				end(s)
			}
		},
		promises: []func(){sendTheirTimes, noneIsLeft}}
}
