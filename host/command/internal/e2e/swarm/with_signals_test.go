package swarm_test

import (
	"slices"
	"time"
)

const (
	// A sleep that is as long as the timeout takes place at the broker.
	durableSettings = "handlers.durable.durable = true\nhandlers.durable.timeout = '8s'"
	durableSleep    = 9 * time.Second
	signalTimeout   = 40 * time.Second
)

// withSignals has durable messages, which sleep and wait for the signal with their name.
func withSignals(w *world) feature {
	var waiting []*message
	sent := map[*message]span{}
	signal := func() {
		if m := pick(w, waiting[max(0, len(waiting)-3):]...); m != nil && sent[m] == (span{}) {
			began := time.Now()
			w.call("POST /v1/queues/"+m.queue+"/signals/"+m.name, "yes").must()
			sent[m] = span{began, time.Now()}
		}
	}
	arrive := func() {
		for m, s := range sent {
			// The wait begins after the message was sent, so a signal within the timeout from then is surely in time.
			inTime := !w.lost(s) && s.until.Before(w.born(m).Add(signalTimeout))
			if missed := w.eventsOf(m, "unsignalled"); inTime && len(missed) > 0 {
				w.broken("%s has missed at %s the signal of %s", m, w.clock(missed[0].at), w.clock(s.until))
			}
		}
	}
	type trace struct{ Name string }
	areListed := func() {
		for _, q := range queues {
			traces := read[list[trace]](w.call("GET /v1/queues/"+q+"/signals?limit=1000", nil)).Items
			for m := range sent {
				if m.queue == q && w.calm() && !slices.Contains(traces, trace{m.name}) {
					w.broken("the signal for %s is not listed", m)
				}
			}
		}
	}
	return feature{name: "signals", settings: func() string { return durableSettings }, acts: []act{{4, signal}},
		shape: func(m *message) {
			if m.hasPlan() || !w.oneIn(5) {
				return
			}
			m.job = "durable"
			if w.oneIn(2) {
				m.steps += step('w', durableSleep.Milliseconds(), "", "")
			}
			if w.oneIn(2) {
				m.steps += step('a', signalTimeout.Milliseconds(), m.name, "")
				waiting = append(waiting, m)
			}
		},
		promises: []func(){arrive, areListed}}
}
