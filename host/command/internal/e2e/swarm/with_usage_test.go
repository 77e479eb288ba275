package swarm_test

import "github.com/guesthand/guesthand/host/internal/config/ownership"

// withUsage compares the usage of each customer with the runs that the actor has logged. An erasure leaves the usage.
func withUsage(w *world) feature {
	type item struct {
		Customer string
		Runs     int
	}
	report := func() list[item] { return read[list[item]](w.call("GET /v1/usage?month=this&by=customer", nil)) }
	hasEachRun := func() {
		if !w.calm() {
			return
		}
		counted, ran := map[string]int{}, map[string]int{}
		for _, i := range report().Items {
			name, _ := ownership.CutFormer(i.Customer)
			counted[name] += i.Runs
		}
		for _, m := range w.messages {
			for _, e := range w.eventsOf(m, "succeeded", "failed", "delayed", "dead") {
				if e.version != "draft" {
					ran[m.customer]++
				}
			}
		}
		// The usage also has the runs that were stopped, or have gone to sleep.
		for _, customer := range customerNames {
			if counted[customer] < ran[customer] {
				w.broken("the usage of %s has %d runs, but %d have ended", customer, counted[customer], ran[customer])
			}
		}
	}
	return feature{name: "usage", acts: []act{{1, func() { report() }}}, promises: []func(){hasEachRun}}
}
