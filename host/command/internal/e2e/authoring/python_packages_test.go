package authoring_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/guesthand/guesthand/drivers/sqsdriver/sqstest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// Each script in uses.txtar gives the same result in a handler as in CPython. Only the limits of time are raised.
func TestPopularPythonPackages(t *testing.T) {
	installed := os.Getenv("GUESTHAND_TEST_PIP")
	if installed == "" {
		t.Skip("needs many packages: make test-pip")
	}
	files := txtar.Parse(sitetest.Testdata(t, "python/uses.txtar")).Files
	services := &mockServices{answers: files}
	server := httptest.NewServer(services)
	defer server.Close()
	for _, script := range files {
		name, isScript := strings.CutSuffix(script.Name, ".py")
		if !isScript {
			continue
		}
		t.Run(name, func(t *testing.T) {
			url := server.URL
			if name == "boto3" {
				url = sqstest.StartEmulator(t).URL
			}
			services.events.Store(0)
			s := compareWithCPython(t, "python3.13", installed, string(script.Data), url)
			if name == "boto3" || name == "sentry" || name == "openai" {
				if got := sitetest.Lines[sitetest.Inspection](t, s.Must("inspect", "use.wasm", "--json"))[0]; got.NoImage != "" {
					t.Errorf("each message starts an interpreter: %s", got.NoImage)
				}
			}
			if n := services.events.Load(); name == "sentry" && n != 4 {
				t.Errorf("%d events arrived, want two from each run", n)
			}
		})
	}
}

// The interpreter's own Pillow and SQLite give the results of those in CPython.
func TestPillowAndSQLite(t *testing.T) {
	t.Parallel()
	env := sitetest.Provided(t, "GUESTHAND_TEST_PILLOW")
	installed, err := filepath.Glob(filepath.Join(env, "lib", "python*", "site-packages"))
	if err != nil || len(installed) != 1 {
		t.Fatalf("%s has the package folders %q (%v), want one", env, installed, err)
	}
	files := txtar.Parse(sitetest.Testdata(t, "python/uses.txtar")).Files
	script := files[slices.IndexFunc(files, func(f txtar.File) bool { return f.Name == "pillow-and-sqlite3.py" })]
	compareWithCPython(t, filepath.Join(env, "bin", "python"), installed[0], string(script.Data), "http://127.0.0.1:1")
}

func compareWithCPython(t *testing.T, cpython, installed, script, url string) *sitetest.Site {
	env := []string{"URL=" + url, "OPENAI_BASE_URL=" + url, "ANTHROPIC_BASE_URL=" + url, "AWS_ENDPOINT_URL=" + url,
		"AWS_DEFAULT_REGION=us-east-1", "AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test",
		"AWS_EC2_METADATA_DISABLED=true", "SENTRY_DSN=" + strings.Replace(url, "//", "//key@", 1) + "/1"}
	config := fmt.Sprintf(`[handlers.use]
start_timeout = "10m"
timeout = "10m"
http = { allow = [%q], allow_private = ["127.0.0.1"] }
[handlers.use.config]
`, url)
	for _, variable := range env {
		config += strings.Replace(variable, "=", ` = "`, 1) + "\"\n"
	}
	s := sitetest.New(t, sitetest.Quiet+config)
	if err := os.Symlink(installed, filepath.Join(s.Dir, "packages")); err != nil {
		t.Fatal(err)
	}
	s.Write("use.py", script+`
def error(function, *args, **named):
    try: function(*args, **named)
    except Exception as e: return type(e).__name__, str(e)
    raise AssertionError("no error")

def handle(message): return ascii(use())
`)
	python := exec.Command(cpython, "-S", "-c", "import use; print(use.handle(None), end='')")
	python.Dir = s.Dir
	python.Env = append(env, "PYTHONPATH=packages", "TZ=UTC", "HOME="+s.Dir, "PATH="+os.Getenv("PATH"))
	python.Stderr = t.Output()
	want, err := python.Output()
	if err != nil {
		t.Fatalf("in CPython: %v", err)
	}
	built := s.Must("build", "use.py", "--no-start")
	invoke := s.Command("invoke", "use.wasm", "--json")
	var stderr strings.Builder
	invoke.Stderr = &stderr
	out, err := invoke.Output()
	if got := sitetest.Lines[sitetest.Invocation](t, string(out)); len(got) != 1 || got[0].Result != string(want) {
		t.Fatalf("%s%s (%v)\nin CPython: %s", &stderr, out, err, want)
	}
	if strings.Contains(stderr.String(), "could not prepare") {
		t.Errorf("a preparation has failed: %s", &stderr)
	}
	t.Logf("%s; %v of processor time to load, start and run", strings.TrimSpace(built), invoke.ProcessState.UserTime())
	return s
}

// mockServices answers with the file that has the request's path as its name, and counts Sentry's events.
type mockServices struct {
	answers []txtar.File // a line with the content type, then the body
	events  atomic.Int32
}

func (m *mockServices) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var err error
	var body []byte
	if r.Header.Get("Content-Encoding") == "gzip" {
		r.Body, err = gzip.NewReader(r.Body)
	}
	if err == nil {
		body, err = io.ReadAll(r.Body)
	}
	i := slices.IndexFunc(m.answers, func(f txtar.File) bool { return f.Name == r.URL.Path })
	if err != nil || i < 0 {
		http.Error(w, `{"error": {"type": "invalid_request_error", "message": "no such thing"}}`, http.StatusNotFound)
		return
	}
	if bytes.Contains(body, []byte(`{"type":"event"`)) {
		m.events.Add(1)
	}
	kind, answer, _ := bytes.Cut(m.answers[i].Data, []byte("\n"))
	w.Header().Set("Content-Type", string(kind))
	w.Write(answer)
}
