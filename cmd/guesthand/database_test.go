package main

import (
	"fmt"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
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
