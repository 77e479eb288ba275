package compat_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"
)

const pairConfig = slowMachine + `
[ledger]
payloads = "4KiB"
[brokers.main]
driver = "embedded"
[queues.work]
broker = "main"
lease = "5m"
retry = { max_attempts = 5 }
[queues.held]
broker = "main"
[handlers.rare]
limits = [{ rate = "1/h" }]
[schedules.yearly]
cron = "0 0 29 2 *"
queue = "work"
job = "probe"
`

// pair is a host of the release and one of the tree. Each has its own broker, and both have had the same messages. So
// they must give the same kind of answer to everything.
type pair struct {
	hosts     [2]*host
	addresses map[*host]string
}

// startPair starts the hosts, and leaves a message in every state, so that answers have as many fields as possible.
func startPair(t *testing.T) *pair {
	p := &pair{addresses: map[*host]string{}}
	for i, v := range []*version{released, current} {
		w, address := newWitness(t), freeAddress(t)
		config := "customer = \"header:X-Customer\"\nevents = \"held\"\n" + pairConfig +
			fmt.Sprintf("[admin]\nlisten = %q\ntoken = %q\n", address, "env:SECRET") +
			w.handler("probe") + "record = { share = 1.0 }\nsend = [\"held\"]\n" + w.handler("steps") + "durable = true\n"
		h := v.start(t, newSite(t, config, probes(t, "probe", "steps", "rare")))
		p.hosts[i], p.addresses[h] = h, address

		h.post(t, "/v1/queues/held/pause?for=1h", "")
		for _, do := range []string{"put", "call", "forward", "fail", "delay", "hang"} {
			h.send(t, message{id: do, do: do, key: do})
		}
		for n := range 6 {
			id := fmt.Sprint("dead-", n)
			h.send(t, message{id: id, do: "die", customer: "acme"})
			h.ran(t, id, 1)
		}
		h.send(t, message{job: "steps", id: "await", do: "await"})
		h.send(t, message{id: "postponed", delay: "1h"})
		h.send(t, message{id: "unwanted", delay: "1h"})
		h.send(t, message{job: "rare", id: "rare-1"})
		for id, n := range map[string]int{"put": 1, "call": 1, "forward": 1, "fail": 2, "delay": 1, "await": 1, "rare-1": 1} {
			h.ran(t, id, n)
		}
		h.send(t, message{job: "rare", id: "rare-2"})
		h.eventually(t, func() error { return equal("a message waits for its limit", limited(t, h)["rare-2"], true) })
		h.eventually(t, func() error {
			return equal("records of a message", len(items[any](t, h, "/v1/messages/call/calls?queue=work&job=probe")), 1)
		})
		w.awaitHang(t, h)
		// The broker finds a delayed message by its id only after the host has given it back.
		h.eventually(t, func() error { return equal("five messages are delayed", h.queue(t, "work").Delayed >= 5, true) })
	}
	return p
}

// freeAddress returns an address for a host. Its port is below those that the system gives to outgoing connections, so
// that none of them takes it first.
func freeAddress(t *testing.T) string {
	var err error
	for range 100 {
		var l net.Listener
		if l, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", 10000+rand.IntN(5000))); err == nil {
			check(t, l.Close())
			return l.Addr().String()
		}
	}
	t.Fatalf("no free port: %v", err)
	return ""
}

// shapeOf returns the status of an output, and the fields and types of its lines that are JSON.
func shapeOf(out output) facts {
	f := facts{fmt.Sprint("the status is ", out.status): true}
	for line := range strings.Lines(out.stdout) {
		var value any
		if json.Unmarshal([]byte(line), &value) == nil {
			f.addShape(value)
		}
	}
	return f
}

// question is something that both hosts are asked.
type question struct {
	name   string
	status int  // of the release; with another one the question does not show what it is meant to
	repeat bool // asking changes nothing
	ask    func(*host) output
	facts  func(output) facts
}

// compare expects the facts of the release's answer in the tree's. Hosts collect some of their figures in the background.
// So if the answers differ, it repeats a question that changes nothing, until the test has failed once.
func (p *pair) compare(t *testing.T, q question) {
	t.Helper()
	deadline := time.Now().Add(patience / 4)
	for {
		old, young := q.ask(p.hosts[0]), q.ask(p.hosts[1])
		lost := q.facts(old).lostIn(q.facts(young))
		switch {
		case lost == "" && old.status == q.status:
		case q.repeat && !t.Failed() && time.Now().Before(deadline):
			time.Sleep(time.Second)
			continue
		case old.status != q.status:
			t.Errorf("%s: the test expects the status %d of the release, which gives %+v", q.name, q.status, old)
		default:
			t.Errorf("%s: this holds only for the release:\n%s\nThe tree gives %d: %.600s%.600s",
				q.name, lost, young.status, young.stdout, young.stderr)
		}
		return
	}
}
