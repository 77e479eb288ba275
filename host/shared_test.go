package host_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/hosttest"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/worker"
)

// A message over a limit waits on every host, without a slot and without a counted attempt. Messages of other groups run.
func TestLimitsOfAllHosts(t *testing.T) {
	for name, queue := range map[string]string{"several jobs": "", "one handler": "handler = \"puppet\"\n"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, strings.TrimSpace(quick)+"\n"+queue+`
[handlers.puppet]
timeout = "15m"
limits = [{ running = 1, key = "header:Tenant" }, { running = 9 }]
`)
			r.hasty()
			r.install("puppet")
			hosts := []*running{r.start(), r.start()}
			first := hosts[0].send("puppet", "sleep 600000", "Tenant", "a")
			hosttest.Eventually(t, patience, "a run", func() bool { return runs(hosts[0]) == 1 })
			var waits []string
			for range 20 {
				waits = append(waits, hosts[0].send("puppet", "0", "Tenant", "a"))
			}
			for i := range 20 {
				hosts[0].end(hosts[1].send("puppet", "0", "Tenant", fmt.Sprint("b", i%3)))
			}
			seen := map[string]worker.Why{}
			hosttest.Eventually(t, patience, "the others to be shown as waiting", func() bool {
				for _, h := range hosts {
					all, err := h.Waiting(t.Context(), ledger.Filter{Limit: 1000})
					if err != nil {
						t.Fatal(err)
					}
					for _, w := range all {
						if w.Why == worker.WhyLimit {
							seen[w.ID] = w.Why
						}
					}
				}
				return !slices.ContainsFunc(waits, func(id string) bool { return seen[id] == "" })
			})
			if _, err := hosts[0].Cancel(t.Context(), "q", first); err != nil { // wherever it runs
				t.Fatal(err)
			}
			for _, id := range waits {
				if rows := hosts[0].end(id); outcomes(rows) != "success/acked" || rows[0].Attempt != 1 {
					t.Errorf("waiting counted: %+v", rows)
				}
			}
		})
	}
}
