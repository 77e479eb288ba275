package celery_test

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// Django's add-ons for Celery, Sentry and OpenTelemetry work together, with a task class that is given by name.
func TestAddOns(t *testing.T) {
	t.Parallel()
	s, db := sitetest.NewDatabaseSite(t, "SELECT 1",
		"[handlers.tasks]\nsql = 'main'\nsend = ['q']\nmemory = '128MiB'\nstart_timeout = '3m'\n")
	u, err := url.Parse(db.URL)
	if err != nil {
		t.Fatal(err)
	}
	password, _ := u.User.Password()
	p := build(t, s, "addons", "PGHOST="+u.Hostname(), "PGPORT="+u.Port(), "PGDATABASE="+u.Path[1:],
		"PGUSER="+u.User.Username(), "PGPASSWORD="+password)
	output(t, p.python("-m", "django", "migrate", "--settings=settings", "django_celery_results"))
	host := s.Start()
	s.AwaitLoaded("tasks")
	s.Must("send", "q", "tasks", "--header", "task=jobs.job")
	host.WaitFor("dead-lettered")

	const want = `SUCCESS ["base", "run/jobs.job", [0, 12]]; ` +
		`FAILURE {"exc_type": "KeyError", "exc_message": [true], "exc_module": "builtins"}`
	got := db.Query("SELECT string_agg(status || ' ' || result, '; ' ORDER BY id) FROM django_celery_results_taskresult")
	if got != want {
		t.Errorf("the results are %s, want %s\n%s", got, want, host.Tail())
	}
	if host.Count("Sentry got") != 1 || host.Count("Sentry got KeyError of jobs.follow") != 1 {
		t.Errorf("want one report to Sentry, with the task's name\n%s", host.Tail())
	}
	if host.Count("random") > 0 {
		t.Errorf("the start has drawn random numbers\n%s", host.Tail())
	}
}

// No limit changes a module: the stand-in never replaces an installed Celery.
func TestSmallMemory(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.Quiet+"[handlers.tasks]\nmemory = '13MiB'\nstart_timeout = '3m'\n")
	if err := os.CopyFS(s.Dir, os.DirFS(filepath.Join("testdata", "celery", "small"))); err != nil {
		t.Fatal(err)
	}
	c := s.Command("build", "tasks.py")
	c.Env = append(c.Env, "VIRTUAL_ENV="+sitetest.Provided(t, "GUESTHAND_TEST_CELERY"))
	out, err := c.CombinedOutput()
	if _, missing := os.Stat(filepath.Join(s.Dir, "tasks.wasm")); err == nil || missing == nil || !strings.Contains(string(out), "\nmemory = ") {
		t.Errorf("build ends with %v and says %s, want a failure that names a higher limit, and no module", err, out)
	}
}
