package peers_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/hosttest"
)

const (
	releasedVariable = "GUESTHAND_BENCH_RELEASED"
	releaseBegin     = "<!-- make bench release: begin -->"
	releaseEnd       = "<!-- make bench release: end -->"
)

// pair is one figure of the last release and of this tree.
type pair [2]float64

// releaseTable has the rows of TestReleaseTable.
type releaseTable struct {
	page
	hosts [2]*measuredHost
}

// row prints the medians of some rounds. The noise is half the distance between the lowest and the highest ratio.
func (r *releaseTable) row(what, unit string, rounds []pair) {
	var old, now, ratios []float64
	for _, p := range rounds {
		old, now, ratios = append(old, p[0]), append(now, p[1]), append(ratios, p[1]/p[0])
	}
	r.line("| %s | %s %s | %s %s | %.2f | ±%.2f |", what, number(median(old)), unit, number(median(now)), unit,
		median(ratios), (slices.Max(ratios)-slices.Min(ratios))/2)
}

// atOnce measures both versions at the same time, so that they meet the same disturbances.
func atOnce(rounds int, measure func(version int) float64) (all []pair) {
	for range rounds {
		var p pair
		var both sync.WaitGroup
		for version := range p {
			both.Go(func() { p[version] = measure(version) })
		}
		both.Wait()
		all = append(all, p)
	}
	return all
}

// TestReleaseTable compares this tree with the last release. Each builds its own modules. The test writes its own part of
// docs/reference/benchmarks.md, if all rows were measured. `.make/bench release` runs it.
func TestReleaseTable(t *testing.T) {
	const slots = 4 // so that both hosts together leave the processors some rest
	old, now := newRace(t, slots), newRace(t, slots)
	if old.host.binary = os.Getenv(releasedVariable); old.host.binary == "" {
		t.Skip("it needs " + releasedVariable + ": .make/bench runs this")
	}
	old.round, now.round = 400, 400 // their backlogs must last even if one version is much faster
	r := &releaseTable{hosts: [2]*measuredHost{old.host, now.host}}
	r.line("\nMeasured on %s\n", machineLine(now.host.bench(100, "--broker", "memory", "--rate", "0"), "medians of 3 to 5 rounds"))
	r.table("CPU time, unless the row says otherwise", "last release", "guesthand", "ratio", "noise")
	parts := 0
	part := func(name string, f func(t *testing.T)) {
		parts++
		t.Run(name, func(t *testing.T) {
			f(t)
			now.rows++
		})
	}
	part("idle", r.idleHosts)
	part("nats", func(t *testing.T) { r.drains("NATS", "nats", natstest.Start(t).URL) })
	part("redis", func(t *testing.T) { r.drains("Redis", "redis", redistest.Start(t).URL) })
	part("postgres", func(t *testing.T) { r.drains("PostgreSQL", "postgres", pgtest.Start(t).URL) })
	part("fresh", r.freshRuns)
	part("copy", r.copies)
	for _, job := range raceJobs {
		part(job.file, func(t *testing.T) { r.row("a job with "+job.packages, "ms", jobSideBySide(t, job, [2]*race{old, now})) })
	}
	part("check", r.checks)
	part("start", func(t *testing.T) {
		r.row("the first message for a new script with packages", "ms", messagesSideBySide(t, r.hosts, false, modulesWithPackages))
	})
	for _, language := range smallHandlers[1:] {
		part(language.name, func(t *testing.T) {
			r.row("a message for an idle handler in "+language.name, "ms", messagesSideBySide(t, r.hosts, true, language.modules))
		})
	}
	t.Cleanup(func() { now.publish(t, &r.page, parts, releaseBegin, releaseEnd) }) // after the parallel part
}

