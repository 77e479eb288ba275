package database_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// A running host follows a password in a file or in .env by itself, and one in config.toml after a reload.
func TestDatabasePasswordChanges(t *testing.T) {
	t.Parallel()
	db := pgtest.Start(t)
	db.Exec("CREATE ROLE app LOGIN PASSWORD 'first-word'")
	s := sitetest.New(t, sitetest.Embedded+sitetest.DatabaseQueue+fmt.Sprintf("[databases.main]\nurl = %q\npassword = 'file:word'\n[handlers.h]\nsql = 'main'\n",
		db.As("app", "unused-word")))
	s.Write("word", "first-word\n")
	s.DatabaseHandler("clerk.js", "h")
	s.Start()
	s.AwaitLoaded("h")
	worksWith := func(word string) {
		t.Helper()
		db.Exec("ALTER ROLE app PASSWORD '" + word + "'")
		db.Exec("SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = 'app'")
		s.Must("send", "q", "h", "--payload", "SELECT 1", "--wait")
	}
	reload := func(from, to string, restart bool) {
		t.Helper()
		reconfigure(s, from, to)
		if out, stderr, _ := s.Do("reload"); strings.Contains(out+stderr, "restart") != restart {
			t.Errorf("reload with %q says %q, want a restart: %v", to, out+stderr, restart)
		}
	}
	s.Write("word", "second-word\n")
	worksWith("second-word")
	s.Write("word", "") // while it is being replaced
	worksWith("second-word")

	s.Write(".env", "WORD=second-word\n")
	reload("file:word", "env:WORD", false)
	s.Write(".env", "WORD=third-word\n")
	worksWith("third-word")

	reconfigure(s, "password = 'env:WORD'\n", "")
	reload("unused-word", "fourth-word", false)
	worksWith("fourth-word")
	reload(db.Addr, "127.0.0.1:1", true)
	worksWith("fourth-word")
}
