package peers_test

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers/cfdriver/cftest"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/rabbitdriver/rabbittest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/drivers/sqsdriver/sqstest"
)

// outputVariable names the file whose generated part TestTables writes. percentVariable scales the
// numbers of messages, for a quick and less precise run.
const (
	outputVariable  = "GUESTHAND_BENCH"
	percentVariable = "GUESTHAND_BENCH_PERCENT"
)

func scaled(n int) int {
	percent, err := strconv.Atoi(os.Getenv(percentVariable))
	if err != nil || percent < 1 {
		return n
	}
	return max(100, n*percent/100)
}

// TestTables runs all benchmarks and writes the generated part of docs/reference/benchmarks.md. `make bench`
// runs it; a plain `go test` skips it.
func TestTables(t *testing.T) {
	file := os.Getenv(outputVariable)
	if file == "" {
		t.Skip(outputVariable + " is not set: make bench runs this")
	}
	began := time.Now()
	host := newHost(t)
	var p page
	probe := host.bench(100, "--broker", "memory", "--rate", "0")
	p.line("\nMeasured by `make bench` on %s", machineLine(probe, "messages of 1 KiB, medians of 5 alternating rounds"))
	var skipped []string
	part := func(name string, f func(t *testing.T)) {
		t.Run(name, func(t *testing.T) {
			printed := len(p.String())
			defer func() {
				fmt.Print(p.String()[printed:]) // a later part may fail
				if t.Skipped() {
					skipped = append(skipped, name)
				}
			}()
			f(t)
		})
	}
	part("engine", func(t *testing.T) { engineTables(t, &p) })
	part("compute", func(t *testing.T) { computeTable(t, &p) })
	part("native", func(t *testing.T) { nativeTable(t, host, &p) })
	gosum := host.write("gosum.wasm", goSumWasm(t))
	part("nats", func(t *testing.T) { natsTables(t, host, &p, gosum) })
	part("waiting", func(t *testing.T) { waitingTable(t, host, &p) })
	part("cohorts", func(t *testing.T) { cohortTable(t, host, &p) })
	part("copy", func(t *testing.T) { copyTable(t, host, &p) })
	part("servers", func(t *testing.T) { serversTable(t, host, &p) })
	p.heading("The other brokers", `
The host and the broker's plain client drain the same server. The client only receives and acknowledges. The host also
runs a handler that adds up the payload, with fresh memory, a deadline and a lease for each message. The servers for SQS
and Cloudflare are emulators.`)
	p.table("drain", "rate", "against", "rate", "ratio", "target")
	part("rabbitmq", func(t *testing.T) { rabbitTable(t, host, &p) })
	part("redis", func(t *testing.T) { redisTable(t, host, &p) })
	part("postgres", func(t *testing.T) { postgresTable(t, host, &p) })
	part("sqs", func(t *testing.T) { sqsTable(t, host, &p) })
	part("cloudflare", func(t *testing.T) { cloudflareTable(t, host, &p) })
	part("durable", func(t *testing.T) { durableTable(t, &p) })
	part("database", func(t *testing.T) { databaseTable(t, host, &p, databaseHandlers) })
	part("components", func(t *testing.T) { componentTable(t, host, &p) })
	part("webassembly", func(t *testing.T) { webAssemblyTable(t, host, &p) })
	part("redis command", func(t *testing.T) { redisCommandTable(t, host, &p) })
	if len(skipped) > 0 {
		p.line("\nNot measured, because a program was not found: %s.", strings.Join(skipped, ", "))
	}
	p.line("")
	fmt.Fprintf(os.Stderr, "bench: %.0f s in all; skipped: %s\n", time.Since(began).Seconds(), strings.Join(append(skipped, "nothing else"), ", "))
	if t.Failed() {
		t.Fatal("a part failed: the tables stay as they are")
	}
	if err := replaceBetween(file, p.String()); err != nil {
		t.Fatal(err)
	}
}

