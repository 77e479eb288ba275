package peers_test

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/hosttest"
)

const (
	raceVariable     = "GUESTHAND_TEST_RACE"
	raceBegin        = "<!-- make bench race: begin -->"
	raceEnd          = "<!-- make bench race: end -->"
	raceRounds       = 3
	raceWait         = 50 * time.Millisecond
	raceLongWait     = 500 * time.Millisecond
	longestRaceRound = 1500 * time.Millisecond
)

// raceModes are the ways in which guesthand runs a job. samples comes last, because it changes the module.
var raceModes = []string{"fresh", "reuse", "worker", "samples"}

// raceJob is a file in testdata/race.
type raceJob struct {
	file, peer, packages string
	targets              map[string]string // by mode
}

var raceJobs = []raceJob{
	{"common.mjs", "BullMQ", "zod, Drizzle, Handlebars", map[string]string{"fresh": "CPU 8, rate 0.9", "worker": "CPU 8"}},
	{"other.mjs", "BullMQ", "Joi, Kysely, Liquid", map[string]string{"samples": "CPU 10", "worker": "CPU 8"}},
	{"common.py", "Celery", "Django, requests", map[string]string{"fresh": "CPU 4.5, memory 0.25, rate 0.8", "samples": "CPU 3.3"}},
	{"other.py", "Celery", "marshmallow, peewee, Mako", map[string]string{"samples": "CPU 4.5", "worker": "CPU 4.5"}},
}

// race runs unchanged jobs on their own workers and on guesthand.
type race struct {
	host      *measuredHost
	db        *pgtest.Server
	libraries string
	slots     int
	round     int // the most messages of a round
	mailURL   string
	mail      atomic.Pointer[mailService] // each worker gets a new one
	rows      int                         // of the table so far
}

// raceFigures are in ms for each message, MiB, and messages a second.
type raceFigures struct{ cpu, memory, rate float64 }

// TestRaceTable writes its own part of docs/reference/benchmarks.md, if all rows were measured. `.make/bench race` runs it.
func TestRaceTable(t *testing.T) {
	r := newRace(t, scaled(2500)/50)
	var p page
	r.describeMachine(&p)
	p.table("job", "worker", "CPU time", "ratio", "memory", "ratio", "rate with a wait of 500 ms", "ratio", "target ratios")
	for _, job := range raceJobs {
		t.Run(job.file, func(t *testing.T) { r.run(t, job, &p) })
	}
	r.publish(t, &p, len(raceJobs)*(1+len(raceModes)), raceBegin, raceEnd)
}

// newRace starts the database and the mail service. It skips the test unless .make/bench runs it.
func newRace(t *testing.T, slots int) *race {
	if os.Getenv(outputVariable) == "" || os.Getenv(raceVariable) == "" || runtime.GOOS != "linux" {
		t.Skip("it needs Linux, " + outputVariable + " and " + raceVariable + ": .make/bench runs this")
	}
	r := &race{host: newHost(t), db: pgtest.Start(t, "max_connections=200"), libraries: os.Getenv(raceVariable),
		slots: slots, round: 20 * slots}
	r.db.Exec(raceSchema)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) { r.mail.Load().ServeHTTP(w, q) }))
	t.Cleanup(server.Close)
	r.mailURL = server.URL
	return r
}

func (r *race) describeMachine(p *page) {
	probe := r.host.bench(100, "--broker", "memory", "--rate", "0")
	p.line("\nMeasured on %s\n", machineLine(probe, fmt.Sprintf("%d messages at once, medians of %d rounds", r.slots, raceRounds)))
}

// publish prints the table. If it has all its rows, publish also writes it between the marks in the manual.
func (r *race) publish(t *testing.T, p *page, rows int, begin, end string) {
	p.line("")
	fmt.Print(p.String())
	if !t.Failed() && r.rows == rows {
		if err := replacePart(os.Getenv(outputVariable), begin, end, p.String()); err != nil {
			t.Fatal(err)
		}
	}
}

