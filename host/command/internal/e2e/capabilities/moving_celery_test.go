package capabilities_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

var saidLine = regexp.MustCompile(`SAY (.*?) END`)

// The same tasks say the same on Celery's worker and on a host, with and without an installed Celery.
func TestMovingCeleryAlike(t *testing.T) {
	t.Parallel()
	libraries, url := sitetest.MovingLibraries(t), sitetest.RabbitURL(t)
	silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	t.Cleanup(silent.Close)
	config := celeryQueue(url) + "[queues.other]\nbroker = 'rabbit'\nformat = 'celery'\nhandler = 'tasks'\n" +
		"[handlers.tasks]\nsend = ['celery', 'other']\nstart_timeout = '2m'\n" +
		fmt.Sprintf("http = { allow = [%q], allow_private = ['127.0.0.1'] }\n", silent.URL) + "[admin]\nlisten = 'none'\n"
	s, bare := sitetest.New(t, config), sitetest.New(t, config)
	bare.BuildMoved(t.TempDir(), "alike/tasks.py", "tasks")
	s.BuildMoved(libraries, "alike/tasks.py", "tasks")
	python := func(args ...string) *exec.Cmd {
		c := exec.Command(filepath.Join(libraries, "bin", "python"), args...)
		c.Dir = filepath.Join(s.Dir, "alike")
		c.Env = append(os.Environ(), "BROKER="+url, "URL="+silent.URL, "no_proxy=*")
		return c
	}
	for name, worker := range map[string]*exec.Cmd{
		"host":     s.Command("run"),
		"stand-in": bare.Command("run"),
		"celery": python("-m", "celery", "-A", "tasks", "worker", "--concurrency=2", "--queues=celery,other",
			"--without-gossip", "--without-mingle"),
	} {
		t.Run(name, func(t *testing.T) {
			if out, err := python("tasks.py").CombinedOutput(); err != nil {
				t.Fatalf("send the first task: %v\n%s", err, out)
			}
			expectSaid(t, worker, "testdata/moving/alike/said.txt")
		})
	}
}

// expectSaid runs a worker until its tasks have said as many lines as a file has, and compares them in sorted order.
func expectSaid(t *testing.T, worker *exec.Cmd, file string) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	want := strings.Split(strings.TrimSpace(read(file)), "\n")
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	said := func() (lines []string) {
		for _, match := range saidLine.FindAllStringSubmatch(read(log.Name()), -1) {
			lines = append(lines, match[1])
		}
		slices.Sort(lines)
		return lines
	}
	worker.Stdout, worker.Stderr = log, log
	if err := worker.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		err := errors.Join(worker.Process.Signal(syscall.SIGTERM), worker.Wait(), log.Close())
		if got := said(); err != nil || !slices.Equal(got, want) {
			t.Errorf("the tasks said (%v):\n%s\nwant %s; the log:\n%s", err, strings.Join(got, "\n"), file, read(log.Name()))
		}
	}()
	hosttest.Eventually(t, 3*sitetest.Patience, "all lines", func() bool { return len(said()) >= len(want) })
}

// What a task has started before a retry leaves, unless it could tell of a write that is rolled back.
func TestMovingCelerySendsWithTransaction(t *testing.T) {
	t.Parallel()
	s, db := sitetest.NewDatabaseSite(t, "CREATE TABLE notes (note text)",
		"[handlers.tasks]\nsql = { database = 'main', transaction = true }\nsend = ['q']\nstart_timeout = '2m'\n")
	s.Write("tasks.py", `import celery, guesthand
@celery.shared_task(bind=True)
def job(self, way=None, note=None):
    if way != "reads": guesthand.sql("INSERT INTO notes VALUES ($1)", note or way)
    if note: return
    job.delay(note=f"{way}{self.request.retries}")
    if not self.request.retries: raise self.retry(countdown=0)`)
	s.Must("build", "tasks.py", "-o", "plugins/tasks.wasm")
	s.Start()
	endsAs(s, s.SendTo("q", "tasks", `{"way":"writes"}`)+".0", "1 success/acked")
	id := s.SendTo("q", "tasks", `{"way":"reads"}`)
	endsAs(s, id+".r1.0", "1 success/acked")
	endsAs(s, id+".0", "1 success/acked")
	const want = "reads0 reads1 writes writes1"
	if got := db.Query("SELECT string_agg(note, ' ' ORDER BY note) FROM notes"); got != want {
		t.Errorf("the notes are %q, want %q", got, want)
	}
}
