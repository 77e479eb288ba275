package enqueue_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// The job commits this many rows, and its run hangs at the row hangAt.
const (
	rows   = 200
	hangAt = 100
)

// killEvery returns after how many rows the worker is killed. That makes 3 kills, and 10 in a soak.
func killEvery() int {
	if sitetest.Soak() {
		return 19
	}
	return 63
}

// application is a program whose job "rows" commits rows, enqueues a job for each, and then tells a server.
type application struct {
	library   string
	module    string
	instances string
	ownWorker func() *exec.Cmd
}

// world is what one run of an application uses.
type world struct {
	*testing.T
	db       *pgtest.Server
	server   *httptest.Server
	settings []string
	enqueued chan int // gets the number of each row at which the job waits to be cut off
}

func newWorld(t *testing.T, library string) *world {
	w := &world{T: t, db: pgtest.Shared(t), enqueued: make(chan int, rows)}
	w.db.Exec("CREATE TABLE items (n int PRIMARY KEY); CREATE TABLE followups (n int, id text, PRIMARY KEY (n, id))")
	w.server = httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		n, err := strconv.Atoi(r.URL.Path[1:])
		if err == nil && (n%killEvery() == 0 || n == hangAt) {
			w.enqueued <- n
			<-r.Context().Done()
		}
	}))
	t.Cleanup(w.server.Close)
	w.settings = []string{"LIBRARY=" + library, "SERVER=" + w.server.URL, "REDIS_URL=" + redistest.Start(t).URL}
	return w
}

// awaitCut waits until the job has reached the next row at which it is cut off.
func (w *world) awaitCut(worker *sitetest.Process) int {
	w.Helper()
	select {
	case n := <-w.enqueued:
		return n
	case <-time.After(3 * sitetest.Patience):
		w.Fatalf("the job has not reached its next cut\n%s", worker.Tail())
		return 0
	}
}

func (w *world) await(query string, want int) {
	w.Helper()
	hosttest.Eventually(w.T, 2*sitetest.Patience, fmt.Sprint(query, " to give ", want), func() bool {
		return strings.TrimSpace(w.db.Query(query)) == strconv.Itoa(want)
	})
}

// followUps says how many rows have how many different follow-up jobs.
func (w *world) followUps() string {
	return strings.TrimSpace(w.db.Query(`SELECT string_agg(format('%s rows have %s', items, jobs), ', ') FROM (SELECT jobs, count(*) AS items
		FROM (SELECT count(id) AS jobs FROM items LEFT JOIN followups USING (n) GROUP BY n) each GROUP BY jobs ORDER BY jobs) sums`))
}

// underOwnWorker kills the worker at the hanging row too, because not every library can end a job. It lets the follow-up jobs
// end before a kill, because the libraries take minutes to deliver a job again.
func underOwnWorker(t *testing.T, app application) string {
	w := newWorld(t, app.library)
	s := sitetest.New(t, "")
	start := func() *sitetest.Process {
		c := app.ownWorker()
		c.Env = append(append(os.Environ(), "SEED=1", "DATABASE_URL="+w.db.URL), w.settings...)
		return s.Launch(c)
	}
	worker := start()
	for range rows/killEvery() + 1 {
		w.await("SELECT count(DISTINCT n) FROM followups", w.awaitCut(worker))
		worker.Kill()
		worker = start()
	}
	w.await("SELECT count(DISTINCT n) FROM followups", rows)
	worker.Kill()
	return w.followUps()
}

// site returns a site for the application. The lease of "rows" outlasts the test, so that only one run of that job is under way.
func (w *world) site(app application, sql, timeout string) *sitetest.Site {
	config := fmt.Sprintf(`
[admin]
listen = "none"
[brokers.b]
driver = "redis"
url = %q
[databases.main]
url = %q
[queues.rows]
broker = "b"
handler = "app"
lease = "1h"
concurrency = 1
[queues.followups]
broker = "b"
handler = "app"
lease = "5s"
concurrency = 1
[handlers.app]
instances = %q
memory = "256MiB"
start_timeout = "10m"
compile_time = "10m"
timeout = %q
retry = { base = "10ms", max_stalls = 100 }
send = ["followups"]
kv = {}
sql = %s
%sconfig.DATABASE_URL = "postgres://main"
`, redistest.Start(w.T).URL, w.db.URL, app.instances, timeout, sql, sitetest.Allowing(w.server))
	for _, setting := range w.settings {
		name, value, _ := strings.Cut(setting, "=")
		config += fmt.Sprintf("config.%s = %q\n", name, value)
	}
	s := sitetest.New(w.T, config)
	if err := os.Symlink(app.module, s.Plugin("app.wasm")); err != nil {
		w.Fatal(err)
	}
	return s
}

