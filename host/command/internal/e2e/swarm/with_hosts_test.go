package swarm_test

import (
	"time"
)

// withHosts stops and starts hosts cleanly.
func withHosts(w *world) feature {
	return feature{name: "hosts", always: true, windDown: w.startAll,
		acts: []act{{1, func() { w.stop(pick(w, w.hosts...)) }}, {3, func() { w.start(pick(w, w.hosts...)) }}}}
}

// withKills kills hosts just before or after a call of the broker.
func withKills(w *world) feature {
	return feature{name: "kills", fault: true, acts: []act{{3, func() { w.anyHost().killAt(1 + w.IntN(100)) }}},
		windDown: func() {
			w.spareAll()
			w.startAll()
		}}
}

func (w *world) spareAll() {
	for _, m := range w.hosts {
		m.spare()
	}
}

// withLostAnswers lets the calls of a host become slow and fail for a while. Most failed calls have taken effect.
func withLostAnswers(w *world) feature {
	storm := func() {
		m, share, d := w.anyHost(), pick(w, 0.05, 0.3, 1), time.Duration(1+w.IntN(15))*time.Second
		w.note("%s loses %.0f %% of its calls for %s", m.process.name, 100*share, d)
		m.lose(share, d)
	}
	// A run's follow-up messages are then lost, while its acknowledgement would arrive.
	loseSends := func() {
		if w.has("follow-ups") {
			m := w.newMessage(nil, plain)
			m.steps = step('w', 1000, "", "") + w.newMessage(m).sendStep('s')
			w.send(m)
		}
		w.note("all hosts lose their sends for 3s")
		for _, m := range where(w.hosts, (*machine).up) {
			m.loseSends(3 * time.Second)
		}
	}
	return feature{name: "lost-answers", fault: true, acts: []act{{2, storm}, {1, loseSends}}, windDown: w.awaitQuiet,
		begin: func() {
			w.rest.ExpectOutage()
			w.rest.ExpectError(errLink.Error())
		}}
}

// awaitQuiet returns when a host runs, the killed ones run again, and all have recovered from their faults.
func (w *world) awaitQuiet() {
	w.spareAll()
	for _, m := range where(w.hosts, (*machine).isCut) {
		w.start(m)
	}
	w.anyHost()
	w.until("the faults are over", func() bool { return !w.troubled() })
}
