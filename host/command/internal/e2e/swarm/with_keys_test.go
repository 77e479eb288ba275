package swarm_test

import (
	"fmt"
	"time"

	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// withKeys changes the store's key once, in the steps of the manual, with other acts between them. One durable message sleeps through all
// of it, with a step in its journal.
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
	var sleeper *message
	// The operator deletes the value that the step has stored, so it returns only if the step is repeated.
	fallAsleep := func() {
		sleeper = w.newMessage(nil, plain, func(m *message) {
			m.job, m.customer = "durable", ""
			m.steps = step('k', 0, m.name, "stored") + step('a', (24*time.Hour).Milliseconds(), m.name, "")
		})
		w.send(sleeper)
		w.until(sleeper.name+" waits for its signal", func() bool { return len(w.fate(sleeper).Runs) > 0 })
		w.call("DELETE /v1/handlers/durable/value?key="+sleeper.name, nil).must()
	}
	wake := func() {
		w.call("POST /v1/queues/"+sleeper.queue+"/signals/"+sleeper.name, "yes").must()
		w.until(fmt.Sprintf("the durable message %s goes on from its journal, after %d of 3 changes of the keys", sleeper, round), func() bool {
			return w.excuse(sleeper) != "" || len(w.eventsOf(sleeper, "succeeded")) > 0
		})
	}
	keepsItsStep := func() {
		if w.hasValue(sleeper) {
			w.broken("the durable message %s has repeated its step, after %d of 3 changes of the keys", sleeper, round)
		}
	}
	noneIsWrong := func() {
		for _, p := range w.problemsOf(problems.WrongKey) {
			w.broken("status reports a wrong key: %s", p.Text)
		}
	}
	return feature{name: "keys", begin: fallAsleep, acts: []act{{1, next}}, windDown: wake, promises: []func(){noneIsWrong, keepsItsStep},
		reached: func() bool { return round == 3 && w.excuse(sleeper) == "" },
		settings: func() string {
			text := fmt.Sprintf("store.key = \"env:%s\"\nstore.old_keys = [%s]\nhandlers.durable.kv = {}\n", rounds[round].key, rounds[round].old)
			if !w.has("signals") {
				text += durableSettings
			}
			return text
		}}
}
