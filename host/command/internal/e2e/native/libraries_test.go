package native_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const patient = "start_timeout = '20m'\ntimeout = '20m'\n"

// project copies a folder of testdata/python into the site, and makes a virtual environment its own.
func project(s *sitetest.Site, folder, environment string) {
	s.T.Helper()
	if err := os.CopyFS(s.Dir, os.DirFS(filepath.Join("testdata", "python", folder))); err != nil {
		s.T.Fatal(err)
	}
	if err := os.Symlink(environment, filepath.Join(s.Dir, ".venv")); err != nil {
		s.T.Fatal(err)
	}
}

// cpython returns what a program prints in the project's environment.
func cpython(s *sitetest.Site, program string, env ...string) string {
	s.T.Helper()
	python := exec.Command(filepath.Join(s.Dir, ".venv", "bin", "python"), "-c", program)
	python.Dir = s.Dir
	python.Env = append(env, "TZ=UTC", "HOME="+s.Dir)
	python.Stderr = s.T.Output()
	out, err := python.Output()
	if err != nil {
		s.T.Fatalf("in CPython: %v", err)
	}
	return strings.TrimSuffix(string(out), "\n")
}

func wantSame(t *testing.T, got, want string) {
	t.Helper()
	gotLines, wantLines := strings.Split(got, "\n"), strings.Split(want, "\n")
	if len(gotLines) != len(wantLines) {
		t.Fatalf("the handler gives\n%s\nCPython gives\n%.2000s", got, want)
	}
	for i := range gotLines {
		if gotLines[i] != wantLines[i] {
			t.Errorf("line %d: the handler gives\n%s\nCPython gives\n%s", i+1, gotLines[i], wantLines[i])
		}
	}
}

func wantImage(t *testing.T, s *sitetest.Site, module string) {
	t.Helper()
	if got := sitetest.Lines[sitetest.Inspection](t, s.Must("inspect", module, "--json"))[0]; got.NoImage != "" {
		t.Errorf("each message starts an interpreter: %s", got.NoImage)
	}
}

// One module has all libraries, because the host compiles each set of them separately. It has the default limit of memory.
func TestLibraries(t *testing.T) {
	t.Parallel()
	environment := sitetest.Provided(t, "GUESTHAND_TEST_NATIVE")
	var payments atomic.Int32
	bank := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if _, err := io.ReadAll(r.Body); err == nil && payments.Add(1) == 1 {
			<-r.Context().Done() // the host is killed
		}
	}))
	t.Cleanup(bank.Close)
	database := pgtest.Shared(t)
	database.Exec("CREATE TABLE steps (id serial, name text)")
	s := sitetest.New(t, sitetest.Embedded+sitetest.DatabaseQueue+fmt.Sprintf(`lease = "15s" # for the kill
[databases.main]
url = %q
[handlers.handler]
sql = "main"
%s
[handlers.durable]
sql = "main"
durable = true
config = { URL = %q }
`, database.URL, patient, bank.URL)+patient+sitetest.Allowing(bank))
	s.Must("migrate")
	project(s, "native", environment)
	cpython(s, "import prepare")
	s.Says("build handler.py --include files --no-start", 0, "gets rpds-py 2026.12.2 instead of the installed 2026.9.1")
	s.Says("inspect handler.wasm", 0, "rpds 2026.12.2, library", "(instead of the installed 2026.9.1)")
	wantImage(t, s, "handler.wasm")
	s.Shell("cp handler.wasm plugins/ && cp handler.wasm plugins/durable.wasm")
	host := s.Start()
	s.AwaitLoaded("handler")

	for _, name := range []string{"pydantic", "cryptography", "lxml", "psycopg2", "others"} {
		t.Run(name, func(t *testing.T) {
			want := cpython(s, "import handler; print(handler.run('"+name+".use'))", "DATABASE_URL="+database.URL)
			wantSame(t, s.SendAndWait("handler", name+".use"), want)
		})
	}
	t.Run("refusals", func(t *testing.T) {
		got := s.SendAndWait("handler", "psycopg2.refusals")
		for _, want := range []string{"no asynchronous connections", "no lobject", "database other: not granted"} {
			if !strings.Contains(got, want) {
				t.Errorf("%s, want %q", got, want)
			}
		}
	})
	t.Run("keys", func(t *testing.T) { keysDiffer(t, s) })
	t.Run("kill", func(t *testing.T) {
		s.AwaitLoaded("durable")
		s.SendTo("q", "durable", "psycopg2.steps")
		hosttest.Eventually(t, 4*sitetest.Patience, "the handler pays", func() bool { return payments.Load() == 1 })
		wantSteps(t, database, "1 before")
		host.Kill()
		s.Start()
		s.AwaitLoaded("durable")
		s.Idle()
		wantSteps(t, database, "1 before, 2 after 1")
	})
}

func wantSteps(t *testing.T, database *pgtest.Server, want string) {
	t.Helper()
	if got := database.Query("SELECT string_agg(id || ' ' || name, ', ' ORDER BY id) FROM steps"); got != want {
		t.Errorf("the rows are %q, want %q", got, want)
	}
}

// keysDiffer runs 1,000 messages from one image, whose top level has loaded keys.
func keysDiffer(t *testing.T, s *sitetest.Site) {
	const messages, secrets = 1000, 6
	if err := os.Mkdir(filepath.Join(s.Dir, "payloads"), 0o777); err != nil {
		t.Fatal(err)
	}
	for i := range messages {
		s.Write(fmt.Sprint("payloads/", i), "cryptography.secrets")
	}
	seen := map[string]bool{}
	for _, run := range sitetest.Lines[struct{ Result string }](t, s.Must("test", "handler.wasm", "--json")) {
		for secret := range strings.Lines(run.Result) {
			seen[secret] = true
		}
	}
	if len(seen) != messages*secrets {
		t.Errorf("%d messages have made %d different keys and nonces, want %d", messages, len(seen), messages*secrets)
	}
}
