package peers_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

// drains measures a backlog with the ledger on. The versions take turns, so that the elapsed time shows what each costs the broker.
func (r *releaseTable) drains(name, driver, url string) {
	var cpu, elapsed []pair
	for range rounds {
		var used, took pair
		for version, host := range r.hosts {
			config := host.configure(driver, fmt.Sprintf("[brokers.b]\ndriver = %q\nurl = %q\n", driver, url))
			drain := host.bench(scaled(40_000), "-c", config, "--queue", "q", "--ledger", "--rate", "0").Drain
			used[version], took[version] = drain.CPU, 1e6/drain.PerSecond
		}
		cpu, elapsed = append(cpu, used), append(elapsed, took)
	}
	r.row("a message of a backlog on "+name, "us", cpu)
	r.row("the same, elapsed time", "us", elapsed)
}

// freshRuns measures a small handler in each language, on the memory broker.
func (r *releaseTable) freshRuns(t *testing.T) {
	for _, h := range smallHandlers {
		var files [2]string
		for version, host := range r.hosts {
			files[version] = host.write("small.wasm", h.modules(t, host)[0])
		}
		r.row("a fresh run in "+h.name, "us", atOnce(3, func(version int) float64 {
			return r.hosts[version].bench(scaled(5000), "--broker", "memory", "--rate", "0", "--instances", "fresh",
				"--concurrency", "1", "--plugin", files[version], "--payload", densityOrder).Drain.CPU
		}))
	}
}

// copies measures large bodies, with the start of the command.
func (r *releaseTable) copies(t *testing.T) {
	mibs := scaled(512)
	from, to := copyServers(t, mibs)
	copiers := [2]*copier{newCopier(t, r.hosts[0], from, to), newCopier(t, r.hosts[1], from, to)}
	for _, h := range copyClients {
		all := atOnce(1+rounds, func(version int) float64 { return 1000 * copiers[version].copy(h.language, h.client).cpu.Seconds() })
		r.row(fmt.Sprintf("a body of %d MiB in %s with %s", mibs, h.language, h.client), "ms", all[1:]) // the first round compiles
	}
}

// checks measures what a running host spends on a new file in its plug-in directory.
func (r *releaseTable) checks(t *testing.T) {
	const inRound = 200
	var sites [2]*denseSite
	var running [2]*dense
	for version, host := range r.hosts {
		sites[version] = newDenseSite(t, host)
		running[version] = sites[version].start()
		running[version].untilAnswer(0)
	}
	scripts := [2]int{1, 1}
	r.row("to check and keep a new script", "ms", atOnce(3, func(version int) float64 {
		from := scripts[version]
		scripts[version] += inRound
		return 1000.0 / inRound * running[version].cpuOf(func() {
			sites[version].addScripts(from, from+inRound)
			running[version].awaitChecks(from + inRound)
		})
	}))
	for _, d := range running {
		d.stop()
	}
}

// idleHosts measures hosts whose customers each have a deployed handler and a daily schedule, and have had a message in a fair queue.
func (r *releaseTable) idleHosts(t *testing.T) {
	const settling, period = 150 * time.Second, 10 * time.Second
	customers := scaled(2000)
	var servers [2]*redis.Client
	var running [2]*dense
	atOnce(1, func(version int) float64 {
		server := redistest.Start(t)
		servers[version] = redis.NewClient(&redis.Options{Addr: server.Addr})
		t.Cleanup(func() { _ = servers[version].Close() })
		running[version] = startWithCustomers(t, r.hosts[version], server.URL, customers)
		return 0
	})
	if t.Failed() {
		t.FailNow()
	}
	idleAt := time.Now().Add(settling) // the hosts store the counts of each handler's run
	t.Parallel()                       // meanwhile the other rows are measured
	time.Sleep(time.Until(idleAt))
	var cpu, commands []pair
	for range 3 {
		var share, rate pair
		read := func(sign float64) {
			for version, d := range running {
				share[version] += sign * 100 * d.cpu() / period.Seconds()
				rate[version] += sign * commandsOf(t, servers[version]) / period.Seconds()
			}
		}
		read(-1)
		time.Sleep(period)
		read(+1)
		cpu, commands = append(cpu, share), append(commands, rate)
	}
	r.row(fmt.Sprintf("an idle host with %d customers: share of a core", customers), "%", cpu)
	r.row("the same: Redis commands", "/s", commands)
	for _, d := range running {
		d.stop()
	}
}

func startWithCustomers(t *testing.T, host *measuredHost, url string, customers int) *dense {
	site := newStoreSite(t, host, url, "fair = 'header:Customer'\n[plans.basic]\ncpu = '1s'")
	module := smallHandlers[0].modules(t, host)[0]
	d := site.start()
	d.await("its API", func() bool { _, err := d.request("/healthz", ""); return err == nil })
	site.deploy(customers, func(int) []byte { return module }, func(i int) string { return "plan=basic&customer=" + scriptName(i) })
	payload := base64.StdEncoding.EncodeToString([]byte(densityOrder))
	hour := (time.Now().UTC().Hour() + 12) % 24
	for i := 0; i < customers && !t.Failed(); i++ {
		name := scriptName(i)
		site.call(http.MethodPut, "/v1/schedules/"+name, "application/json",
			fmt.Appendf(nil, `{"cron": "%d %d * * *", "queue": "q", "job": %q}`, i%60, hour, name))
		site.call(http.MethodPost, "/v1/queues/q/messages", "application/json",
			fmt.Appendf(nil, `{"messages": [{"job": %q, "payload_base64": %q, "headers": {"Customer": [%[1]q]}}]}`, name, payload))
	}
	d.await("a run for each customer", func() bool { return t.Failed() || successesOf(d) >= customers })
	return d
}

// successesOf returns how many runs of a host have succeeded.
func successesOf(d *dense) (sum int) {
	for line := range strings.Lines(string(d.must("/metrics"))) {
		if strings.HasPrefix(line, "guesthand_runs_total{") && strings.Contains(line, `outcome="success"`) {
			n, _ := strconv.Atoi(strings.TrimSpace(line[strings.LastIndexByte(line, ' '):])) // a counter of runs is a whole number
			sum += n
		}
	}
	return sum
}

// commandsOf returns how many commands a server has run, also those in scripts.
func commandsOf(t *testing.T, c *redis.Client) float64 {
	stats, err := c.InfoMap(t.Context(), "stats").Result()
	if err != nil {
		t.Fatal(err)
	}
	n, err := strconv.ParseFloat(stats["Stats"]["total_commands_processed"], 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}