// folder returns a copy of the jobs, with their libraries.
func (r *race) folder(t *testing.T) string {
	dir := t.TempDir()
	if err := errors.Join(os.CopyFS(dir, os.DirFS("testdata/race")), os.Mkdir(filepath.Join(dir, "plugins"), 0o700),
		os.Rename(filepath.Join(dir, "payloads"), filepath.Join(dir, "plugins", "payloads")),
		os.Symlink(filepath.Join(r.libraries, "node_modules"), filepath.Join(dir, "node_modules"))); err != nil {
		t.Fatal(err)
	}
	hosttest.ShareCache(t, filepath.Join(dir, "data"))
	return dir
}

func (r *race) run(t *testing.T, job raceJob, p *page) {
	dir := r.folder(t)
	var peer raceFigures
	t.Run(job.peer, func(t *testing.T) {
		peer = r.measure(t, r.ownWorker(t, dir, job))
		p.line("| %s | %s | %s ms | | %.0f MiB | | %s /s | | |", job.packages, job.peer, number(peer.cpu), peer.memory, number(peer.rate))
	})
	for _, mode := range raceModes {
		t.Run(mode, func(t *testing.T) {
			f := r.measure(t, r.guesthand(t, dir, job, mode))
			name := strings.Replace(mode, "samples", "fresh, warm image", 1)
			p.line("| | %s | %s ms | %s | %.0f MiB | %s | %s /s | %s | %s |", name, number(f.cpu), ratioText(f.cpu, peer.cpu),
				f.memory, ratioText(f.memory, peer.memory), number(f.rate), ratioText(f.rate, peer.rate), job.targets[mode])
		})
	}
}

// ratioText is empty if the peer was left out.
func ratioText(ours, peer float64) string {
	if peer == 0 {
		return ""
	}
	return number(ours / peer)
}

// backlog is more messages than measure uses.
func (r *race) backlog() string { return strconv.Itoa((raceRounds + 4) * r.round) }

// peerCommand returns a command that runs outside guesthand, with the settings that the jobs read.
func (r *race) peerCommand(t *testing.T, dir, broker, program string, args ...string) *exec.Cmd {
	dbHost, dbPort, err := net.SplitHostPort(r.db.Addr)
	if err != nil {
		t.Fatal(err)
	}
	c := exec.Command(program, args...)
	c.Dir = dir
	c.Env = append(os.Environ(), "BROKER="+broker, "MAIL_URL="+r.mailURL, "DATABASE_URL="+r.db.URL,
		"DB_HOST="+dbHost, "DB_PORT="+dbPort, "DB_NAME="+r.db.Query("SELECT current_database()"), "C_FORCE_ROOT=1")
	return c
}

// ownWorker fills a queue of BullMQ or Celery, and returns the command of its worker.
func (r *race) ownWorker(t *testing.T, dir string, job raceJob) *exec.Cmd {
	broker := "redis://" + redistest.Start(t).Addr
	command := func(program string, args ...string) *exec.Cmd { return r.peerCommand(t, dir, broker, program, args...) }
	if job.peer == "BullMQ" {
		succeed(t, command("node", "bullmq.mjs", "send", r.backlog(), racePayload))
		return command("node", "bullmq.mjs", "work", strconv.Itoa(r.slots), job.file)
	}
	python := filepath.Join(r.libraries, "bin", "python")
	succeed(t, command(python, "send.py", r.backlog(), racePayload))
	app := strings.ReplaceAll(strings.TrimSuffix(job.file, ".py"), "/", ".")
	return command(python, "-m", "celery", "-A", app, "worker", "-c", strconv.Itoa(r.slots), "--without-mingle", "--without-gossip")
}

