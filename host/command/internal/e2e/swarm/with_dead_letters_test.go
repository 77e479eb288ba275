package swarm_test

import (
	"net/http"
	"net/url"
	"strings"
)

// letter is a dead letter in the API.
type letter struct {
	ID, Entry, Queue, Job, Payload, Reason string
	Replays                                int
}

func (l letter) isOf(m *message) bool { return strings.HasPrefix(l.Payload, step('n', 0, m.name, "")) }

func (w *world) letters() (all []letter) {
	for _, q := range queues {
		all = append(all, read[list[letter]](w.call("GET /v1/queues/"+q+"/dead?limit=1000", nil)).Items...)
	}
	return all
}

// drop drops a dead letter, unless it is gone.
func (w *world) drop(l letter) {
	for _, m := range where(w.messages, l.isOf) {
		m.dropped = true
	}
	w.call("DELETE /v1/queues/"+l.Queue+"/dead/"+url.PathEscape(l.Entry), nil).or(http.StatusNotFound)
}

// replay replays a dead letter, unless it is gone.
func (w *world) replay(l letter) {
	w.call("POST /v1/queues/"+l.Queue+"/dead/"+url.PathEscape(l.Entry)+"/replay", nil).or(http.StatusNotFound)
}

// withDeadLetters lets messages die, and replays and drops them.
func withDeadLetters(w *world) feature {
	some := func(do func(letter)) func() {
		return func() {
			if l := pick(w, w.letters()...); l.Entry != "" {
				do(l)
			}
		}
	}
	replayAll := func() {
		w.call("POST /v1/batches", object{"verb": "replay", "queue": pick(w, queues...)}).or(http.StatusNotFound, http.StatusConflict)
	}
	return feature{name: "dead-letters", acts: []act{{3, some(w.replay)}, {1, some(w.drop)}, {1, replayAll}},
		shape: func(m *message) {
			if w.oneIn(5) {
				m.deaths = pick(w, 1, 1, 1000)
				m.steps += step('d', int64(m.deaths), "", "")
			}
		},
		promises: []func(){w.lettersAreTheDead, w.queuesCountTheirLetters}}
}

func (w *world) lettersAreTheDead() {
	all := w.letters()
	for _, m := range w.owed() {
		own := where(all, func(l letter) bool { return l.isOf(m) })
		succeeded := len(w.eventsOf(m, "succeeded")) > 0
		switch {
		case len(own) > 0 && m.deaths == 0:
			w.broken("%s is a dead letter, although its handler has not asked for that: %s", m, own[0].Reason)
		case len(own) == 0 && m.deaths > 0 && !succeeded && !m.dropped && !(w.has("deadquota") && m.queue == "q"):
			w.broken("%s has neither succeeded nor left a dead letter", m)
		case w.calm() && (len(own) > 1 || (len(own) == 1 && succeeded)):
			w.broken("%s has %d dead letters, and has succeeded: %t", m, len(own), succeeded)
		}
	}
}

type queueStatus struct {
	Queue string
	Dead  int
}

func (w *world) queuesCountTheirLetters() {
	all := w.letters()
	for _, q := range read[list[queueStatus]](w.call("GET /v1/queues", nil)).Items {
		if listed := len(where(all, func(l letter) bool { return l.Queue == q.Queue })); listed != q.Dead {
			w.broken("queue %s counts %d dead letters, but lists %d", q.Queue, q.Dead, listed)
		}
	}
}
