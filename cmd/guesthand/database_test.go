package main

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/hosttest"
)

// TestMain puts this password into this variable.
const (
	databasePassword         = "pg-Sesame-4711"
	databasePasswordVariable = "DATABASE_PASSWORD"
)

// databaseQueue is the queue of the sites with a database.
const databaseQueue = `
[admin]
listen = "none"
[queues.q]
broker = "b"
retry = { max_attempts = 3, base = "50ms", max = "100ms" }
`

// newDatabaseSite returns a site with queue q on the embedded broker and [databases.main], migrated, with the tables of
// schema. handlers is TOML. The database is the test's own, but other tests share its server, so it cannot be stopped.
func newDatabaseSite(t *testing.T, schema, handlers string) (*site, *pgtest.Server) {
	t.Helper()
	server := pgtest.Shared(t)
	server.Exec(schema)
	s := newSite(t, embedded+databaseQueue+fmt.Sprintf("[databases.main]\nurl = %q\n", server.URL)+handlers)
	s.must("migrate")
	return s, server
}

// databaseScript returns a script of testdata/database/host.
func databaseScript(t testing.TB, name string) []byte {
	t.Helper()
	script, err := os.ReadFile(filepath.Join("testdata", "database", "host", name))
	if err != nil {
		t.Fatal(err)
	}
	return script
}

// databaseHandler makes such a script the handler of these jobs.
func (s *site) databaseHandler(name string, jobs ...string) {
	s.t.Helper()
	wasm := guest.JavaScript(name, databaseScript(s.t, name))
	for _, job := range jobs {
		hosttest.Install(s.t, filepath.Join(s.dir, "plugins"), job, wasm)
	}
}

// reconfigure replaces a text in the configuration.
func (s *site) reconfigure(old, with string) {
	s.t.Helper()
	text, err := os.ReadFile(filepath.Join(s.dir, "config.toml"))
	if err != nil || !strings.Contains(string(text), old) {
		s.t.Fatalf("no %q in the configuration: %v", old, err)
	}
	s.write("config.toml", strings.Replace(string(text), old, with, 1))
}

// allowing returns the line that lets a handler call a server of the test.
func allowing(server *httptest.Server) string {
	return fmt.Sprintf("http = { allow = [%q], allow_private = ['127.0.0.1'] }\n", server.URL)
}