// TestDatabaseTable prints only the table of handlers with a database. `.make/bench database` runs it.
func TestDatabaseTable(t *testing.T) {
	if os.Getenv(outputVariable) == "" {
		t.Skip(outputVariable + " is not set: .make/bench runs this")
	}
	var p page
	databaseTable(t, newHost(t), &p, databaseHandlers)
	fmt.Print(p.String())
}

// natsTables measures draining a queue and the latency, with a separate nats-server and an embedded one.
func natsTables(t *testing.T, host *measuredHost, p *page, gosum string) {
	s := natstest.Start(t)
	plain := newNATSPeer(t, dialNATS(t, s.URL))
	embedded := newNATSPeer(t, inProcess(t))
	config := host.configure("nats", fmt.Sprintf("[brokers.b]\ndriver = \"nats\"\nurl = %q\n", s.URL))
	n := scaled(50_000)
	const (
		c, reuse, goReuse = "host, C, fresh", "host, C, reused", "host, Go, reused"
		ledger, open      = "host, C, fresh, ledger", "host, C, fresh, page open"
		ack, double       = "nats.go, `Consume` and `Ack`", "nats.go, 16 workers, `DoubleAck`"
		emb, embPlain     = "host, C, fresh, embedded", "nats.go, `Consume` and `Ack`, embedded"
		mem               = "host, C, fresh, memory"
	)
	cpu := map[string]*[]float64{}
	g := newGroup()
	drains := func(name string, args ...string) {
		cpu[name] = &[]float64{}
		g.add(name, host.drains(cpu[name], n, args...))
	}
	queue := []string{"-c", config, "--queue", "q"}
	on := func(args ...string) []string { return append(append([]string{}, queue...), args...) }
	drains(c, on("--instances", "fresh")...)
	g.add(ack, func() float64 { return plain.drain(n, false) })
	drains(reuse, on("--instances", "reuse")...)
	drains(goReuse, on("--instances", "reuse", "--plugin", gosum)...)
	g.add(double, func() float64 { return plain.drain(n/2, true) })
	drains(ledger, on("--instances", "fresh", "--ledger")...)
	drains(open, on("--instances", "fresh", "--page")...)
	drains(emb, "--broker", "embedded", "--instances", "fresh")
	g.add(embPlain, func() float64 { return embedded.drain(n, false) })
	drains(mem, "--broker", "memory", "--instances", "fresh")
	g.measure()
	p.heading("A queue drained: NATS", fmt.Sprintf(`
%s messages wait on a separate nats-server %s. 16 run at the same time, and the server confirms every
acknowledgement. *Fresh* means that each message finds the memory of a handler that has just started.
*nats.go* calls a Go function that does nothing. *Embedded* means that the server runs in the same process.`, number(float64(n)), server.VERSION))
	p.table("drain", "rate", "against", "rate", "ratio", "target")
	p.row(g, c, ack, "/s", false, "at least 0.75")
	p.row(g, c, double, "/s", false, "at least 2")
	p.row(g, goReuse, ack, "/s", false, "at least 0.5")
	p.row(g, emb, embPlain, "/s", false, "at least 0.75")
	p.row(g, reuse, c, "/s", false, "")
	p.row(g, ledger, c, "/s", false, "")
	p.row(g, open, c, "/s", false, "")
	p.row(g, mem, emb, "/s", false, "")
	p.line("\nCPU time of the host's process for each message, in microseconds: %s %s (target: at most 12); %s %s; %s %s; with the ledger %s; with the page open %s; memory %s.",
		c, number(median(*cpu[c])), reuse, number(median(*cpu[reuse])), goReuse, number(median(*cpu[goReuse])),
		number(median(*cpu[ledger])), number(median(*cpu[open])), number(median(*cpu[mem])))
	backlogTable(host, p, plain, s.URL, queue)
	latencyTable(host, p, plain, queue, gosum)
}