// jobSideBySide returns the milliseconds for each message on two hosts that work at the same time.
func jobSideBySide(t *testing.T, job raceJob, races [2]*race) (rounds []pair) {
	const inRound = 100
	var workers [2]*raceWorker
	var mails [2]*mailService
	commands := [2]*exec.Cmd{races[0].guesthand(t, races[0].folder(t), job, "fresh"), races[1].guesthand(t, races[1].folder(t), job, "fresh")}
	for i, r := range races {
		mails[i] = r.expectMail(t, r.slots, mailFor(1))
		workers[i] = startRaceWorker(t, commands[i])
	}
	progress := func(more int) (cpu, done [2]float64) {
		goals := [2]int{len(mails[0].arrived()) + more, len(mails[1].arrived()) + more}
		for i, w := range workers {
			w.await("more mails", func() bool { return len(mails[i].arrived()) >= goals[i] })
		}
		for i, w := range workers {
			cpu[i], done[i] = w.cpu(), float64(len(mails[i].arrived()))
		}
		return cpu, done
	}
	cpuBefore, before := progress(inRound)
	for range 3 {
		cpu, done := progress(inRound)
		var ms pair
		for i := range ms {
			ms[i] = 1000 * (cpu[i] - cpuBefore[i]) / (done[i] - before[i])
		}
		rounds, cpuBefore, before = append(rounds, ms), cpu, done
	}
	for _, w := range workers {
		w.stop()
	}
	return rounds
}

// smallHandler answers as the scripts of TestDensityTable do.
type smallHandler struct{ name, file, source string }

var smallHandlers = []smallHandler{
	{"JavaScript", "job.js", "export default (message) => { const order = message.json(); return " +
		fmt.Sprintf(densityAnswer, scriptName(0)) + "; };"},
	{"Python", "job.py", "import json\n\ndef handle(message):\n" +
		"    return json.dumps({'who': 's00000', 'total': sum(message.json()['items'])}, separators=(',', ':'))\n"},
	{"Go", "main.go", `package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
)

func main() {
	var order struct{ Items [2]int }
	if err := json.NewDecoder(os.Stdin).Decode(&order); err != nil {
		log.Fatal(err)
	}
	fmt.Printf("{\"who\":%q,\"total\":%d}", "s00000", order.Items[0]+order.Items[1])
}
`},
}

func (h smallHandler) modules(t *testing.T, host *measuredHost) [][]byte {
	dir := t.TempDir()
	writeIn(t, dir, h.file, h.source)
	writeIn(t, dir, "go.mod", "module job\n")
	c := host.command(dir, "build", h.file, "-o", "built.wasm")
	if strings.HasSuffix(h.file, ".go") {
		c = exec.Command("go", "build", "-o", "built.wasm")
		c.Dir, c.Env = dir, append(os.Environ(), "GOOS=wasip1", "GOARCH=wasm")
	}
	succeed(t, c)
	module, err := os.ReadFile(filepath.Join(dir, "built.wasm"))
	if err != nil {
		t.Fatal(err)
	}
	return [][]byte{module}
}

// messagesSideBySide returns the milliseconds for a message on two hosts that keep one handler loaded, and take turns. If idle is
// false, each message is for a handler whose file is new.
func messagesSideBySide(t *testing.T, hosts [2]*measuredHost, idle bool, modules func(*testing.T, *measuredHost) [][]byte) []pair {
	const inRound = 8 // each set of packages comes equally often
	handlers := 2
	if idle {
		handlers = inRound
	}
	var running [2]*dense
	var add [2]func(i int)
	for n, host := range hosts {
		s := &denseSite{t: t, host: host, dir: t.TempDir(), address: freeAddress(t)}
		writeIn(t, s.dir, "config.toml", fmt.Sprintf("loaded = 1\nplugins = '.'\n[admin]\nlisten = %q\n[brokers.b]\ndriver = 'embedded'\n"+
			"[queues.q]\nbroker = 'b'\n", s.address))
		hosttest.ShareCache(t, filepath.Join(s.dir, "data"))
		module := renamed(modules(t, host))
		add[n] = func(i int) { writeIn(t, s.dir, scriptName(i)+".wasm", string(module(i))) }
		for i := range handlers {
			add[n](i)
		}
		running[n] = s.start()
		running[n].untilAnswer(0)
		running[n].awaitChecks(handlers)
	}
	rounds := make([]pair, 3)
	for m := range len(rounds) * inRound {
		if m == 0 || (idle && m%inRound == 0) {
			running[1].rest() // meanwhile the handlers become idle
		}
		i := handlers + m
		if idle {
			i = m % inRound
		}
		for n, d := range running {
			rounds[m/inRound][n] += 1000.0 / inRound * d.cpuOf(func() {
				if !idle {
					add[n](i)
				}
				d.untilAnswer(i)
			})
		}
	}
	for _, d := range running {
		d.stop()
	}
	return rounds
}
