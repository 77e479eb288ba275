package swarm_test

import (
	"net/http"
	"slices"
	"strings"
	"time"
)

// erasure is one that has been answered by all hosts.
type erasure struct {
	span
	customer string
	quiet    bool // no host had a fault meanwhile
	// reused is when a new customer had got the name, or zero. late is a message of the time between, or nil.
	reused time.Time
	late   *message
}

// listedFor returns the customer of a message for erasures: its own, or else that of its parent.
func (m *message) listedFor() string {
	if m.customer == "" && m.parent != nil {
		return m.parent.listedFor()
	}
	return m.customer
}

// mayBeFormer reports whether a message may belong to an erased customer whose name has a new one.
func (w *world) mayBeFormer(m *message) bool {
	reused := func(e erasure) bool { return e.customer == m.listedFor() && e.reused.After(w.born(m)) }
	return slices.ContainsFunc(w.erasures, reused) || (m.parent != nil && m.parent.listedFor() == m.listedFor() && w.mayBeFormer(m.parent))
}

// mayBeErased reports whether an erasure may have come after a message.
func (w *world) mayBeErased(m *message) bool {
	return slices.ContainsFunc(w.erasures, func(e erasure) bool { return e.customer == m.listedFor() && e.until.After(w.born(m)) })
}

// erases reports whether an erasure has surely come after a message, or after the run that alone can send it.
func (w *world) erases(e erasure, m *message) bool {
	switch runs := w.eventsOf(m, "began"); {
	case m.listedFor() != e.customer || m.repeats || (m.customer == "" && m.cohort != nil):
		return false
	case m.parent == nil && (m.cohort == nil || m.cohort.closing != m):
		return !m.sending.until.IsZero() && m.sending.until.Before(e.from)
	case w.calm() && len(runs) > 0 && runs[0].at.Before(e.from):
		return true
	}
	return m.parent != nil && m.cohort == nil && e.quiet && w.erases(e, m.parent)
}

// withCustomers pauses, replays and erases customers.
func withCustomers(w *world) feature {
	const pausing, erasing = "a pause of its customer", "the erasure of its customer"
	const reusing = "a new customer with the name"
	paused := map[string]*ban{}
	pause := func() {
		customer := pick(w, customerNames...)
		w.call("POST /v1/customers/"+customer+"/pause", nil).must()
		if paused[customer] == nil {
			paused[customer] = w.forbid(pausing, nextReading, func(m *message, _ event) bool { return m.customer == customer && !w.mayBeFormer(m) })
		}
	}
	lift := func(customer string) {
		paused[customer].lift()
		delete(paused, customer)
	}
	resume := func(customer string) {
		lift(customer)
		w.call("POST /v1/customers/"+customer+"/resume", nil).must()
	}
	erase := func() {
		e := erasure{span: span{from: time.Now()}, customer: pick(w, customerNames...), quiet: !w.troubled()}
		lift(e.customer) // an erasure ends the pause
		w.until("all hosts have erased "+e.customer, func() bool {
			return len(read[list[any]](w.call("DELETE /v1/customers/"+e.customer, nil)).Silent) == 0
		})
		e.until, e.quiet = time.Now(), e.quiet && !w.troubled()
		erased := e
		w.forbid(erasing, 0, func(m *message, _ event) bool { return w.erases(erased, m) })
		if w.has("plans") {
			if w.oneIn(2) {
				late := w.newMessage(nil, plain, func(m *message) { m.givePlan(e.customer) })
				late.excuse, e.late = "it is for an erased customer", late
				w.forbid(reusing, 0, func(m *message, _ event) bool { return m == late })
				w.send(late)
				time.Sleep(time.Millisecond) // a simulated clock would give the deploy the same time
			}
			w.deployPlan(e.customer)
			e.reused = time.Now()
		}
		w.erasures = append(w.erasures, e)
	}
	replay := func() { w.call("POST /v1/customers/"+pick(w, customerNames...)+"/replay", nil).or(http.StatusConflict) }
	return feature{name: "customers", acts: []act{{2, pause}, {3, func() { resume(pick(w, customerNames...)) }}, {1, erase}, {1, replay}},
		begin: func() {
			if !w.calm() { // nothingErasedIsReadable shows that a later try has succeeded
				w.rest.ExpectError("could not erase a customer on this host, trying again")
			}
		},
		windDown: func() {
			for _, customer := range customerNames {
				if paused[customer] != nil {
					resume(customer)
				}
			}
		},
		reached:  func() bool { return slices.ContainsFunc(w.erasures, func(e erasure) bool { return e.late != nil }) },
		promises: []func(){w.bansHold(pausing), w.bansHold(erasing), w.bansHold(reusing), w.nothingErasedIsReadable, w.successorsSeeNothing}}
}

func (w *world) successorsSeeNothing() {
	for _, e := range where(w.erasures, func(e erasure) bool { return e.late != nil }) {
		letters := read[list[letter]](w.call("GET /v1/queues/"+e.late.queue+"/dead?limit=1000&customer="+e.customer, nil)).Items
		runs := read[list[run]](w.call("GET /v1/runs?customer="+e.customer+"&id="+e.late.name, nil)).Items
		if len(runs) > 0 || slices.ContainsFunc(letters, func(l letter) bool { return l.isOf(e.late) }) {
			w.broken("%s was for an erased customer, but the next one sees it", e.late)
		}
	}
}

func (w *world) nothingErasedIsReadable() {
	runs, letters := w.runs("").Items, w.letters()
	var members []member
	for _, c := range w.cohorts {
		members = append(members, w.membersOf(c)...)
	}
	for _, m := range w.messages {
		if !slices.ContainsFunc(w.erasures, func(e erasure) bool { return w.erases(e, m) }) {
			continue
		}
		names := func(result, err string) bool { return result == m.name || strings.Contains(err, " "+m.name) }
		for view, has := range map[string]bool{
			"a run":           slices.ContainsFunc(runs, func(r run) bool { return r.ID == m.name || names(r.Result, r.Error) }),
			"a dead letter":   slices.ContainsFunc(letters, func(l letter) bool { return l.isOf(m) }),
			"a cohort's text": slices.ContainsFunc(members, func(b member) bool { return names(b.Result, b.Error) }),
			"a result":        m.ticket != "" && slices.ContainsFunc(w.fate(m).Runs, func(r run) bool { return names(r.Result, r.Error) }),
			"a stored value":  m.hasPlan() && w.hasValue(m),
		} {
			if has {
				w.broken("%s is erased, but has left %s", m, view)
			}
		}
	}
}