// backlogTable measures the drain as users run it, with the ledger.
func backlogTable(host *measuredHost, p *page, plain *natsPeer, url string, queue []string) {
	const own, foreign, ownPlain, foreignPlain = "the host's own", "of other programs", "plain, own", "plain, foreign"
	const bentoName = "Bento 1.4.0"
	n := scaled(100_000)
	g, cpu := newGroup(), newGroup()
	g.rounds = 15 // two rounds can differ by a third
	var ownCPU, foreignCPU, bentoCPU []float64
	bento := newBento(host, url)
	addPlain := func(name string, drain func() float64) {
		g.add(name, func() float64 {
			rate := drain()
			cpu.record(name, plain.micros)
			return rate
		})
	}
	g.add(own, host.drains(&ownCPU, n, append([]string{"--instances", "fresh", "--ledger"}, queue...)...))
	addPlain(ownPlain, func() float64 { return plain.drain(n, false) })
	g.add(foreign, func() float64 { return host.drainForeign(plain, url, n, &foreignCPU) })
	addPlain(foreignPlain, func() float64 { return plain.drainForeign(n) })
	g.add(bentoName, func() float64 { return bento.drainForeign(plain, n, &bentoCPU) })
	g.measure()
	cpu.results[own], cpu.results[foreign] = ownCPU, foreignCPU
	p.heading("A backlog, with everything on", fmt.Sprintf(`
The C handler drains %s messages from NATS, with a deadline, fresh memory and the ledger. The figures are medians of
%d rounds. In the second row, another program has filled the stream before the host starts. That row's rate comes from
the server's counts of acknowledgements, and its CPU time includes the host's start.`, number(float64(n)), g.rounds))
	p.table("stream", "host", "nats.go, `Consume` and `Ack`", "ratio", "CPU time for each message", "best and worst round",
		"nats.go", "ratio")
	for _, pair := range [][2]string{{own, ownPlain}, {foreign, foreignPlain}} {
		ours, peer := pair[0], pair[1]
		used := cpu.results[ours]
		p.line("| %s | %s /s | %s /s | %s | %s us | %s to %s us | %s us | %s |", ours,
			number(g.median(ours)), number(g.median(peer)),
			number(g.ratio(ours, peer)), number(median(used)), number(slices.Min(used)), number(slices.Max(used)),
			number(cpu.median(peer)), number(cpu.ratio(ours, peer)))
	}
	p.line("| target | | | at least 0.75 | under 12 us | | | |")
	p.line(`
The stream processor Bento drains the stream of the second row, with a module that does the same work. Bento has no
deadline, fresh memory or ledger, and does not wait for the server to confirm acknowledgements. It takes %s us of CPU time for each message.
`, number(median(bentoCPU)))
	p.table("drain", "rate", "against", "rate", "ratio", "target")
	p.line("| host | %s /s | %s | %s /s | %s | above 1 |", number(g.median(foreign)), bentoName,
		number(g.median(bentoName)), number(g.ratio(foreign, bentoName)))
}

// latencyRate is the number of messages a second while the latency is measured.
const latencyRate = 500

func latencyTable(host *measuredHost, p *page, plain *natsPeer, queue []string, gosum string) {
	span := 4 * time.Second
	const hostC, hostGo, peer = "host, C, fresh", "host, Go, reused", "nats.go, `Consume` and `Ack`"
	p50, p99 := newGroup(), newGroup()
	both := func(name string, f func() (float64, float64)) {
		p50.add(name, func() float64 {
			mid, tail := f()
			p99.record(name, tail)
			return mid
		})
	}
	bench := func(args ...string) func() (float64, float64) {
		return func() (float64, float64) {
			r := host.bench(scaled(20_000), append(append(args, queue...), "--rate", strconv.Itoa(latencyRate), "--for", span.String())...)
			return r.Latency.Start.P50, r.Latency.Start.P99
		}
	}
	both(hostC, bench("--instances", "fresh"))
	both(peer, func() (float64, float64) { return plain.latency(latencyRate, span) })
	both(hostGo, bench("--instances", "reuse", "--plugin", gosum))
	p50.measure()
	p.heading("Latency: NATS", fmt.Sprintf(`
%d messages a second go through a separate nats-server. The time counts from the start of sending to the
start of the handler. Sender and receiver are in the same process.`, latencyRate))
	p.table("to the handler's start", "time", "against", "time", "ratio", "target")
	for _, name := range []string{hostC, hostGo} {
		p.row(p50, name, peer, "ms p50", false, "at most 1.5")
		p.row(p99, name, peer, "ms p99", false, "at most 2")
	}
}

