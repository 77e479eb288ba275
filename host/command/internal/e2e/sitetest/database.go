package sitetest

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// TestMain puts this password into this variable.
const (
	DatabasePassword         = "pg-Sesame-4711"
	DatabasePasswordVariable = "DATABASE_PASSWORD"
)

// DatabaseQueue is the queue of the sites with a database.
const DatabaseQueue = `
[admin]
listen = "none"
[queues.q]
broker = "b"
retry = { max_attempts = 3, base = "50ms", max = "100ms" }
`

// NewDatabaseSite returns a site with queue q on the embedded broker and [databases.main], migrated, with the tables of
// schema. handlers is TOML. The database is the test's own, but other tests share its server, so it cannot be stopped.
func NewDatabaseSite(t *testing.T, schema, handlers string) (*Site, *pgtest.Server) {
	t.Helper()
	server := pgtest.Shared(t)
	server.Exec(schema)
	s := New(t, Embedded+DatabaseQueue+fmt.Sprintf("[databases.main]\nurl = %q\n", server.URL)+handlers)
	s.Must("migrate")
	return s, server
}

// DatabaseScript returns a script of testdata/database/host.
func DatabaseScript(t testing.TB, name string) []byte {
	t.Helper()
	script, err := os.ReadFile(filepath.Join("testdata", "database", "host", name))
	if err != nil {
		t.Fatal(err)
	}
	return script
}

// DatabaseHandler makes such a script the handler of these jobs.
func (s *Site) DatabaseHandler(name string, jobs ...string) {
	s.T.Helper()
	wasm := guest.JavaScript(name, DatabaseScript(s.T, name))
	for _, job := range jobs {
		hosttest.Install(s.T, filepath.Join(s.Dir, "plugins"), job, wasm)
	}
}

// Allowing returns the line that lets a handler call a server of the test.
func Allowing(server *httptest.Server) string {
	return fmt.Sprintf("http = { allow = [%q], allow_private = ['127.0.0.1'] }\n", server.URL)
}
