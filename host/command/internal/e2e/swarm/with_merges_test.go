package swarm_test

import "slices"

const mergeSettings = `
handlers.unique.unique = "header:X-Group"
handlers.debounced.debounce = { key = "header:X-Group", wait = "3s", max = "20s" }
`

// merging is the excuse of a message that another one may stand for.
const merging = "it may be merged"

// withMerges sends unique and debounced messages. Each customer is one group.
func withMerges(w *world) feature {
	var sent []*message
	burst := func() {
		job, customer := pick(w, "unique", "debounced"), pick(w, customerNames...)
		for range 1 + w.IntN(3) {
			m := w.newMessage(nil, plain, func(m *message) {
				m.queue, m.job, m.customer, m.headers, m.excuse = "q", job, customer, []string{"X-Group", customer}, merging
			})
			sent = append(sent, m)
			w.send(m)
		}
	}
	aRunFollowsEachSend := func() {
		for _, m := range sent {
			group := where(sent, func(other *message) bool { return other.job == m.job && other.customer == m.customer })
			// A cancellation also ends the work of the messages that were merged.
			if w.lost(m.sending) || w.mayBeErased(m) || slices.ContainsFunc(group, func(other *message) bool { return other.excuse != merging }) {
				continue
			}
			if !slices.ContainsFunc(group, func(other *message) bool {
				return slices.ContainsFunc(w.eventsOf(other, "began"), func(e event) bool { return !e.at.Before(m.sending.from) })
			}) {
				w.broken("no run of its group has begun after the send of %s", m)
			}
		}
	}
	return feature{name: "merges", settings: func() string { return mergeSettings }, acts: []act{{3, burst}},
		promises: []func(){aRunFollowsEachSend}}
}
