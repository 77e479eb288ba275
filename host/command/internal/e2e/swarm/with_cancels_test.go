package swarm_test

import "net/http"

const cancellation = "its cancellation"

// withCancels cancels single messages.
func withCancels(w *world) feature {
	cancel := func() {
		m := w.recent()
		if m == nil {
			return
		}
		a := w.call("POST /v1/queues/"+m.queue+"/messages/"+m.name+"/cancel?job="+m.job+"&ticket="+m.ticket, nil)
		if a.or(http.StatusNotFound, http.StatusConflict) || a.repeated {
			m.excuse = "it is cancelled"
		}
		if a.ok() { // a later replay is not affected
			w.forbid(cancellation, soon, func(other *message, e event) bool { return other == m && e.replays == "" })
		}
	}
	return feature{name: "cancels", acts: []act{{3, cancel}}, promises: []func(){w.bansHold(cancellation)}}
}