func underHost(t *testing.T, app application) string {
	w := newWorld(t, app.library)
	s := w.site(app, `"main"`, "20s")
	s.Restless("the killed hosts keep the leases of their runs")
	start := func() *sitetest.Process {
		host := s.Start()
		s.AwaitLoaded("app")
		s.SendTo("rows", "rows", "{}")
		return host
	}
	host := start()
	for range rows/killEvery() + 1 {
		if w.awaitCut(host) != hangAt { // otherwise the host ends the run at its timeout, and retries it
			host.Kill()
			host = start()
		}
	}
	w.await("SELECT count(*) FROM items", rows)
	w.await("SELECT count(*) FROM followups WHERE n = "+strconv.Itoa(rows), 1)
	hosttest.Eventually(t, sitetest.Patience, "no more follow-up jobs", func() bool { return s.Drained("followups") })
	return w.followUps()
}

func compare(t *testing.T, app application) {
	const once = "200 rows have 1"
	own := underOwnWorker(t, app)
	if got := underHost(t, app); got != own || own != once {
		t.Errorf("follow-up jobs after kills and a timeout: under the host %s; under %s %s; want %s", got, app.library, own, once)
	}
}

func newProject(t *testing.T, file string) *sitetest.Site {
	if testing.Short() {
		t.Skip("it starts two workers several times each")
	}
	s := sitetest.New(t, "")
	if file != "" {
		s.Write(file, string(sitetest.Testdata(t, "enqueue/"+file)))
	}
	return s
}

func run(t *testing.T, c *exec.Cmd) {
	t.Helper()
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", c, err, out)
	}
}

func TestBullMQAddsSurvive(t *testing.T) {
	t.Parallel()
	s := newProject(t, "rows.mjs")
	packages := filepath.Join(s.Dir, "node_modules")
	run(t, exec.Command("mkdir", packages))
	for name, set := range map[string]string{"bullmq": "GUESTHAND_TEST_BULLMQ", "pg": "GUESTHAND_TEST_SQL_NPM"} {
		if err := os.Symlink(filepath.Join(sitetest.Provided(t, set), "node_modules", name), filepath.Join(packages, name)); err != nil {
			t.Fatal(err)
		}
	}
	s.Must("build", "rows.mjs", "--no-start", "-o", "app.wasm")
	compare(t, application{"BullMQ", filepath.Join(s.Dir, "app.wasm"), "worker", func() *exec.Cmd {
		return exec.Command("node", filepath.Join(s.Dir, "rows.mjs"))
	}})
}

func TestCeleryDelaysSurvive(t *testing.T) {
	t.Parallel()
	s := newProject(t, "tasks.py")
	libraries := sitetest.Provided(t, "GUESTHAND_TEST_CELERY")
	c := s.Command("build", "tasks.py", "--no-start", "-o", "app.wasm")
	c.Env = append(c.Env, "VIRTUAL_ENV="+libraries)
	run(t, c)
	compare(t, application{"Celery", filepath.Join(s.Dir, "app.wasm"), "fresh", func() *exec.Cmd {
		c := exec.Command(filepath.Join(libraries, "bin", "python"), "-m", "celery", "-A", "tasks", "worker", "--pool=threads",
			"--concurrency=2", "--queues=rows,followups", "--without-gossip", "--without-mingle")
		c.Dir = s.Dir
		return c
	}})
}

func TestRiverAndAsynq(t *testing.T) {
	t.Parallel()
	s := newProject(t, "")
	project, err := filepath.Abs("testdata/moving-go/rows")
	if err != nil {
		t.Fatal(err)
	}
	program := filepath.Join(s.Dir, "own")
	run(t, exec.Command("go", "build", "-C", project, "-ldflags=-s -w", "-o", program))
	s.Must("build", filepath.Join(project, "main.go"), "--no-start", "-o", "app.wasm")
	for _, library := range []string{"river", "asynq"} {
		app := application{library, filepath.Join(s.Dir, "app.wasm"), "worker", func() *exec.Cmd { return exec.Command(program) }}
		t.Run(library+" locks", func(t *testing.T) { checkLocks(t, app) })
		t.Run(library+" periodic jobs", func(t *testing.T) { checkPeriodic(t, app) })
		t.Run(library+" inserts survive", func(t *testing.T) {
			t.Parallel()
			compare(t, app)
		})
	}
}
