package golang_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/build/report"
)

// built is the output of build --json.
type built struct {
	report.Report
	Config string
}

// allNotes is the number of rows that the program writes for its two jobs "all", before it stops.
const allNotes = 51

// The same program runs as a process and as a handler, with the configuration that build suggests.
func TestRiverAndAsynq(t *testing.T) {
	t.Parallel()
	project, err := filepath.Abs("testdata/moving-go")
	if err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	s, db := sitetest.New(t, ""), pgtest.Shared(t)
	s.Restless("tomorrow's jobs stay")
	db.Exec("CREATE TABLE seen (line text)")
	want := runAsProcess(t, s, db, project, server.URL)

	found := sitetest.Lines[built](t, s.Must("build", "--json", filepath.Join(project, "main.go"), "-o", s.Plugin("shop.wasm")))[0]
	if len(found.Jobs) != 2 || found.Jobs[0].Name != "river_step" || found.Jobs[1].Name != "Asynq:step" {
		t.Errorf("build lists the jobs %v, want river_step and Asynq:step", found.Jobs)
	}
	contains(t, "the obstacles", fmt.Sprint(found.Obstacles), "an Inspector", "a task with a group", "River's client refuses")
	config := "[admin]\nlisten = 'none'\n" + strings.NewReplacer(
		"postgres://app@localhost/app", db.URL,
		"[handlers.shop]\n", "[handlers.shop]\nconcurrency = 1\nstart_timeout = '10m'\n"+sitetest.Allowing(server),
		"retry = {", "retry = { base = '10ms',",
		`# REDIS_URL = ""`, "REDIS_URL = 'redis://unused'\nWORKER_ARGS = 'work'",
		`# SERVER = ""`, "SERVER = "+strconv.Quote(server.URL),
	).Replace(found.Config)
	s.Write("config.toml", config)
	s.Must("migrate")
	host := start(s)
	s.SendTo("default", "river_step", `{"Do":"all"}`)
	s.SendTo("default", "Asynq:step", "all")
	await(t, db, "SELECT count(*) >= "+strconv.Itoa(allNotes)+" FROM seen")
	hosttest.Eventually(t, sitetest.Patience, "only tomorrow's jobs", func() bool {
		return s.Depth("default") == 0 && s.Depth("reports") == 1 && s.Depth("mail-bulk") == 1
	})
	if dead := s.Must("dead", "list", "default", "--json"); strings.Count(dead, "\n") != 7 {
		t.Errorf("want 7 dead letters, got\n%s", dead)
	}
	host.Stop()
	if got := notes(db); got != want {
		t.Errorf("the handler has seen\n%s\nbut the process\n%s\n%s", got, want, host.Tail())
	}
	await(t, db, "SELECT count(*) = 0 FROM river_job")

	host = start(s)
	checkResultsAndRefusals(s)
	s.SendTo("default", "river_step", `{"Do":"crash"}`)
	s.SendTo("default", "Asynq:step", "crash")
	await(t, db, "SELECT count(DISTINCT line) = 2 FROM seen WHERE line LIKE '% before a crash %'")
	host.Stop()
	if early := host.Find(1, "handler not found"); len(early) > 0 {
		t.Errorf("a new instance gave a job to asynq before River had started: %s", early)
	}

	db.Exec("TRUNCATE seen")
	s.Write("config.toml", strings.Replace(config, `sql = "main"`, `sql = { database = "main", transaction = true }`, 1))
	start(s)
	s.SendTo("default", "river_step", `{"Do":"all"}`)
	await(t, db, "SELECT count(*) = 1 FROM seen WHERE line LIKE 'river copied %'")
	await(t, db, "SELECT count(*) = 0 FROM river_job")
	await(t, db, "SELECT count(*) = 0 FROM seen WHERE line LIKE 'river rolled back %'")
}

// The program ignores the errors of what is refused.
func checkResultsAndRefusals(s *sitetest.Site) {
	const river, asynq = "send default river_step --wait --payload ", "send default Asynq:step --wait --payload "
	s.Says(river+`{"Do":"output"}`, 0, "42")
	s.Says(river+`{"Do":"delete"}`, 1, "Client.JobDelete")
	s.Says(river+`{"Do":"elsewhere"}`, 1, "the same database")
	s.Says(asynq+"output", 0, "42")
	s.Says(asynq+"delete", 1, "Inspector.DeleteTask")
	s.Says(asynq+"group", 1, "asynq.Group")
	s.Says(asynq+"elsewhere", 1, "send does not list")
}

// runAsProcess returns what the jobs see under River and asynq, and leaves the tables empty.
func runAsProcess(t *testing.T, s *sitetest.Site, db *pgtest.Server, project, server string) string {
	program := filepath.Join(t.TempDir(), "shop")
	runGo(t, project, "build", "-ldflags=-s -w", "-o", program)
	c := exec.Command(program, "work")
	c.Env = append(c.Environ(), "DATABASE_URL="+db.URL, "REDIS_URL="+redistest.Start(t).URL, "SERVER="+server)
	process := s.Launch(c)
	await(t, db, "SELECT count(*) >= "+strconv.Itoa(allNotes)+" FROM seen")
	process.Signal(syscall.SIGTERM)
	process.Wait()
	defer db.Exec("TRUNCATE seen, river_job")
	return notes(db)
}

func start(s *sitetest.Site) *sitetest.Process {
	host := s.Start()
	s.AwaitLoaded("shop")
	return host
}

func notes(db *pgtest.Server) string { return db.Query("SELECT line FROM seen ORDER BY line") }

func await(t *testing.T, db *pgtest.Server, condition string) {
	t.Helper()
	met := false
	defer func() {
		if !met {
			t.Log(notes(db))
		}
	}()
	hosttest.Eventually(t, 2*sitetest.Patience, condition, func() bool {
		met = strings.TrimSpace(db.Query(condition)) == "t"
		return met
	})
}
