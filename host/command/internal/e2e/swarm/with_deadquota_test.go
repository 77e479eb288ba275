package swarm_test

import "fmt"

// maxLetters is dead.max with the feature deadquota.
const maxLetters = 3

// withDeadQuota lets one customer fill the small room for dead letters.
func withDeadQuota(w *world) feature {
	flood := func() {
		for range maxLetters {
			w.send(w.newMessage(nil, plain, func(m *message) {
				m.queue, m.deaths, m.steps = "q", 1000, step('d', 1000, "", "")
				m.givePlan("globex")
			}))
		}
	}
	bounded := func() {
		if n := len(where(w.letters(), func(l letter) bool { return l.Queue == "q" })); n > maxLetters {
			w.broken("queue q has %d dead letters, but dead.max is %d", n, maxLetters)
		}
	}
	return feature{name: "deadquota", needs: []string{"plans", "dead-letters"}, acts: []act{{1, flood}}, promises: []func(){bounded},
		settings: func() string { return fmt.Sprint("queues.q.dead.max = ", maxLetters) }}
}
