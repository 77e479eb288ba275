package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// A running host follows a password in a file or in .env by itself, and one in config.toml after a reload.
func TestDatabasePasswordChanges(t *testing.T) {
	t.Parallel()
	db := pgtest.Start(t)
	db.Exec("CREATE ROLE app LOGIN PASSWORD 'first-word'")
	s := newSite(t, embedded+databaseQueue+fmt.Sprintf("[databases.main]\nurl = %q\npassword = 'file:word'\n[handlers.h]\nsql = 'main'\n",
		db.As("app", "unused-word")))
	s.write("word", "first-word\n")
	s.databaseHandler("clerk.js", "h")
	s.start()
	s.awaitLoaded("h")
	worksWith := func(word string) {
		t.Helper()
		db.Exec("ALTER ROLE app PASSWORD '" + word + "'")
		db.Exec("SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE usename = 'app'")
		s.must("send", "q", "h", "--payload", "SELECT 1", "--wait")
	}
	reload := func(from, to string, restart bool) {
		t.Helper()
		s.reconfigure(from, to)
		if out, talk, _ := s.do("reload"); strings.Contains(out+talk, "restart") != restart {
			t.Errorf("reload with %q says %q, want a restart: %v", to, out+talk, restart)
		}
	}
	s.write("word", "second-word\n")
	worksWith("second-word")
	s.write("word", "") // while it is being replaced
	worksWith("second-word")

	s.write(".env", "WORD=second-word\n")
	reload("file:word", "env:WORD", false)
	s.write(".env", "WORD=third-word\n")
	worksWith("third-word")

	s.reconfigure("password = 'env:WORD'\n", "")
	reload("unused-word", "fourth-word", false)
	worksWith("fourth-word")
	reload(db.Addr, "127.0.0.1:1", true)
	worksWith("fourth-word")
}