// brokerTable compares the host with clients on one broker. The target belongs to the first client.
func brokerTable(host *measuredHost, p *page, name, broker string, n int, target string, peers map[string]func() float64, order ...string) {
	config := host.configure(name, broker)
	var cpu []float64
	g := newGroup()
	ours := "host on " + name
	g.add(ours, host.drains(&cpu, n, "-c", config, "--queue", "q", "--instances", "fresh"))
	for _, peer := range order {
		g.add(peer, peers[peer])
	}
	g.measure()
	for i, peer := range order {
		if i > 0 {
			target = ""
		}
		p.row(g, ours, peer, "/s", false, target)
	}
}

func rabbitTable(t *testing.T, host *measuredHost, p *page) {
	node := rabbittest.Start(t, rabbittest.Options{})
	n, peer := scaled(20_000), "amqp091-go, quorum queue, prefetch 256"
	brokerTable(host, p, "rabbitmq", fmt.Sprintf("[brokers.b]\ndriver = \"rabbitmq\"\nurl = %q\n", node.URL), n, "at least 0.7",
		map[string]func() float64{peer: func() float64 { return drainRabbit(t, node.URL, n) }}, peer)
}

func redisTable(t *testing.T, host *measuredHost, p *page) {
	s := redistest.Start(t)
	c := redis.NewClient(&redis.Options{Addr: s.Addr})
	t.Cleanup(func() { _ = c.Close() })
	n, lua, list := scaled(30_000), "go-redis, Lua in batches of 16", "go-redis, `BLMOVE` and `LREM`"
	brokerTable(host, p, "redis", fmt.Sprintf("[brokers.b]\ndriver = \"redis\"\nurl = %q\n", s.URL), n, "at least 0.4",
		map[string]func() float64{
			lua:  func() float64 { return drainRedisLua(t, c, n) },
			list: func() float64 { return drainRedis(t, c, n) },
		}, lua, list)
}

func postgresTable(t *testing.T, host *measuredHost, p *page) {
	s := pgtest.Start(t, "fsync=on")
	n, peer := scaled(20_000), "pgx, claim 100, delete them"
	brokerTable(host, p, "postgres", fmt.Sprintf("[brokers.b]\ndriver = \"postgres\"\nurl = %q\n", s.URL), n, "at least 0.5",
		map[string]func() float64{peer: func() float64 { return drainPostgres(t, s.URL, n) }}, peer)
}

func sqsTable(t *testing.T, host *measuredHost, p *page) {
	sqstest.Credentials()
	e := sqstest.StartEmulator(t)
	n, peer := scaled(3_000), "AWS SDK, batches of 10, 4 loops"
	brokerTable(host, p, "sqs", fmt.Sprintf("[brokers.b]\ndriver = \"sqs\"\nregion = \"eu-central-1\"\nurl = %q\n", e.URL), n, "",
		map[string]func() float64{peer: func() float64 { return drainSQS(t, e.URL, n) }}, peer)
}

func cloudflareTable(t *testing.T, host *measuredHost, p *page) {
	t.Setenv("CLOUDFLARE_TOKEN", cftest.Token)
	s := cftest.Start(t)
	n, peer := scaled(10_000), "Cloudflare's SDK, batches of 100, 4 loops"
	brokerTable(host, p, "cloudflare", fmt.Sprintf("[brokers.b]\ndriver = \"cloudflare\"\nurl = %q\naccount = %q\ntoken = \"env:CLOUDFLARE_TOKEN\"\n", s.URL, cftest.Account), n, "",
		map[string]func() float64{peer: func() float64 { return drainCloudflare(t, s, n) }}, peer)
}
