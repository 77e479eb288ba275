package compat_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The queue "work" has a long lease, so that its counts are exact on a busy machine too. The host is killed while it
// may hold messages of the other queues. They have short leases, because the test waits for their end. A message that
// waits for a signal needs such a queue too, since a host takes it from time to time to look for the signal.
const storedConfig = slowMachine + `
[admin]
listen = "none"
[queues.work]
broker = "main"
lease = "5m"
retry = { max_attempts = 5 }
[queues.busy]
broker = "main"
lease = "5s"
retry = { max_stalls = 100 }
[queues.approvals]
broker = "main"
lease = "20s"
retry = {}
[queues.held]
broker = "main"
lease = "5s"
retry = { max_stalls = 100 }
[handlers.rare]
limits = [{ rate = "1/h", key = "header:X-Customer" }]
[schedules.second]
every = "1s"
missed = "all"
queue = "held"
job = "tick"
`

// backlog is how many messages wait in a paused queue.
const backlog = 20

// upgrade is a site whose host of the release is killed, and replaced by one of the tree.
type upgrade struct {
	driver  string
	witness *witness
	// What the release showed before it was killed.
	ledger, deadLetters, records []any
	killed                       time.Time
}

// What a host of the release has stored opens whole on the tree, even if that host had no time to stop.
func TestStored(t *testing.T) {
	t.Parallel()
	for _, driver := range append(slices.Sorted(maps.Keys(servers)), "embedded") {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			u := &upgrade{driver: driver, witness: newWitness(t)}
			config := startBroker(t, driver) + storedConfig +
				u.witness.handler("probe") + "record = { share = 1.0 }\n" + u.witness.handler("steps") + "durable = true\n"
			dir := newSite(t, config, probes(t, "probe", "steps", "rare", "tick"))

			old := released.start(t, dir)
			u.fill(t, old)
			old.signal(t, syscall.SIGKILL)
			u.killed = time.Now()
			u.witness.open.Store(true)

			cold := jsonLines(t, current.must(t, dir, "runs", "--json", "--limit", "1000"))
			expectKept(t, "the ledger before the first start", u.ledger, cold, "id", "attempt")
			h := current.start(t, dir)
			// The order matters: keys expire soon, and later parts change what earlier ones look at.
			for _, part := range []struct {
				name  string
				check func(*testing.T, *host)
			}{
				{"duplicate keys", u.keys}, {"ledger", u.history}, {"pauses", u.pauses}, {"dead letters", u.dead},
				{"delays", u.delays}, {"values", u.values}, {"durable runs", u.durable}, {"records", u.recorded},
				{"in flight", u.inFlight}, {"limits", u.limits}, {"backlog", u.waiting}, {"schedule", u.schedule},
			} {
				t.Run(part.name, func(t *testing.T) { part.check(t, h) })
			}
			h.stop(t)
		})
	}
}

// fill brings something of every kind into the broker and the data directory.
func (u *upgrade) fill(t *testing.T, h *host) {
	h.post(t, "/v1/queues/held/pause", "")
	h.post(t, "/v1/queues/work/pause?job=tick&for=1h", "")
	h.post(t, "/v1/queues/busy/pause?job=tick&here=true", "")
	h.post(t, "/v1/queues/approvals/signals/go-early", "stored")
	for _, do := range []string{"put", "call", "die", "fail", "delay"} {
		h.send(t, message{id: do, do: do})
	}
	h.send(t, message{job: "steps", id: "sleep", do: "sleep"})
	h.send(t, message{queue: "approvals", job: "steps", id: "await", do: "await"})
	h.send(t, message{queue: "busy", job: "rare", id: "rare-1", customer: "a"})
	for id, n := range map[string]int{"put": 1, "call": 1, "die": 1, "fail": 2, "delay": 1, "sleep": 1, "await": 1, "rare-1": 1} {
		h.ran(t, id, n)
	}
	h.eventually(t, func() error {
		return equal("records of a message", len(items[any](t, h, "/v1/messages/call/calls?queue=work&job=probe")), 1)
	})
	u.records = jsonLines(t, h.must(t, h.dir, "record", "probe", "--json"))
	u.deadLetters = items[any](t, h, "/v1/queues/work/dead")
	u.ledger = items[any](t, h, "/v1/runs?here=true&limit=1000")

	h.send(t, message{queue: "busy", job: "rare", id: "rare-2", customer: "a"})
	h.eventually(t, func() error { return equal("a message waits for its limit", limited(t, h)["rare-2"], true) })
	h.eventually(t, func() error {
		sent := items[struct{ Last string }](t, h, "/v1/schedules")[0].Last != ""
		return equal("the schedule has sent a message", sent, true)
	})
	for i := range backlog {
		h.send(t, message{queue: "held", id: fmt.Sprint("backlog-", i)})
	}
	h.send(t, message{queue: "busy", id: "hang", do: "hang"})
	u.witness.awaitHang(t, h)
	// This message still waits, because the release's embedded broker stores only the keys of such messages.
	h.send(t, message{id: "postponed", delay: "1h", key: "order-7"})
	// On NATS a host receives a delayed message and gives it back. The kill must not leave it under the long lease.
	h.eventually(t, func() error {
		q := h.queue(t, "work")
		return equal("held and delayed messages", [2]int{q.InFlight, q.Delayed}, [2]int{0, 4})
	})
	h.send(t, message{queue: "busy", id: "soon", delay: "2s"})
}

func (u *upgrade) keys(t *testing.T, h *host) {
	expect(t, "a message with the same key is a duplicate", h.send(t, message{id: "again", key: "order-7"}), true)
}

