package swarm_test

import (
	"encoding/json"
	"net/http"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
)

// withDrafts tries drafts that store a value and send a message. Neither may take effect.
func withDrafts(w *world) feature {
	var tried []*message
	try := func() {
		m := w.newMessage(nil, plain, func(m *message) { m.givePlan(pick(w, customerNames...)) })
		m.steps = step('k', 0, m.name, "stored") + w.newMessage(m, plain, inheritPlan).sendStep('s')
		tried = append(tried, m)
		request := checktest.Must(json.Marshal(object{"payload": m.payload(), "queue": m.queue}))(w.t)
		a := w.call("POST /v1/handlers/"+m.job+"/try", form{"message", string(request), "module", string(actor("draft"))})
		// The customer may be paused, or at its limit.
		if a.or(http.StatusConflict, http.StatusTooManyRequests) && w.calm() && read[run](a).Outcome != "success" {
			w.broken("the draft %s has failed: %s", m, a.body)
		}
	}
	leaveNothing := func() {
		for _, m := range tried {
			if w.hasValue(m) || len(w.eventsOf(m.children[0], "began")) > 0 {
				w.broken("the draft %s has stored its value or sent its message", m)
			}
		}
	}
	return feature{name: "drafts", needs: []string{"plans"}, acts: []act{{1, try}}, promises: []func(){leaveNothing}}
}
