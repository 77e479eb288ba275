package swarm_test

import (
	"net/http"
	"slices"
	"time"

	"github.com/guesthand/guesthand/drivers"
	store "github.com/guesthand/guesthand/host/internal/store/cohort"
)

// cohort is the plan for a cohort. One that a run opens has no id.
type cohort struct {
	id        string
	members   []*message
	closing   *message
	hold      bool
	opening   span
	cancelled bool
}

// member is an item of GET /v1/cohorts/ID/members.
type member struct{ State, Result, Error string }

func (w *world) membersOf(c *cohort) []member {
	if a := w.call("GET /v1/cohorts/"+c.id+"/members", nil); !w.lost(c.opening) || a.or(http.StatusNotFound) {
		return read[list[member]](a).Items
	}
	return nil
}

func (w *world) newCohort(parent *message) *cohort {
	c := &cohort{}
	join := func(m *message) { m.cohort = c }
	c.closing = w.newMessage(parent, join, plain)
	for range 1 + w.IntN(4) {
		c.members = append(c.members, w.newMessage(parent, join))
	}
	return c
}

// asJSON is for the routes of cohorts, which take no delay.
func (m *message) asJSON() object {
	m.delay = 0
	headers := drivers.Header{}
	for pair := range slices.Chunk(m.allHeaders(), 2) {
		headers.Set(pair[0], pair[1])
	}
	return object{"job": m.job, "headers": headers, "payload_base64": []byte(m.payload())}
}

func (w *world) openCohort() {
	c := w.newCohort(nil)
	c.hold, c.opening.from = w.oneIn(3), time.Now()
	var members []object
	for _, m := range c.members {
		m.queue = c.closing.queue
		members = append(members, m.asJSON())
	}
	opening := object{"queue": c.closing.queue, "key": c.closing.name, "hold": c.hold, "then": c.closing.asJSON()}
	c.id = read[store.Status](w.call("POST /v1/cohorts", opening)).ID
	w.call("POST /v1/cohorts/"+c.id+"/messages", object{"key": "all", "messages": members}).must()
	w.call("POST /v1/cohorts/"+c.id+"/seal", nil).must()
	c.opening.until = time.Now()
	for _, m := range append(c.members, c.closing) {
		m.sending = c.opening
	}
	w.cohorts = append(w.cohorts, c)
}

// withCohorts opens cohorts through the API and in runs, and cancels some.
func withCohorts(w *world) feature {
	const why = "the cancellation of its cohort"
	kept := func() []*cohort { return where(w.cohorts, func(c *cohort) bool { return !w.lost(c.opening) }) }
	status := func(c *cohort) store.Status { return read[store.Status](w.call("GET /v1/cohorts/"+c.id, nil)) }
	cancel := func() {
		all := kept()
		c := pick(w, all[max(0, len(all)-2):]...)
		if c == nil {
			return
		}
		a := w.call("POST /v1/cohorts/"+c.id+"/cancel", nil)
		if c.cancelled = a.or(http.StatusConflict) || a.repeated || c.cancelled; c.cancelled {
			for _, m := range c.members {
				m.excuse = "its cohort is cancelled"
			}
		}
		if a.ok() && !w.has("brokerwatch") { // cohorts continue from the backup
			w.forbid(why, soon, func(m *message, e event) bool { return slices.Contains(c.members, m) && e.replays == "" })
		}
	}
	awaitEnds := func() {
		for _, c := range kept() {
			w.until("the cohort of "+c.closing.name+" has ended", func() bool {
				for _, l := range w.letters() {
					if c.hold && slices.ContainsFunc(c.members, l.isOf) {
						w.drop(l)
					}
				}
				return !status(c).Ended.IsZero()
			})
		}
	}
	addUp := func() {
		for _, c := range kept() {
			s := status(c)
			ran := len(where(c.members, func(m *message) bool { return len(w.eventsOf(m, "succeeded")) > 0 }))
			sure := len(where(c.members, func(m *message) bool { return w.excuse(m) == "" && m.deaths == 0 }))
			listed := len(where(w.membersOf(c), func(m member) bool { return m.State == "succeeded" }))
			allEnded := s.Total == len(c.members) && s.Succeeded+s.Dead+s.Cancelled == s.Total
			if !allEnded || s.Succeeded > ran || s.Succeeded < sure || s.Succeeded != listed {
				w.broken("the cohort of %s counts %+v and lists %d successes, but %d of its %d members have succeeded",
					c.closing, s.Counts, listed, ran, len(c.members))
			}
		}
	}
	closeLast := func() {
		for _, m := range where(w.owed(), func(m *message) bool { return m.cohort != nil && m.cohort.closing != m }) {
			closings, ends := w.eventsOf(m.cohort.closing, "began"), w.eventsOf(m, "succeeded", "dead")
			if len(closings) > 0 && len(ends) > 0 && closings[0].at.Before(ends[0].at) {
				w.broken("the closing message %s began before the end of the member %s", m.cohort.closing, m)
			}
		}
	}
	return feature{name: "cohorts", acts: []act{{2, w.openCohort}, {1, cancel}}, windDown: awaitEnds,
		shape: func(m *message) {
			if m.depth() > 0 || m.hasPlan() || !w.has("follow-ups") || !w.oneIn(10) {
				return
			}
			c := w.newCohort(m)
			m.steps += c.closing.sendStep('c')
			for _, member := range c.members {
				m.steps += member.sendStep('m')
			}
		},
		promises: []func(){w.bansHold(why), addUp, closeLast}}
}