func (u *upgrade) history(t *testing.T, h *host) {
	expectKept(t, "the ledger", u.ledger, items[any](t, h, "/v1/runs?here=true&limit=1000"), "id", "attempt")
}

func (u *upgrade) pauses(t *testing.T, h *host) {
	h.eventually(t, func() error {
		return errors.Join(equal("the queue is paused", h.queue(t, "held").Paused, true),
			equal("jobs that are paused on all hosts", fmt.Sprint(h.queue(t, "work").Pauses), "[{tick}]"),
			equal("jobs that are paused on this host", fmt.Sprint(h.queue(t, "busy").Pauses), "[{tick}]"))
	})
}

func (u *upgrade) dead(t *testing.T, h *host) {
	expectKept(t, "the dead letters", u.deadLetters, items[any](t, h, "/v1/queues/work/dead"), "id")
	h.post(t, "/v1/queues/work/dead/"+h.deadEntry(t, "die")+"/replay", "")
	expect(t, "the replayed message", h.result(t, "die"), report("die", 0, 0, ""))
}

func (u *upgrade) delays(t *testing.T, h *host) {
	expect(t, "the message whose delay has ended", h.result(t, "soon"), report("report", 0, 0, ""))
	for _, m := range []struct {
		id, result string
		runs       int
	}{
		{"postponed", report("report", 0, 0, ""), 0},
		{"fail", report("fail", 2, 0, "ff"), 2},
		{"delay", report("delay", 0, 1, "page 2"), 1},
	} {
		if err := equal("runs of the delayed message "+m.id, len(h.runs(t, "id="+m.id)), m.runs); err != nil {
			t.Fatal(err)
		}
		h.promote(t, m.id)
		expect(t, "message "+m.id, h.result(t, m.id), m.result)
	}
}

func (u *upgrade) values(t *testing.T, h *host) {
	h.send(t, message{id: "get", do: "get"})
	expect(t, "the values", h.result(t, "get"), storedValues)
}

func (u *upgrade) durable(t *testing.T, h *host) {
	h.promote(t, "sleep")
	waited := decode[struct{ Waited []string }](t, h.post(t, "/v1/queues/approvals/signals/go-await", "yes")).Waited
	if err := equal("messages that wait for the signal", strings.Join(waited, " "), "await"); err != nil {
		t.Fatal(err)
	}
	h.send(t, message{queue: "approvals", job: "steps", id: "early", do: "await"})
	for id, woken := range map[string]string{"sleep": "slept", "await": "yes", "early": "stored"} {
		expect(t, "message "+id, h.result(t, id), resumed(woken))
		expect(t, "requests of message "+id, u.witness.requests(id), 2)
	}
}

func (u *upgrade) recorded(t *testing.T, h *host) {
	expectKept(t, "the records", u.records, jsonLines(t, h.must(t, h.dir, "record", "probe", "--json", "-n", "0")), "run")
	replay := decode[struct{ Outcome, Result string }](t, h.must(t, h.dir, "replay", "call", "--json"))
	expect(t, "the replay", replay.Outcome+": "+replay.Result, "success: request 1")
	expect(t, "requests, with the replay", u.witness.requests("call"), 1)
}

func (u *upgrade) inFlight(t *testing.T, h *host) {
	expect(t, "the message that was running", h.result(t, "hang"), report("hang", 0, 0, ""))
}

func (u *upgrade) limits(t *testing.T, h *host) {
	h.send(t, message{queue: "busy", job: "rare", id: "rare-3", customer: "a"})
	h.send(t, message{queue: "busy", job: "rare", id: "rare-4", customer: "b"})
	h.result(t, "rare-4")
	started := 0
	for _, id := range []string{"rare-2", "rare-3"} {
		h.eventually(t, func() error {
			if len(h.runs(t, "outcome=success&id="+id)) > 0 {
				started++
				return nil
			}
			return equal("message "+id+" waits for its limit", limited(t, h)[id], true)
		})
	}
	allowed := 0
	if u.driver == "embedded" {
		allowed = 1 // a single host saves its rates once a second, and this one was killed
	}
	if started > allowed {
		t.Errorf("%d messages have started although their customer had used up the rate, want at most %d", started, allowed)
	}
}

// limited returns the ids of the messages that wait for a limit on this host.
func limited(t *testing.T, h *host) map[string]bool {
	ids := map[string]bool{}
	for _, m := range items[struct{ ID, Why string }](t, h, "/v1/waiting?here=true&job=rare") {
		ids[m.ID] = m.Why == "limit"
	}
	return ids
}

func (u *upgrade) waiting(t *testing.T, h *host) {
	expect(t, "runs in the paused queue", len(h.runs(t, "queue=held&job=probe&outcome=success")), 0)
	h.post(t, "/v1/queues/held/resume", "")
	for i := range backlog {
		id := fmt.Sprint("backlog-", i)
		expect(t, "message "+id, h.result(t, id), report("report", 0, 0, ""))
	}
}

// schedule expects one message for every second, from before the kill until after the start of the new host.
func (u *upgrade) schedule(t *testing.T, h *host) {
	now := time.Now()
	h.eventually(t, func() error {
		ids := map[int64]string{}
		for _, r := range h.runs(t, "job=tick&outcome=success") {
			at, err := time.Parse(time.RFC3339, r.Result)
			check(t, err)
			if id, ok := ids[at.Unix()]; ok && id != r.ID {
				t.Fatalf("the schedule has sent two messages for %s: %s and %s", r.Result, id, r.ID)
			}
			ids[at.Unix()] = r.ID
		}
		for second := u.killed.Unix(); second <= now.Unix(); second++ {
			if ids[second] == "" {
				return fmt.Errorf("the schedule has sent no message for second %d after the kill", second-u.killed.Unix())
			}
		}
		return nil
	})
}
