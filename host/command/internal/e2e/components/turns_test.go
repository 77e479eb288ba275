package components_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
)

// With transaction = true, a component's connections share one of the server. The adapter's probe.rs describes the steps.
// Its module is committed, so this needs no toolchain.
func TestConnectionsTakeTurns(t *testing.T) {
	t.Parallel()
	db := pgtest.Shared(t)
	db.Exec("CREATE TABLE t (n int)")
	s := sitetest.New(t, handlerConfig+fmt.Sprintf("sql = { database = 'main', transaction = true }\n[databases.main]\nurl = %q\n", db.URL))
	s.Must("migrate")
	s.Put("program.wasm", sitetest.TreeFile(t, "host/internal/sandbox/engine/internal/wasip2/testdata/command.wasm"))
	s.Start()
	s.AwaitLoaded("program")

	// The second connection writes while the first has an open transaction.
	const overlap = "1BEGIN|1?|1INSERT INTO t VALUES (1)|1?|2INSERT INTO t VALUES (2)|"
	const noTurn = "another connection of this run has an open transaction"
	for _, c := range []struct{ name, steps, want, rows string }{
		{"commit", overlap + "1COMMIT|1?|2?", "COMMIT, INSERT 0 1", "1 2"},
		{"rollback", overlap + "1ROLLBACK|1?|2?", "ROLLBACK, INSERT 0 1", "2"},
		{"the first is closed", overlap + "1.|2?", "INSERT 0 1, INSERT 0 1", "2"},
		{"the second is closed", overlap + "2.|1COMMIT|1?", "INSERT 0 1, COMMIT", "1 2"},
		{"the answer is never read", overlap + "1COMMIT|1?", "INSERT 0 1, COMMIT", "1 2"},
		{"the first never commits", overlap + "2?", noTurn, ""},
		{"a success without a turn", overlap + "2.", noTurn, ""},
		{"a wait without a statement", "1?", "cannot happen", ""},
	} {
		db.Exec("DELETE FROM t")
		got := s.SendAndWait("program", "sql "+c.steps)
		rows := db.Query("SELECT string_agg(n::text, ' ' ORDER BY n) FROM t")
		if !strings.Contains(got, c.want) || rows != c.rows {
			t.Errorf("%s: got %q and the rows %q, want %q in it and the rows %q", c.name, got, rows, c.want, c.rows)
		}
	}
}
