package celery_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// project is a folder of testdata/celery on a site.
type project struct {
	*sitetest.Site
	t         *testing.T
	libraries string
	env       []string // for Python
}

// build copies a project to the site, and builds its tasks.py.
func build(t *testing.T, s *sitetest.Site, name string, env ...string) project {
	t.Helper()
	p := project{s, t, sitetest.Provided(t, "GUESTHAND_TEST_CELERY"), env}
	if err := os.CopyFS(s.Dir, os.DirFS(filepath.Join("testdata", "celery", name))); err != nil {
		t.Fatal(err)
	}
	c := s.Command("build", "tasks.py", "-o", s.Plugin("tasks.wasm"))
	c.Env = append(c.Env, "VIRTUAL_ENV="+p.libraries)
	output(t, c)
	return p
}

func (p project) python(args ...string) *exec.Cmd {
	c := exec.Command(filepath.Join(p.libraries, "bin", "python"), args...)
	c.Dir, c.Env = p.Dir, append(os.Environ(), p.env...)
	return c
}

func (p project) celeryWorker(queues string) *sitetest.Process {
	return p.Launch(p.python("-m", "celery", "-A", "tasks", "worker", "--pool=solo", "--queues="+queues,
		"--hostname="+queues, "--loglevel=info", "--without-gossip", "--without-mingle"))
}

func output(t *testing.T, c *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	c.Stderr = &stderr
	out, err := c.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", c, err, out, &stderr)
	}
	return string(out)
}

// onRedis builds the project flows. Its handler can connect to Redis only if tcp is true.
func onRedis(t *testing.T, lease string, tcp bool) project {
	address := redistest.Start(t).Addr
	config := fmt.Sprintf(`
[admin]
listen = "none"
[ledger]
payloads = "4KiB"
[brokers.redis]
driver = "redis"
url = "redis://%[1]s/0"
[brokers.results]
driver = "redis"
url = "redis://%[1]s/1"
[queues.celery]
broker = "redis"
format = "celery"
handler = "tasks"
results = "results"
concurrency = 4
lease = %[2]q
[queues.old]
broker = "redis"
format = "celery"
[handlers.tasks]
send = ["celery", "old"]
start_timeout = "5m"
config.REDIS = "redis://%[1]s"
config.PREFIX = "shop"
config.CELERY_LEAVE = "tasks.lef*=old"
`, address, lease)
	if tcp {
		config += fmt.Sprintf("tcp = { allow = [%q], allow_private = ['127.0.0.1'] }\n", address)
	}
	return build(t, sitetest.New(t, config), "flows", "REDIS=redis://"+address, "PREFIX=shop")
}

func TestWithoutAConnection(t *testing.T) {
	t.Parallel()
	p := onRedis(t, "1m", false)
	p.Restless("Celery's own worker takes some tasks, and ends before the host")
	host := p.Start()
	got := output(t, p.python("produce.py", "flows", "chord in a chain", "chord in a member", "chord of chords", "chord with replace", "groups"))
	want := `chord in a chain: SUCCESS [3, 4, 0]
chord in a member: SUCCESS [[2, 3], 4]
chord of chords: SUCCESS [[1, 2], 3]
chord with replace: SUCCESS [[0, 2, 4], 1]
groups: SUCCESS [0, [2, 3]]
`
	if got != want {
		t.Errorf("the results are\n%s\nwant\n%s\n%s", got, want, host.Tail())
	}
	p.expect(host, "chords", `chord: SUCCESS ['late', 2, None]
chord of chains: SUCCESS [11, 12, 13]
chord of chords: SUCCESS [[1, 2], 3]
chord with replace: SUCCESS [[0, 2, 4], 1]
chord that fails: FAILURE 'ChordError'
groups: SUCCESS [0, [2, 3]]
refused member: FAILURE 'ChordError'
refused in a chain: FAILURE 'ChordError'
refused before a group: FAILURE 'TaskError'
group as body: FAILURE 'KeyError'
`)
	p.expectResent()
	p.expectRevoked(host)
	p.expectLeft(host)
}

// expect compares what a function of the producer prints.
func (p project) expect(host *sitetest.Process, function, want string) {
	p.t.Helper()
	if got := output(p.t, p.python("produce.py", function)); got != want {
		p.t.Errorf("the results of %s are\n%s\nwant\n%s\n%s", function, got, want, host.Tail())
	}
}

// expectResent checks that a task which is sent again runs under its new id, and stores its own result.
func (p project) expectResent() {
	first := strings.TrimSpace(output(p.t, p.python("-c", "import tasks; r = tasks.add.delay(2, 3); r.get(180); print(r.id)")))
	p.Ran(first)
	for want, flags := range map[string][]string{"5": nil, "9": {"--payload", "[[4, 5], {}, {}]", "--priority", "high"}} {
		id := strings.TrimSpace(p.Must(append([]string{"resend", first}, flags...)...))
		got := output(p.t, p.python("-c", "import sys, tasks; print(tasks.app.AsyncResult(sys.argv[1]).get(180))", id))
		if id == first || got != want+"\n" {
			p.t.Errorf("a resend of %s with %q has the id %s and the result %q, want a new id and %s", first, flags, id, got, want)
		}
	}
}

