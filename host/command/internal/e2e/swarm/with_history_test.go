package swarm_test

import (
	"fmt"
	"slices"
)

// withHistory replaces hosts by others with empty disks. Only beside PostgreSQL do the hosts keep a history of their runs.
func withHistory(w *world) feature {
	replace := func() {
		if m := pick(w, w.hosts...); w.oneIn(3) && m.up() {
			w.stop(m)
			if m.isCut() {
				<-m.dead
			}
			w.note("%s gets an empty disk", m.name)
			m.data, w.lostDisk = w.newDisk(), true
			w.start(m)
		}
	}
	answersSayWhatTheyLack := func() {
		all := w.runs("outcome=success")
		for _, m := range w.owed() {
			listed := slices.ContainsFunc(all.Items, func(r run) bool { return r.Result == m.name })
			excused := len(all.Missing) > 0 && w.broker.database == ""
			if w.calm() && len(w.eventsOf(m, "succeeded")) > 0 && !listed && !excused {
				w.broken("the run of %s is not listed; the answer says %q", m, all.Missing)
			}
		}
	}
	return feature{name: "history", acts: []act{{1, replace}}, promises: []func(){answersSayWhatTheyLack},
		settings: func() string {
			if w.broker.database == "" {
				return ""
			}
			return fmt.Sprintf("history.url = %q", w.broker.database)
		}}
}
