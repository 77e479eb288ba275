package swarm_test

import (
	"slices"
	"time"
)

// fate is the answer of GET /v1/messages/ID.
type fate struct {
	State string
	Runs  []run
}

func (w *world) fate(m *message) fate {
	return read[fate](w.call("GET /v1/messages/"+m.name+"?"+m.query(), nil))
}

// withResults asks for the ends of messages by their tickets.
func withResults(w *world) feature {
	agrees := func(m *message, f fate) {
		ends := w.eventsOf(m, "succeeded")
		if f.State == "succeeded" && m.job != "unique" && m.job != "debounced" && (len(ends) == 0 || f.Runs[0].Result != m.name) {
			w.broken("the ticket of %s has the success %+v, but the message has succeeded %d times", m, f.Runs[0], len(ends))
		}
	}
	wait := func() {
		if m := w.recent(); m != nil {
			agrees(m, read[fate](w.call("GET /v1/messages/"+m.name+"?wait=1s&"+m.query(), nil)))
		}
	}
	eachHasEnded := func() {
		for _, m := range w.ticketed() {
			f := w.fate(m)
			agrees(m, f)
			want := []string{"succeeded"}
			switch {
			case w.excuse(m) != "":
				want = []string{"succeeded", "dead", "cancelled", "merged", "unknown"}
			case m.deaths > 0 && len(w.eventsOf(m, "succeeded")) == 0:
				want = []string{"dead"}
			case m.deaths > 0 && !w.calm(): // a copy may have died after the success
				want = append(want, "dead")
			}
			// While the store fails, a result stays on its host's disk. So it may be newer than a backup that has its message's end.
			if (w.has("lost-answers") || w.broker.outage) && (w.lostDisk || w.lost(span{m.sending.from, time.Now()})) {
				want = append(want, "unknown")
			}
			if !slices.Contains(want, f.State) {
				w.broken("at rest, the ticket of %s says %s, want one of %q", m, f.State, want)
			}
		}
	}
	return feature{name: "results", always: true, acts: []act{{2, wait}}, promises: []func(){eachHasEnded}}
}
