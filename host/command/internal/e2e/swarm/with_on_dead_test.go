package swarm_test

import (
	"fmt"
	"slices"
	"strings"
)

// withOnDead hands dead letters to a job, on their own queue or on one queue.
func withOnDead(w *world) feature {
	same := func(a event) func(event) bool {
		return func(b event) bool { return a.id == b.id && a.replays == b.replays }
	}
	// A host hands a letter over from its memory, once the broker has confirmed it. If it gives up either step, it must log that.
	mayBeLost := func(e event) bool {
		gaveUp := func(line string) bool {
			return strings.Contains(line, "events dropped") || (strings.Contains(line, "could not settle") && strings.Contains(line, " id="+e.id+" "))
		}
		return e.host.cutBy(e.host.learnsBy(e.at, e.at.Add(soon))) ||
			(!w.calm() && slices.ContainsFunc(strings.Split(e.host.log.String(), "\n"), gaveUp))
	}
	// owed has only the last run of each life of a message, because an earlier one may have been lost or discarded.
	owed := func(m *message) (all []event) {
		deaths := w.eventsOf(m, "dead")
		for i, e := range deaths {
			if !slices.ContainsFunc(deaths[i+1:], same(e)) && !mayBeLost(e) && !w.lost(span{e.at, e.host.learnsBy(e.at, e.at.Add(soon))}) {
				all = append(all, e)
			}
		}
		return all
	}
	getsEachLetter := func() {
		for _, m := range w.owed() {
			for _, e := range owed(m) {
				if !slices.ContainsFunc(w.eventsOf(m, "buried"), same(e)) {
					w.broken("%s has died at %s on %s, but on_dead has not got its letter", m, w.clock(e.at), e.host.name)
				}
			}
		}
	}
	return feature{name: "on-dead", needs: []string{"dead-letters"}, promises: []func(){getsEachLetter},
		reached:  func() bool { return slices.ContainsFunc(w.owed(), func(m *message) bool { return len(owed(m)) > 0 }) },
		settings: func() string { return fmt.Sprintf("on_dead = %q", []string{"bury", "r/bury"}[w.seed/2%2]) }}
}
