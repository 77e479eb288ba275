package swarm_test

import (
	"net/http"
	"regexp"
	"time"

	"github.com/guesthand/guesthand/host/internal/store/problems"
)

func (w *world) pages() []problem {
	return where(read[list[problem]](w.call("GET /v1/problems", nil)).Items, func(p problem) bool { return p.Severity == problems.Page })
}

var pagingSeries = regexp.MustCompile(`guesthand_status_problems\{.*severity="page"\} [1-9].*`)

// paging returns the series of a host from which an alert would page.
func (m *machine) paging() []string {
	status, body, err := m.ask("GET /metrics", nil, nil)
	if err != nil || status != http.StatusOK {
		m.w.t.Fatalf("the metrics of %s: %d, %v", m.process.name, status, err)
	}
	return pagingSeries.FindAllString(body, -1)
}

// withOutages takes the broker away from all hosts for over a minute, once.
func withOutages(w *world) feature {
	happened := false
	outage := func() {
		if happened {
			return
		}
		happened = true
		w.awaitQuiet()
		w.note("the broker is away for 80s")
		running := where(w.hosts, (*machine).up)
		for _, m := range running {
			m.lose(1, 80*time.Second)
		}
		time.Sleep(time.Minute)
		for _, m := range running {
			if len(m.paging()) == 0 {
				w.broken("%s does not page after a minute without its broker", m.process.name)
			}
		}
		if len(w.pages()) == 0 {
			w.broken("status has no page after a minute without the broker")
		}
		w.awaitQuiet()
	}
	return feature{name: "outages", fault: true, needs: []string{"lost-answers"}, acts: []act{{1, outage}}, reached: func() bool { return happened }}
}

// withStatus is the engineer on call. Without faults, nothing that the operator or a customer does may page. At the end, only what
// lies in the past may, until it is acknowledged.
func withStatus(w *world) feature {
	noPage := func(when string) {
		for _, p := range w.pages() {
			w.broken("%s, status pages: %s: %s", when, p.Kind, p.Text)
		}
	}
	look := func() {
		if w.calm() {
			noPage("without a fault")
		}
	}
	// A customer switches its script off and on, or deletes it. Then an order comes.
	neglect := func() {
		if !w.has("plans") || !w.calm() {
			return
		}
		const job = "guest-sync"
		w.change("POST /v1/handlers/"+job+"/versions?plan=basic&customer=guest", form{"module", string(actor("plan"))}).must()
		w.awaitHosts(job)
		paused := w.oneIn(2)
		if paused {
			w.call("POST /v1/queues/q/pause?job="+job, nil).must()
		} else {
			w.change("DELETE /v1/handlers/"+job, nil).must()
		}
		time.Sleep(nextReading)
		id := read[struct{ ID string }](w.call("POST /v1/queues/q/jobs/"+job, "")).ID
		time.Sleep(time.Second)
		noPage("after the act of a customer")
		w.call("POST /v1/queues/q/messages/"+id+"/cancel?job="+job, nil).or(http.StatusNotFound, http.StatusConflict)
		time.Sleep(nextReading)
		if paused {
			w.call("POST /v1/queues/q/resume?job="+job, nil).must()
		}
	}
	handOver := func() {
		time.Sleep(time.Minute)
		for _, p := range where(w.pages(), func(p problem) bool { return p.Past }) {
			w.restoreAcknowledged = w.restoreAcknowledged || p.Kind == problems.Restored
			w.call("POST /v1/problems/"+p.ID+"/acknowledge", nil).or(http.StatusNotFound)
		}
		noPage("a minute after the last fault")
		for _, m := range w.hosts {
			for began := time.Now(); len(m.paging()) > 0; time.Sleep(5 * time.Second) {
				if time.Since(began) > time.Minute {
					w.broken("a minute after the acknowledgements, %s has %s", m.process.name, m.paging())
					break
				}
			}
		}
	}
	return feature{name: "status", acts: []act{{2, look}, {1, neglect}}, windDown: handOver}
}

// withRestarts holds that only kills count as crashes.
func withRestarts(w *world) feature {
	noCrash := func() {
		for _, p := range w.problemsOf(problems.Restarts) {
			if p.Severity == problems.Page && !w.has("kills") {
				w.broken("no host was killed, but status says: %s", p.Text)
			}
		}
	}
	return feature{name: "restarts", acts: []act{{1, noCrash}}, promises: []func(){noCrash}}
}
