package compat_test

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"
)

const mixedConfig = slowMachine + `
[admin]
listen = "none"
[queues.work]
broker = "main"
lease = "5m"
retry = { max_attempts = 5 }
[queues.shared]
broker = "main"
lease = "5m"
[queues.held]
broker = "main"
`

// Hosts of the release and of the tree work on one broker, as they do while hosts are upgraded one after the other.
func TestSideBySide(t *testing.T) {
	t.Parallel()
	for _, driver := range slices.Sorted(maps.Keys(servers)) {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			w := newWitness(t)
			config := startBroker(t, driver) + mixedConfig + w.handler("probe") + w.handler("steps") + "durable = true\n"
			old := released.start(t, newSite(t, config, probes(t, "probe", "steps")))
			young := current.start(t, newSite(t, config, probes(t, "probe", "steps")))

			t.Run("hosts", func(t *testing.T) { seeEachOther(t, old, young) })
			t.Run("each message once", func(t *testing.T) { shareMessages(t, w, old, young) })
			t.Run("from the release to the tree", func(t *testing.T) { handOver(t, w, old, young) })
			t.Run("from the tree to the release", func(t *testing.T) { handOver(t, w, young, old) })
			t.Run("short sleeps, from the tree to the release", func(t *testing.T) { handOverNaps(t, w, young, old) })

			t.Run("results", func(t *testing.T) { awaitResults(t, young, old) })
			t.Run("priorities", func(t *testing.T) { handOverPriorities(t, young, old) })

			young.stop(t)
			old.stop(t)
			again := released.start(t, old.dir)
			again.post(t, "/v1/queues/work/resume?here=true", "")
			again.send(t, message{id: "restarted", do: "get"})
			expect(t, "the values, after the release has started again", again.result(t, "restarted"), storedValues)
			again.stop(t)
		})
	}
}

// seeEachOther expects that both hosts answer the questions of the other one.
func seeEachOther(t *testing.T, hosts ...*host) {
	for _, h := range hosts {
		h.eventually(t, func() error {
			answering := 0
			for _, other := range items[struct{ Silent bool }](t, h, "/v1/hosts") {
				if !other.Silent {
					answering++
				}
			}
			return equal("hosts that answer", answering, len(hosts))
		})
	}
}

// shareMessages lets both hosts send to one queue and take from it at the same time.
func shareMessages(t *testing.T, w *witness, a, b *host) {
	const count = 40
	priorities := []string{"", "", "", "high", "low"}
	id := func(i int) string { return fmt.Sprint("shared-", i) }
	for i := range count {
		[]*host{a, b}[i%2].send(t, message{queue: "shared", id: id(i), do: "call", priority: priorities[i%len(priorities)]})
	}
	for _, h := range []*host{a, b} {
		// Without here=true, a host also asks the other one for its ledger.
		h.eventually(t, func() error {
			return equal("successes on both hosts", len(items[run](t, h, "/v1/runs?queue=shared&outcome=success")), count)
		})
	}
	for i := range count {
		expect(t, "runs of message "+id(i), w.requests(id(i)), 1)
	}
}

// handOver lets one host begin messages, and the other one continue them.
func handOver(t *testing.T, w *witness, from, to *host) {
	id := func(do string) string { return from.name + "-" + do }
	giveWork(t, from, to)
	for _, do := range []string{"put", "die", "delay"} {
		from.send(t, message{id: id(do), do: do, key: id(do)})
	}
	for _, do := range []string{"sleep", "await"} {
		from.send(t, message{job: "steps", id: id(do), do: do})
	}
	for _, do := range []string{"put", "die", "delay", "sleep", "await"} {
		from.ran(t, id(do), 1)
	}
	from.post(t, "/v1/queues/held/pause", "")
	letters := items[any](t, from, "/v1/queues/work/dead/"+id("die"))

	giveWork(t, to, from)
	expect(t, "a message with the same key is a duplicate", to.send(t, message{id: id("again"), key: id("put")}), true)
	to.send(t, message{id: id("get"), do: "get"})
	expect(t, "the values", to.result(t, id("get")), storedValues)

	to.promote(t, id("sleep"))
	to.post(t, "/v1/queues/work/signals/go-"+id("await"), "yes")
	for do, woken := range map[string]string{"sleep": "slept", "await": "yes"} {
		expect(t, "the durable message "+id(do), to.result(t, id(do)), resumed(woken))
		expect(t, "requests of message "+id(do), w.requests(id(do)), 2)
	}

	to.promote(t, id("delay"))
	expect(t, "the delayed message", to.result(t, id("delay")), report("delay", 0, 1, "page 2"))

	if from.version == released { // the tree may show more fields than the release
		expectKept(t, "the dead letter", letters, items[any](t, to, "/v1/queues/work/dead/"+id("die")), "id")
	}
	to.post(t, "/v1/queues/work/dead/"+to.deadEntry(t, id("die"))+"/replay", "")
	expect(t, "the replayed message", to.result(t, id("die")), report("die", 0, 0, ""))

	to.eventually(t, func() error { return equal("the other host's pause holds", to.queue(t, "held").Paused, true) })
	to.post(t, "/v1/queues/held/resume", "")
	from.eventually(t, func() error { return equal("the pause holds after a resume", from.queue(t, "held").Paused, false) })
}

// awaitResults waits on the tree's host for messages that the release runs, whether or not that keeps results.
func awaitResults(t *testing.T, young, old *host) {
	giveWork(t, old, young)
	for range 2 {
		sent := time.Now()
		young.send(t, message{id: "twice", do: "get"})
		fate := decode[struct {
			State string
			Runs  []struct{ Started time.Time }
		}](t, young.call(t, request{method: "GET", path: "/v1/messages/twice?queue=work&wait=1m"}))
		if fate.State != "succeeded" || fate.Runs[0].Started.Before(sent) {
			t.Errorf("the wait for a message from %s returns %+v, want a success since then", sent, fate)
		}
	}
}

// handOverNaps lets the release continue a message that waits at the broker for many short sleeps at once. The release
// itself would have stayed in memory for each of them.
func handOverNaps(t *testing.T, w *witness, young, old *host) {
	giveWork(t, young, old)
	young.send(t, message{job: "steps", id: "naps", do: "naps"})
	young.ran(t, "naps", 1)
	giveWork(t, old, young)
	old.promote(t, "naps")
	expect(t, "the message", old.result(t, "naps"), resumed("napped"))
	expect(t, "its requests", w.requests("naps"), 2)
}

// handOverPriorities lets the release run messages with priorities.
func handOverPriorities(t *testing.T, young, old *host) {
	giveWork(t, old, young)
	priorities := []string{"high", "low", "normal"}
	for _, priority := range priorities {
		young.send(t, message{id: priority, priority: priority})
	}
	for _, priority := range priorities {
		old.ran(t, priority, 1)
	}
}

// giveWork lets only one of two hosts run the messages of the queue "work".
func giveWork(t *testing.T, worker, idle *host) {
	t.Helper()
	idle.post(t, "/v1/queues/work/pause?here=true", "")
	worker.post(t, "/v1/queues/work/resume?here=true", "")
}