const raceConfig = `[admin]
listen = "none"
[brokers.b]
driver = "redis"
url = %q
[queues.q]
broker = "b"
concurrency = %d
retry = { max_attempts = 1 }
[databases.main]
url = %q
[handlers.job]
instances = %q
sql = "main"
start_timeout = "2m"
timeout = "2m"
memory = "128MiB"
http = { allow = [%q], allow_private = ["127.0.0.1"] }
config = { DATABASE_URL = "postgres://main", DB_HOST = "main", DB_PORT = "5432", DB_NAME = "main", MAIL_URL = %[5]q }
`

// guesthand builds the job, fills a queue, and returns the command of the host.
func (r *race) guesthand(t *testing.T, dir string, job raceJob, mode string) *exec.Cmd {
	const module = "plugins/job.wasm"
	instances := strings.Replace(mode, "samples", "fresh", 1)
	config := fmt.Sprintf(raceConfig, redistest.Start(t).URL, r.slots, r.db.URL, instances, r.mailURL)
	if err := os.WriteFile(filepath.Join(dir, "config.toml"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(dir, module)); err != nil {
		build := r.host.command(dir, "build", job.file, "-o", module)
		build.Env = append(build.Env, "VIRTUAL_ENV="+r.libraries)
		succeed(t, build)
	}
	if mode == "samples" {
		r.expectMail(t, 1, mailFor(2), mailFor(3))
		succeed(t, r.host.command(dir, "test", module, "--warm"))
	}
	succeed(t, r.host.command(dir, "send", "q", "job", "--payload", racePayload, "--header", "task=receipt", "--count", r.backlog()))
	return r.host.command(dir, "run")
}

func (r *race) expectMail(t *testing.T, slots int, right ...raceMail) *mailService {
	r.mail.Store(&mailService{t: t, right: right, slots: slots, full: make(chan struct{}), wait: raceWait})
	return r.mail.Load()
}

// measure runs a worker, and checks that each job has sent the right mail and written the right row.
func (r *race) measure(t *testing.T, worker *exec.Cmd) raceFigures {
	r.db.Exec("TRUNCATE receipts")
	mail := r.expectMail(t, r.slots, mailFor(1))
	w := startRaceWorker(t, worker)
	w.await("a job in each slot", mail.wasFull)
	r.cpuRound(w, mail) // twice, because Node compiles hot code meanwhile
	r.cpuRound(w, mail)
	var cpu, rate []float64
	for range raceRounds {
		cpu = append(cpu, r.cpuRound(w, mail))
	}
	// The slots work in waves, so a round is a whole number of them.
	mail.setWait(raceLongWait)
	first := len(mail.arrived()) + r.slots
	for range raceRounds {
		last := first + 2*r.slots
		w.await("more mails", func() bool { return len(mail.arrived()) > last })
		times := mail.arrived()
		rate = append(rate, perSecond(last-first, times[last].Sub(times[first])))
		first = last
	}
	memory := w.memory()
	mail.setWait(0)
	w.stop()
	got := r.db.Query("SELECT count(*) FILTER (WHERE order_id = 1 AND total = 2100) || ' of ' || count(*) FROM receipts")
	if sent := len(mail.arrived()); got != fmt.Sprintf("%d of %d", sent, sent) {
		t.Fatalf("%s receipts are right, after %d mails; the worker says:\n%.5000s", got, sent, w.read(w.log))
	}
	for line := range strings.Lines(w.read(w.log)) {
		if strings.Contains(line, `"level":"WARN"`) {
			t.Log("its first warning: ", line)
			break
		}
	}
	t.Logf("CPU time %.2f ms, rate %.1f /s", cpu, rate)
	r.rows++
	return raceFigures{median(cpu), memory, median(rate)}
}

// cpuRound returns the milliseconds for each message. A round has at least three waves, so that its edges matter little.
func (r *race) cpuRound(w *raceWorker, mail *mailService) float64 {
	began, used, before := time.Now(), w.cpu(), len(mail.arrived())
	w.await("more mails", func() bool {
		done := len(mail.arrived()) - before
		return done >= r.round || (done >= 3*r.slots && time.Since(began) >= longestRaceRound)
	})
	return 1000 * (w.cpu() - used) / float64(len(mail.arrived())-before)
}
