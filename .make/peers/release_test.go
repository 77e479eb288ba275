package peers_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/hosttest"
)

const (
	releasedVariable = "GUESTHAND_BENCH_RELEASED"
	releaseBegin     = "<!-- make bench release: begin -->"
	releaseEnd       = "<!-- make bench release: end -->"
)

// TestReleaseTable compares this tree with the last release. Each builds its own modules. The test writes its own part of
// docs/reference/benchmarks.md, if all rows were measured. `.make/bench release` runs it.
func TestReleaseTable(t *testing.T) {
	const slots = 4 // so that both hosts together leave the processors some rest
	old, now := newRace(t, slots), newRace(t, slots)
	if old.host.binary = os.Getenv(releasedVariable); old.host.binary == "" {
		t.Skip("it needs " + releasedVariable + ": .make/bench runs this")
	}
	old.round, now.round = 400, 400
	var p page
	p.line("\nMeasured on %s\n", machineLine(now.host.bench(100, "--broker", "memory", "--rate", "0"), "both hosts at the same time"))
	p.table("CPU time", "last release", "guesthand", "ratio", "target")
	row := func(what string, ms [2]float64, target float64) {
		p.line("| %s | %s ms | %s ms | %s | %v |", what, number(ms[0]), number(ms[1]), number(ms[1]/ms[0]), target)
		now.rows++
	}
	for _, job := range raceJobs {
		t.Run(job.file, func(t *testing.T) { row("a job with "+job.packages, jobSideBySide(t, job, [2]*race{old, now}), 0.9) })
	}
	hosts := [2]*measuredHost{old.host, now.host}
	t.Run("start", func(t *testing.T) {
		row("the first message for a new script with packages", messagesSideBySide(t, hosts, false, modulesWithPackages), 0.5)
	})
	for _, language := range idleHandlers {
		t.Run(language.name, func(t *testing.T) {
			row("a message for an idle handler in "+language.name, messagesSideBySide(t, hosts, true, language.modules), 0.6)
		})
	}
	now.publish(t, &p, len(raceJobs)+1+len(idleHandlers), releaseBegin, releaseEnd)
}

// jobSideBySide returns the milliseconds for each message on two hosts that work at the same time.
func jobSideBySide(t *testing.T, job raceJob, races [2]*race) (ms [2]float64) {
	var workers [2]*raceWorker
	var mails [2]*mailService
	commands := [2]*exec.Cmd{races[0].guesthand(t, races[0].folder(t), job, "fresh"), races[1].guesthand(t, races[1].folder(t), job, "fresh")}
	for i, r := range races {
		mails[i] = r.expectMail(t, r.slots, mailFor(1))
		workers[i] = startRaceWorker(t, commands[i])
	}
	progress := func(more int) (cpu, done [2]float64) {
		for i, w := range workers {
			goal := len(mails[i].arrived()) + more
			w.await("more mails", func() bool { return len(mails[i].arrived()) >= goal })
		}
		for i, w := range workers {
			cpu[i], done[i] = w.cpu(), float64(len(mails[i].arrived()))
		}
		return cpu, done
	}
	cpuBefore, before := progress(races[0].round / 4)
	cpuAfter, after := progress(races[0].round)
	for i, w := range workers {
		ms[i] = 1000 * (cpuAfter[i] - cpuBefore[i]) / (after[i] - before[i])
		w.stop()
	}
	return ms
}

// idleHandler is a small handler that answers as the scripts of TestDensityTable do.
type idleHandler struct{ name, file, source string }

var idleHandlers = []idleHandler{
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

func (h idleHandler) modules(t *testing.T, host *measuredHost) [][]byte {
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
func messagesSideBySide(t *testing.T, hosts [2]*measuredHost, idle bool, modules func(*testing.T, *measuredHost) [][]byte) (ms [2]float64) {
	const messages = 16
	handlers := 2
	if idle {
		handlers = messages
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
	running[1].rest() // meanwhile the handlers become idle
	for m := range messages {
		for n, d := range running {
			i := m
			if !idle {
				i = handlers + m
			}
			ms[n] += 1000.0 / messages * d.cpuOf(func() {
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
	return ms
}
