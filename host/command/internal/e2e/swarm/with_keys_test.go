package swarm_test

import (
	"fmt"

	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// withKeys changes the store's key once, in the steps of the manual, with other acts between them.
func withKeys(w *world) feature {
	type keys struct{ key, old string }
	rounds := []keys{{"FIRST", ""}, {"FIRST", `"env:SECOND"`}, {"SECOND", `"env:FIRST"`}, {"SECOND", ""}}
	round := 0
	type rekeyed struct{ Done bool }
	next := func() {
		if round == 2 {
			w.until("rekey is done", func() bool {
				a := w.change("POST /v1/rekey", nil)
				return read[rekeyed](a).Done
			})
		}
		if round == 3 || (round == 2 && w.has("brokerwatch")) { // a backup needs the key of its time
			return
		}
		round++
		for _, m := range w.hosts {
			w.stop(m)
			w.start(m)
		}
	}
	noneIsWrong := func() {
		for _, p := range w.problemsOf(problems.WrongKey) {
			w.broken("status reports a wrong key: %s", p.Text)
		}
	}
	return feature{name: "keys", acts: []act{{1, next}}, promises: []func(){noneIsWrong},
		settings: func() string {
			return fmt.Sprintf("store.key = \"env:%s\"\nstore.old_keys = [%s]", rounds[round].key, rounds[round].old)
		}}
}
