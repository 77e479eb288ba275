package instances_test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// The pool has no more connections than there are slots, so that messages can have all of them while an instance starts.
const applicationConfig = `pool = %[1]d
[handlers.app]
instances = "worker"
concurrency = %[1]d
memory = "128MiB"
start_timeout = "10m"
timeout = "2m"
compile_time = "10m"
retry = { max_attempts = 1 }
sql = { database = "main", transaction = true }
tcp = { allow = [%[2]q], allow_private = ["127.0.0.1"] }
config = { REDIS_URL = "redis://%[2]s" }
secrets = { SENTRY_DSN = "file:%[3]s" }
%[4]s`

const applicationTables = `CREATE TABLE starts (pong text); CREATE TABLE stops (n int);
	CREATE TABLE work (n int); CREATE TABLE events (n int)`

// Each application starts Sentry, uses Redis and the database at its start, and has two buffers: events go to a table each
// 100 ms, and a count goes to Redis each half hour. A negative number waits for a flush inside its transaction, and fails.
func TestWorkerApplications(t *testing.T) {
	slots, messages := 1, 100
	if sitetest.Soak() {
		slots, messages = 4, 10_000
	}
	for source, payload := range map[string]string{"go": `{"n":%d}`, "app.js": `{"n":%d}`, "app.py": `[[%d],{},{}]`} {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			var reports atomic.Int64
			sentry := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				body, err := io.ReadAll(r.Body)
				if err == nil && (bytes.Contains(body, []byte("a negative number")) || r.Header.Get("Content-Encoding") != "") {
					reports.Add(1)
				}
			}))
			defer sentry.Close()
			_, redis, _ := strings.Cut(strings.TrimSuffix(redistest.Start(t).URL, "/0"), "://")
			dsn := filepath.Join(t.TempDir(), "dsn")
			if err := os.WriteFile(dsn, fmt.Appendf(nil, "http://key@%s/1", sentry.Listener.Addr()), 0o600); err != nil {
				t.Fatal(err)
			}
			s, db := sitetest.NewDatabaseSite(t, applicationTables,
				fmt.Sprintf(applicationConfig, slots, redis, dsn, sitetest.Allowing(sentry)))
			wasm := buildApplication(t, s, source)
			host := s.Start()
			s.AwaitLoaded("app")

			if got := s.SendAndWait("app", fmt.Sprintf(payload, -1)); !strings.Contains(got, "rolled back") {
				t.Fatalf("the message that fails: %s\n%s", got, host.Tail())
			}
			expect(t, db, "SELECT (SELECT count(*) FROM work) || ' ' || (SELECT sum(n) FROM events)", "0 -1")
			hosttest.Eventually(t, sitetest.Patience, "Sentry's report, without another message", func() bool { return reports.Load() > 0 })

			sent := 0
			send := func(n int) {
				var batch []drivers.Message
				for ; len(batch) < n; sent++ {
					batch = append(batch, drivers.Message{Job: "app", Payload: fmt.Appendf(nil, payload, sent)})
				}
				s.SendAll("q", batch)
				hosttest.Eventually(t, 20*sitetest.Patience, "an empty queue", func() bool { return s.Depth("q") == 0 })
			}
			send(messages / 2)
			half := s.Metric("process_resident_memory_bytes")
			send(messages / 2)
			whole := s.Metric("process_resident_memory_bytes")
			t.Logf("the host has %.0f MiB after %d messages, and %.0f MiB after %d", half/(1<<20), messages/2, whole/(1<<20), messages)
			if whole > half+64<<20 {
				t.Error("the memory grows")
			}
			expect(t, db, fmt.Sprintf("SELECT (count(*) <= %d)::text FROM starts", slots), "true")

			old := s.Digest("app")
			s.Rename("app.wasm", append(wasm, "\x00\x02\x01v"...)) // a custom section
			hosttest.Eventually(t, 20*sitetest.Patience, "the new version", func() bool { return s.Digest("app") != old })
			send(10)
			host.Stop()

			expect(t, db, "SELECT count(*) || ' ' || count(DISTINCT n) FROM work", fmt.Sprint(sent, sent))
			expect(t, db, "SELECT count(*) || ' ' || count(DISTINCT n) FROM events", fmt.Sprint(sent+1, sent+1))
			expect(t, db, "SELECT count(*) - (SELECT count(*) FROM stops) FROM starts", "0")
			if got := redisValue(t, redis, "counted"); got != strconv.Itoa(sent+1) {
				t.Errorf("the slow buffer has counted %q messages, want %d", got, sent+1)
			}
			if lines := host.Find(5, "was lost", "was dropped", "is replaced", "background failed"); len(lines) > 0 || t.Failed() {
				t.Errorf("the log has %q, and ends with:\n%s", lines, host.Tail())
			}
		})
	}
}

// buildApplication installs a source of testdata/worker, and returns its module.
func buildApplication(t *testing.T, s *sitetest.Site, source string) []byte {
	switch source {
	case "go":
		s.Put("app.wasm", sitetest.BuildGoHandler(t, "../worker/go"))
	case "app.py":
		s.PythonHandlers("../../worker/app.py", sitetest.Provided(t, "GUESTHAND_TEST_WORKER_PIP"), "app")
	default:
		packages := filepath.Join(sitetest.Provided(t, "GUESTHAND_TEST_WORKER_NPM"), "node_modules")
		if err := os.Symlink(packages, filepath.Join(s.Dir, "node_modules")); err != nil {
			t.Fatal(err)
		}
		s.Write(source, string(sitetest.Testdata(t, "worker/"+source)))
		s.Must("build", source, "-o", s.Plugin("app.wasm"))
	}
	wasm, err := os.ReadFile(s.Plugin("app.wasm"))
	if err != nil {
		t.Fatal(err)
	}
	return wasm
}

func expect(t *testing.T, db *pgtest.Server, query, want string) {
	t.Helper()
	if got := strings.TrimSpace(db.Query(query)); got != want {
		t.Errorf("%s = %q, want %q", query, got, want)
	}
}

// redisValue reads a number. Only the driver's package may import a client.
func redisValue(t *testing.T, address, key string) (value string) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err = fmt.Fprintf(conn, "INCRBY %s 0\r\n", key); err == nil {
		_, err = fmt.Fscanf(conn, ":%s", &value)
	}
	if err != nil {
		t.Fatal(err)
	}
	return value
}
