package swarm_test

import (
	"errors"
	"fmt"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/pending"
	hostfeature "github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// withPending changes the settings of a handler, and reloads the hosts while they work.
func withPending(w *world) feature {
	concurrency := 2
	change := func() {
		concurrency = 5 - concurrency
		for _, m := range where(w.hosts, (*machine).up) {
			hostfeature.Of[pending.Watch](m.Features()).Compare(m.load)
			w.until("the note about a change that is not in force", func() bool { return len(m.Features().Notes()) > 0 })
			w.note("%s reloads", m.process.name)
			_, _, errs := m.Reload(w.t.Context(), checktest.Must(m.load())(w.t))
			if err := errors.Join(errs...); err != nil && !w.troubled() {
				w.broken("the reload of %s has failed: %v", m.process.name, err)
			}
		}
	}
	allIsInForce := func() {
		for _, p := range w.problemsOf(problems.Pending) {
			w.broken("after the reloads, status says: %s", p.Text)
		}
	}
	return feature{name: "pending", acts: []act{{1, change}}, promises: []func(){allIsInForce},
		settings: func() string { return fmt.Sprint("handlers.other.concurrency = ", concurrency) }}
}
