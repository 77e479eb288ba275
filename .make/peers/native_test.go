package peers_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/hosttest"
)

// nativeJobs are the functions job of host/command/internal/e2e/testdata/python/native. A message repeats one count times.
var nativeJobs = []struct {
	name, module string
	count        int
	target       string
}{
	{"pydantic validates an order", "pydantic", 5000, "at most 15"},
	{"lxml parses 200 elements, and XPath", "lxml", 500, "at most 6"},
	{"psycopg2 reads 1,000 rows", "psycopg2", 60, "at most 10"},
	{"`jwt.encode` with an RSA key in PEM", "cryptography", 12, "at most 3"},
}

// TestNativeTable prints only the table of Python's libraries. `.make/bench native` runs it.
func TestNativeTable(t *testing.T) {
	if os.Getenv(outputVariable) == "" {
		t.Skip(outputVariable + " is not set: .make/bench runs this")
	}
	var p page
	nativeTable(t, newHost(t), &p)
	fmt.Print(p.String())
}

func nativeTable(t *testing.T, host *measuredHost, p *page) {
	environment := os.Getenv("GUESTHAND_TEST_NATIVE")
	if runtime.GOOS != "linux" || environment == "" {
		t.Skip("it reads /proc, and needs .make/libraries native")
	}
	database, dir := pgtest.Start(t), t.TempDir()
	hosttest.ShareCache(t, filepath.Join(dir, "data"))
	config := fmt.Sprintf("admin.listen = 'none'\nbrokers.b.driver = 'embedded'\nqueues.q.broker = 'b'\nlimits.compile_time = '20m'\n"+
		"databases.main.url = %q\nhandlers.bench = { sql = 'main', start_timeout = '5m' }\n", database.URL)
	for _, err := range []error{
		os.CopyFS(dir, os.DirFS(filepath.Join(hosttest.Root(), "host/command/internal/e2e/testdata/python/native"))),
		os.Symlink(environment, filepath.Join(dir, ".venv")),
		os.Mkdir(filepath.Join(dir, "plugins"), 0o700),
		os.WriteFile(filepath.Join(dir, "config.toml"), []byte(config), 0o600),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	cpython := func(args ...string) string {
		c := exec.Command(filepath.Join(environment, "bin", "python"), args...)
		c.Dir = dir
		c.Env = []string{"DATABASE_URL=" + database.URL}
		c.Stderr = os.Stderr
		out, err := c.Output()
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(out))
	}
	cpython("prepare.py")
	succeed(t, host.command(dir, "build", filepath.Join(dir, "bench.py"), "-o", filepath.Join(dir, "plugins", "bench.wasm"),
		"--include", filepath.Join(dir, "files")))
	running := runHost(t, host, dir, 1)
	p.heading("Python's packages in C and Rust", `
One message repeats a job many times. The figure is the host's CPU time for one repetition. CPython uses the same
versions of the packages.`)
	p.table("job", "CPU time", "against", "CPU time", "ratio", "target")
	peer := "C" + cpython("--version")
	for _, job := range nativeJobs {
		payload := fmt.Sprint(job.module, " ", job.count)
		g := newGroup()
		g.add(job.name, func() float64 {
			before := cpuOf(t, running.pid)
			succeed(t, host.command(dir, "send", "q", "bench", "--payload", payload, "--wait"))
			return (cpuOf(t, running.pid) - before) * 1e6 / float64(job.count)
		})
		g.add(peer, func() float64 {
			seconds, err := strconv.ParseFloat(cpython("bench.py", payload), 64)
			if err != nil {
				t.Fatal(err)
			}
			return seconds * 1e6 / float64(job.count)
		})
		g.measure()
		p.row(g, job.name, peer, "us", false, job.target)
	}
}
