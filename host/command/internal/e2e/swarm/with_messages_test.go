package swarm_test

import (
	"net/http"
	"slices"
	"time"
)

// withMessages sends messages, and promises what holds for all of them.
func withMessages(w *world) feature {
	return feature{name: "messages", always: true,
		shape: func(m *message) {
			if w.oneIn(3) {
				m.steps += step('w', 1+w.Int64N(3000), "", "")
			}
			if w.oneIn(5) {
				m.delay = time.Duration(1+w.IntN(20)) * time.Second
			}
			if m.parent == nil && w.oneIn(8) {
				m.headers = append(m.headers, "Guesthand-Priority", pick(w, "high", "low"))
			}
		},
		acts:     []act{{30, func() { w.send(w.newMessage(nil)) }}},
		promises: []func(){w.nothingIsLost, w.nothingSucceedsTwice, w.nothingRunsEarly, w.ledgersHaveEachSuccess}}
}

// send sends a message through the API. With faults it has a key, so that the request can be repeated.
func (w *world) send(m *message) answer {
	headers := append([]string{"Guesthand-Id", m.name}, m.allHeaders()...)
	if w.oneIn(2) || !w.calm() {
		headers = append(headers, "Idempotency-Key", m.name)
	}
	began := time.Now()
	a := w.call("POST /v1/queues/"+m.queue+"/jobs/"+m.job+"?delay="+m.delay.String(), m.payload(), headers...)
	if a.ok() || !w.has("quota") || a.status != http.StatusTooManyRequests {
		m.ticket = read[struct{ Ticket string }](a).Ticket
		m.sending = span{began, time.Now()}
	} else if !a.repeated {
		w.forbid("a refusal of its send", 0, func(other *message, _ event) bool { return other == m })
	}
	return a
}

// owed returns the messages that must have run to their end.
func (w *world) owed() []*message {
	return where(w.messages, func(m *message) bool { return w.excuse(m) == "" })
}

func (w *world) nothingIsLost() {
	for _, m := range w.owed() {
		if len(w.eventsOf(m, "succeeded", "dead")) == 0 {
			w.broken("%s has not run to its end", m)
		}
	}
}

func (w *world) nothingSucceedsTwice() {
	for _, m := range w.messages {
		successes := w.eventsOf(m, "succeeded")
		for i, e := range successes {
			again := slices.ContainsFunc(successes[:i], func(earlier event) bool { return earlier.due == e.due && !w.rejected(earlier) })
			if again && w.calm() {
				w.broken("%s has succeeded again at %s, without any fault", m, w.clock(e.at))
			}
		}
	}
}

func (w *world) nothingRunsEarly() {
	for _, m := range w.messages {
		born, runs := w.born(m), w.eventsOf(m, "began")
		if len(runs) > 0 && m.parent != nil && born.IsZero() {
			w.broken("%s has run, although its parent has not succeeded", m)
		}
		// Brokers keep milliseconds.
		if due := born.Add(m.delay).Truncate(time.Millisecond); len(runs) > 0 && runs[0].at.Before(due) {
			w.broken("%s began at %s, but was due at %s", m, w.clock(runs[0].at), w.clock(due))
		}
	}
}

// run is an item of GET /v1/runs.
type run struct{ ID, Job, Outcome, Settlement, Result, Error string }

// runs asks for each job apart, because an answer has at most 1,000 runs.
func (w *world) runs(query string) (all list[run]) {
	for _, job := range append([]string{jobOf("acme"), jobOf("globex"), jobOf(spender)}, ownJobs...) {
		some := read[list[run]](w.call("GET /v1/runs?limit=1000&job="+job+"&"+query, nil))
		all.Items, all.Missing = append(all.Items, some.Items...), append(all.Missing, some.Missing...)
	}
	return all
}

// ledgersHaveEachSuccess also holds if a host was killed or replaced, unless the answer says that runs are missing.
func (w *world) ledgersHaveEachSuccess() {
	all := w.runs("outcome=success")
	if len(all.Missing) > 0 && (w.has("kills") || w.lostDisk) {
		return
	}
	for _, m := range w.owed() {
		ran := len(w.eventsOf(m, "succeeded"))
		rows := len(where(all.Items, func(r run) bool { return r.Result == m.name }))
		copies := m.cohort != nil && ran > 0 // a further copy of a member gets the counted result without a run
		if (rows > ran && !copies) || (rows != ran && w.calm()) {
			w.broken("%s has succeeded %d times, but the ledgers have %d successes", m, ran, rows)
		}
	}
}

// withFairness makes a queue fair, so that the messages of customers wait in subqueues.
func withFairness(*world) feature {
	return feature{name: "fairness", settings: func() string { return `queues.r.fair = "header:Customer"` }}
}

// withRetries lets runs fail or ask for a delay.
func withRetries(w *world) feature {
	promote := func() {
		if m := w.recent(); m != nil {
			m.delay = 0
			w.call("POST /v1/queues/"+m.queue+"/messages/"+m.name+"/promote", nil).or(http.StatusNotFound)
		}
	}
	return feature{name: "retries", acts: []act{{2, promote}},
		shape: func(m *message) {
			if w.oneIn(5) {
				m.steps += step('f', 1+w.Int64N(2), "", "")
			}
			if w.oneIn(8) {
				m.steps += step('l', 1+w.Int64N(10_000), "", "")
			}
		}}
}

// withFollowUps lets runs send messages, also for other customers.
func withFollowUps(w *world) feature {
	return feature{name: "follow-ups",
		settings: func() (text string) {
			for _, job := range []string{"work", "other", "durable"} {
				text += "handlers." + job + `.send = ["q", "r"]` + "\n"
			}
			return text
		},
		shape: func(m *message) {
			if m.depth() == 2 || !w.oneIn(3) || (m.hasPlan() && w.has("quota")) { // at the quota, such runs wait for each other
				return
			}
			for range 1 + w.IntN(3) {
				m.steps += w.newMessage(m, inheritPlan).sendStep('s')
			}
		}}
}
