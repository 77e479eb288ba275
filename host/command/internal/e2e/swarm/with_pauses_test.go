package swarm_test

// withPauses pauses queues and jobs.
func withPauses(w *world) feature {
	const why = "a pause of its queue or job"
	type place struct{ queue, job string }
	paused := map[place]*ban{}
	resume := func(queue string) {
		for p, b := range paused {
			if p.queue == queue {
				b.lift()
			}
		}
		for p := range paused {
			if p.queue == queue {
				w.call("POST /v1/queues/"+queue+"/resume?job="+p.job, nil).must()
				delete(paused, p)
			}
		}
	}
	pause := func() {
		p := place{pick(w, queues...), pick(w, "", "work", "other", "durable")}
		w.call("POST /v1/queues/"+p.queue+"/pause?job="+p.job, nil).must()
		if paused[p] == nil {
			paused[p] = w.forbid(why, soon, func(m *message, _ event) bool { return m.queue == p.queue && (p.job == "" || m.job == p.job) })
		}
	}
	type status struct {
		Queue  string
		Pauses []any
	}
	noneIsLeft := func() {
		for _, q := range read[list[status]](w.call("GET /v1/queues", nil)).Items {
			if len(q.Pauses) > 0 {
				w.broken("queue %s has the pauses %v after its resume", q.Queue, q.Pauses)
			}
		}
	}
	return feature{name: "pauses", acts: []act{{2, pause}, {3, func() { resume(pick(w, queues...)) }}},
		windDown: func() {
			for _, q := range queues {
				resume(q)
			}
		},
		promises: []func(){w.bansHold(why), noneIsLeft}}
}
