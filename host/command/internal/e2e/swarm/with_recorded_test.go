package swarm_test

import (
	"slices"

	"github.com/guesthand/guesthand/host/internal/config/records"
)

// withRecorded records each run of one job. Any host then has the records of all.
func withRecorded(w *world) feature {
	const job = "other"
	type page struct {
		Items []records.Summary
		Next  string
	}
	recorded := func() (all []records.Summary) {
		for p := (page{}); ; {
			p = read[page](w.call("GET /v1/handlers/"+job+"/records?brief=true&after="+p.Next, nil))
			if all = append(all, p.Items...); p.Next == "" {
				return all
			}
		}
	}
	hasEachSuccess := func() {
		if !w.calm() || w.lostDisk || len(w.erasures) > 0 {
			return
		}
		all := recorded()
		for _, m := range where(w.messages, func(m *message) bool { return m.job == job }) {
			for _, e := range w.eventsOf(m, "succeeded") {
				if !slices.ContainsFunc(all, func(s records.Summary) bool { return s.ID == e.id }) {
					w.broken("%s has succeeded, but no host has its record", m)
				}
			}
		}
	}
	return feature{name: "recorded", settings: func() string { return "handlers." + job + ".record = { share = 1 }\n" },
		acts: []act{{1, func() { recorded() }}}, promises: []func(){hasEachSuccess}}
}
