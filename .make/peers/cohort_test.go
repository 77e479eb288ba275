package peers_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/hosttest"
)

// TestCohortTable prints only the table of cohorts. `.make/bench cohorts` runs it.
func TestCohortTable(t *testing.T) {
	if os.Getenv(outputVariable) == "" {
		t.Skip(outputVariable + " is not set: .make/bench runs this")
	}
	var p page
	cohortTable(t, newHost(t), &p)
	fmt.Print(p.String())
}

func cohortTable(t *testing.T, host *measuredHost, p *page) {
	if runtime.GOOS != "linux" {
		t.Skip("it reads /proc")
	}
	n := scaled(100_000)
	p.heading("Cohorts", fmt.Sprintf(`
%s messages from `+"`send --lines`"+` wait in a paused queue. The C handler then drains them, with the ledger. The CPU time
and the peak memory are the host's, for sending and draining, and include the embedded broker. "A tenth" is a cohort with a
tenth of the members.`, number(float64(n))))
	p.table("broker", "as a cohort", "without one", "ratio", "CPU time against a tenth of the members", "memory", "with a tenth", "without a cohort")
	for _, driver := range []string{"embedded", "redis", "postgres"} {
		t.Run(driver, func(t *testing.T) {
			broker := fmt.Sprintf("[brokers.b]\ndriver = %q\n", driver)
			switch driver {
			case "redis":
				broker += fmt.Sprintf("url = %q\n", redistest.Start(t).URL)
			case "postgres":
				broker += fmt.Sprintf("url = %q\n", pgtest.Start(t, "fsync=on").URL)
			}
			rates, cpu, memory := newGroup(), newGroup(), newGroup()
			rates.rounds = 3
			add := func(name string, count int, flags ...string) {
				rates.add(name, func() float64 {
					d := drainLines(t, host, broker, count, flags)
					cpu.record(name, d.cpu)
					memory.record(name, d.memory)
					return d.rate
				})
			}
			add("cohort", n, "--then", "sum")
			add("plain", n, "--no-result") // a kept result would cost more than the cohort
			add("tenth", n/10, "--then", "sum")
			rates.measure()
			p.line("| %s | %s /s | %s /s | %s | %s | %.0f MiB | %.0f MiB | %.0f MiB |", driver, number(rates.median("cohort")),
				number(rates.median("plain")), number(rates.ratio("cohort", "plain")), number(cpu.ratio("cohort", "tenth")),
				memory.median("cohort"), memory.median("tenth"), memory.median("plain"))
		})
	}
	p.line("| target | | | at least 0.5 | at most 12 | | | |")
}

type drained struct{ rate, cpu, memory float64 }

// drainLines starts a host, fills its paused queue, and lets it drain.
func drainLines(t *testing.T, host *measuredHost, broker string, count int, flags []string) (d drained) {
	dir := t.TempDir()
	defer os.RemoveAll(dir) // the rounds would add up to gigabytes
	sum, err := os.ReadFile(filepath.Join(host.root, "host/command/internal/bench/handlers/sum.wasm"))
	err = errors.Join(err, os.Mkdir(filepath.Join(dir, "plugins"), 0o700),
		os.WriteFile(filepath.Join(dir, "lines"), bytes.Repeat(fmt.Appendf(nil, "\"%1022d\"\n", 0), count), 0o600),
		os.WriteFile(filepath.Join(dir, "config.toml"), []byte(broker+"[queues.q]\nbroker = 'b'\nlease = '75s'\n[admin]\nlisten = 'none'\n"), 0o600))
	if err != nil {
		t.Fatal(err)
	}
	hosttest.Install(t, filepath.Join(dir, "plugins"), "sum", sum)
	w := startRaceWorker(t, host.command(dir, "run"))
	defer w.stop()
	w.await("the start", func() bool { return strings.Contains(w.read(w.log), "plugin loaded") })
	succeed(t, host.command(dir, "pause", "q"))
	client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(dir, "data", "guesthand.sock"))
	}}}
	before := w.cpu()
	succeed(t, host.command(dir, append([]string{"send", "q", "sum", "--lines", "lines"}, flags...)...))
	succeed(t, host.command(dir, "resume", "q"))
	began, first := time.Now(), successes(t, client)
	var sampled time.Time
	w.await("the last message", func() bool {
		if time.Since(sampled) > 100*time.Millisecond { // reading it slows the host
			d.memory, sampled = max(d.memory, w.memory()), time.Now()
		}
		return successes(t, client) >= count
	})
	d.rate, d.cpu = perSecond(count-first, time.Since(began)), w.cpu()-before
	return d
}

// successes asks the host, because a broker can be slow to count.
func successes(t *testing.T, client *http.Client) (n int) {
	res, err := client.Get("http://localhost/v1/hosts")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	type job struct{ Outcomes map[string]int }
	var hosts struct {
		Items []struct{ Queues []struct{ Jobs []job } }
	}
	if err := json.NewDecoder(res.Body).Decode(&hosts); err != nil || len(hosts.Items) != 1 {
		t.Fatalf("GET /v1/hosts: %s with %d hosts, %v", res.Status, len(hosts.Items), err)
	}
	for _, j := range hosts.Items[0].Queues[0].Jobs {
		n += j.Outcomes["success"]
	}
	return n
}
