package host_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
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

// awaitLimited waits until n messages wait for a limit.
func awaitLimited(t *testing.T, h *running, n int) {
	t.Helper()
	hosttest.Eventually(t, patience, "messages that wait for a limit", func() bool {
		all, err := h.Waiting(t.Context(), ledger.Filter{Limit: 1000})
		return err == nil && len(slices.DeleteFunc(all, func(w worker.Waiting) bool { return w.Why != worker.WhyLimit })) >= n
	})
}

// A message that waits for a limit follows the new one after a reload.
func TestReloadOfLimits(t *testing.T) {
	t.Parallel()
	r := newRig(t, quick+"handler = \"puppet\"\n[handlers.puppet]\nlimits = [{ rate = \"1/h\" }]\n")
	r.install("puppet")
	h := r.start()
	h.end(h.send("puppet", "0"))
	id := h.send("puppet", "0")
	awaitLimited(t, h, 1)
	r.config = strings.Replace(r.config, "1/h", "9/s", 1)
	if _, _, errs := h.Reload(t.Context(), r.parse()); len(errs) != 0 {
		t.Fatal(errs)
	}
	h.end(id)
}

// A burst was put back for minutes, because the runs were long. Once the group is idle, new messages do not wait for it.
func TestIdleGroupTakesNewMessages(t *testing.T) {
	t.Parallel()
	r := newRig(t, quick+"[handlers.puppet]\ntimeout = \"15m\"\nlimits = [{ running = 1, key = \"header:Tenant\" }]\n")
	r.restless("the backlog stays")
	r.hasty()
	r.install("puppet")
	h := r.start()
	for range 8 { // so many make the host trust their length
		h.end(h.send("puppet", "sleep 400"))
	}
	hosttest.Eventually(t, patience, "a warning about their tenant", r.logged("no value for the key of a limit"))
	long := h.send("puppet", "sleep 600000", "Tenant", "0")
	hosttest.Eventually(t, patience, "a run", func() bool { return runs(h) == 1 })
	r.produce(500, 1, "puppet", "0")
	awaitLimited(t, h, 490)
	if _, err := h.Cancel(t.Context(), "q", long); err != nil {
		t.Fatal(err)
	}
	var ids []string
	hosttest.Eventually(t, patience, "a run of a new message", func() bool {
		if h.Settled() > int64(len(ids)) { // again and again, because it may meet a returning message in the line
			ids = append(ids, h.send("puppet", "0", "Tenant", "0"))
		}
		return slices.ContainsFunc(ids, func(id string) bool { return len(h.history(id)) > 0 })
	})
}