func (p project) expectRevoked(host *sitetest.Process) {
	p.expect(host, "revoked", `waiting: REVOKED TaskRevokedError('revoked')
waiting: REVOKED TaskRevokedError('revoked')
stamped: REVOKED 'TaskRevokedError'
member: FAILURE 'ChordError'
`)
	host.WaitFor("set the handler's rate")
	p.expect(host, "begin_endless", "")
	host.WaitFor("endless has begun")
	p.expect(host, "terminate", "running: REVOKED 'TaskRevokedError'\n")
}

// expectLeft follows the manual's recipe for tasks that stay on Celery's worker.
func (p project) expectLeft(host *sitetest.Process) {
	p.Must("pause", "old")
	p.celeryWorker("old").WaitFor(" ready.")
	p.expect(host, "left", `left: SUCCESS [1, False, False]
left in a chain: SUCCESS [2, False, None]
left in a chord: SUCCESS [[3, False, None], 4]
left ends first: SUCCESS [[5, False, None], 6]
`)
}

// A producer gets the same results from Celery's worker and from a host.
func TestSameResults(t *testing.T) {
	t.Parallel()
	p := onRedis(t, "1m", true)
	p.Restless("the last task goes on")
	want := string(sitetest.Testdata(t, "celery/flows/results.txt"))
	compare := func(name string, worker *sitetest.Process) {
		if got := output(t, p.python("produce.py", "alike")); got != want {
			t.Errorf("the results from %s are\n%s\nwant\n%s\n%s", name, got, want, worker.Tail())
		}
	}
	worker := p.celeryWorker("celery,old")
	compare("Celery", worker)
	worker.Kill()

	host := p.Start()
	p.Must("pause", "old")
	p.celeryWorker("old").WaitFor(" ready.")
	compare("the host", host)

	if got := output(t, p.python("produce.py", "gathered")); got != "gathered: SUCCESS [0, 1]\n" {
		t.Errorf("a task that waits for a group: %s", got)
	}
	got := output(t, p.python("produce.py", "refused"))
	for _, line := range []string{
		`nothing: SUCCESS 3`,
		`send: FAILURE TaskError.*send does not list "forbidden"`,
		`revoke: FAILURE TaskError.*control.revoke is not supported`,
		`wait: SUCCESS 3`,
		`pickle: FAILURE TaskError.*serialised with pickle`,
		`unknown: FAILURE TaskError.*there is no task lost`,
	} {
		if !regexp.MustCompile(line).MatchString(got) {
			t.Errorf("the results are\n%s\nwant a line %s", got, line)
		}
	}

	sender := p.Launch(p.Command("send", "celery", "tasks.report", "--payload", `{"seconds": 600}`, "--wait"))
	sender.WaitFor("25% PROGRESS {'current': 1, 'total': 4}")
}

// Each result arrives although the host is killed, while Celery's worker reads the same queue.
func TestResultsUnderKill(t *testing.T) {
	t.Parallel()
	kills, each := 1, 100
	if sitetest.Soak() {
		kills, each = 10, 1000
	}
	p := onRedis(t, "5s", false)
	for round := range kills {
		host := p.Start()
		p.AwaitLoaded("tasks")
		began := time.Now()
		producer := p.Launch(p.python("produce.py", "send", strconv.Itoa(round*each), strconv.Itoa(each)))
		hosttest.Eventually(t, 5*sitetest.Patience, "some runs", func() bool {
			latest := p.Runs("--limit", strconv.Itoa(each/10))
			return len(latest) == each/10 && latest[len(latest)-1].Finished.After(began)
		})
		host.Kill()
		<-producer.Done
		if status := producer.Wait(); status != 0 {
			t.Fatalf("the producer ended with status %d\n%s", status, producer.Tail())
		}
	}
	total := (kills + 1) * each
	output(t, p.python("produce.py", "send", strconv.Itoa(total-each), strconv.Itoa(each)))
	p.celeryWorker("celery").WaitFor("succeeded in")
	p.Start()

	var right, onHost int
	if _, err := fmt.Sscan(output(t, p.python("produce.py", "collect", strconv.Itoa(total))), &right, &onHost); err != nil {
		t.Fatal(err)
	}
	t.Logf("%d results are right, and %d are from the host", right, onHost)
	if right != total || onHost == 0 || onHost == total {
		t.Errorf("want %d, from both workers", total)
	}
	hosttest.Eventually(t, sitetest.Patience, "an empty queue", func() bool { return p.Drained("celery") })
}
