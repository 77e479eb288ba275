package swarm_test

import "time"

// withLimits has a job of which only one message may run on all hosts.
func withLimits(w *world) feature {
	const length = 500 * time.Millisecond
	oneAtATime := func() {
		var runs []span
		for _, m := range where(w.messages, func(m *message) bool { return m.job == "limited" }) {
			for _, e := range w.eventsOf(m, "succeeded") {
				runs = append(runs, span{e.at.Add(-length), e.at})
			}
		}
		for i, a := range runs {
			for _, b := range runs[:i] {
				if w.calm() && a.from.Before(b.until) && b.from.Before(a.until) {
					w.broken("the runs that ended at %s and at %s overlap, in spite of running = 1", w.clock(a.until), w.clock(b.until))
				}
			}
		}
	}
	burst := func() {
		for range 3 {
			w.send(w.newMessage(nil, plain, func(m *message) { m.job, m.steps = "limited", step('w', length.Milliseconds(), "", "") }))
		}
	}
	return feature{name: "limits", settings: func() string { return "handlers.limited.limits = [{ running = 1 }]" },
		acts: []act{{1, burst}}, promises: []func(){oneAtATime}}
}
