package peers_test

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
)

func TestServersTable(t *testing.T) {
	if os.Getenv(outputVariable) == "" {
		t.Skip(outputVariable + " is not set: .make/bench runs this")
	}
	var p page
	serversTable(t, newHost(t), &p)
	fmt.Print(p.String())
}

// serversTable measures a handler that waits for many different servers, as a sender of webhooks does.
func serversTable(t *testing.T, host *measuredHost, p *page) {
	s := natstest.Start(t)
	urls := slowServers(t, host, 200)
	text := fmt.Sprintf(`[brokers.b]
driver = "nats"
url = %q
[handlers.gomany.http]
allow = ["%s"]
allow_private = ["127.0.0.1"]
per_server = 100
[handlers.gomany.config]
servers = "%d"
`, s.URL, strings.Join(urls, `", "`), len(urls))
	for i, url := range urls {
		text += fmt.Sprintf("url%d = %q\n", i, url)
	}
	config, module := host.configure("servers", text), host.write("gomany.wasm", goWasm(t, "gomany"))
	plain := newNATSPeer(t, dialNATS(t, s.URL))
	const own, peer = "host, Go", "a Go program with nats.go"
	n := scaled(20_000)
	g, cpu := newGroup(), newGroup()
	g.add(peer, func() float64 {
		rate, micros := plain.post(n, urls...)
		cpu.record(peer, micros)
		return rate
	})
	g.add(own, func() float64 {
		r := host.bench(n, "-c", config, "--queue", "q", "--plugin", module, "--concurrency", strconv.Itoa(waitingRuns), "--rate", "0")
		cpu.record(own, r.Drain.CPU)
		return r.Drain.PerSecond
	})
	g.measure()
	p.heading("Many servers", fmt.Sprintf(`
As above, but each of the %d waiting requests goes to a random one of %d servers.`, waitingRuns, len(urls)))
	p.table("messages", "rate", "against", "rate", "ratio", "target")
	p.row(g, own, peer, "/s", false, "at least 0.8")
	p.line("")
	p.line("A message takes %s us of CPU time in the host, and %s us in the program.", number(cpu.median(own)), number(cpu.median(peer)))
}
