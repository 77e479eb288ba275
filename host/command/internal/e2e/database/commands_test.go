package database_test

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/command/internal/author"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// printed runs a command, and fails the test if a password shows.
func printed(s *sitetest.Site, status int, command string, parts ...string) string {
	s.T.Helper()
	out, stderr, got := s.Do(strings.Fields(command)...)
	missing := slices.DeleteFunc(parts, func(part string) bool { return strings.Contains(out+stderr, part) })
	if got != status || len(missing) > 0 || strings.Contains(out+stderr, sitetest.DatabasePassword) {
		s.T.Errorf("%s: status %d, want %d, %q and no password in\n%s%s", command, got, status, missing, out, stderr)
	}
	return out
}

// An operator follows what check and migrate say, from a wrong password to an inbox that the handlers' role can use.
func TestDatabaseCheckAndMigrate(t *testing.T) {
	t.Parallel()
	db := pgtest.Start(t)
	cert := db.UseTLS()
	db.Exec("CREATE ROLE app LOGIN PASSWORD 'another one'")
	url := strings.Replace(db.As("app", sitetest.DatabasePassword), "disable", "verify-full&sslrootcert="+cert, 1)
	s := sitetest.New(t, sitetest.Quiet+fmt.Sprintf("[databases.main]\nurl = %q\n[handlers.h]\nsql = 'main'\n", url))
	const hint = "its url and password under [databases]"
	printed(s, sitetest.ExitNotFine, "check", "password authentication failed", hint)
	printed(s, sitetest.ExitUnreachable, "migrate", "database main: cannot be reached", hint)
	printed(s, 0, "migrate --print", "note: database main: cannot be reached", `CREATE TABLE IF NOT EXISTS "guesthand".inbox`)

	db.Exec("ALTER ROLE app PASSWORD '" + sitetest.DatabasePassword + "'")
	printed(s, 0, "check --json", `{"kind":"database","name":"main","level":"ok","text":"PostgreSQL `, "role app")
	printed(s, 0, "migrate", "database main is skipped")
	printed(s, sitetest.ExitNotFine, "migrate main", "permission denied")
	reconfigure(s, "sql = 'main'", "sql = { database = 'main', transaction = true }")
	printed(s, sitetest.ExitNotFine, "check", "no table guesthand.inbox; run guesthand migrate")
	printed(s, sitetest.ExitNotFine, "migrate", "permission denied", "guesthand migrate --print main")
	db.Exec(printed(s, 0, "migrate --print main"))
	_, grants, _ := strings.Cut(printed(s, sitetest.ExitNotFine, "check", "permission denied"), "let the table's owner run: ")
	db.Exec(grants)
	printed(s, 0, "check", "the role can use the inbox")
	printed(s, 0, "migrate", "database main: already has the table guesthand.inbox\n")
	if out := printed(s, 0, "migrate --print", "nothing to do"); out != "" {
		t.Errorf("there is nothing to do, but: %s", out)
	}
	printed(s, 0, "migrate --print --all", "CREATE TABLE")
	printed(s, sitetest.ExitUsage, "migrate mian", `no broker or database "mian"`, "migrated: main")

	// A broker and an inbox can share a schema, whichever comes first.
	s.Write("config.toml", fmt.Sprintf("[brokers.b]\ndriver = 'postgres'\nurl = %[1]q\n[queues.q]\nbroker = 'b'\n"+
		"[databases.main]\nurl = %[1]q\ninbox = 'first'\n[databases.other]\nurl = %[1]q\ninbox = 'second'\n", db.URL))
	for _, applied := range []bool{true, false} {
		if out := s.Must("migrate", "other", "--json"); out != fmt.Sprintf(`{"database":"other","schema":"second","applied":%t}`+"\n", applied) {
			t.Errorf("migrate other: %s", out)
		}
	}
	printed(s, 0, "migrate", "b: schema guesthand: step 1", "database main: made the table first.inbox", "database other: already")
	printed(s, 0, "check", "is a superuser")
	if rows := db.Query("SELECT count(*) FROM guesthand.inbox"); rows != "0" {
		t.Errorf("check has left %s rows", rows)
	}
}

const notesSchema = "CREATE TABLE notes (text text PRIMARY KEY, after text REFERENCES notes DEFERRABLE INITIALLY DEFERRED)"

// invoke, test and dev use the real database. They roll back unless they are told to commit, and say which.
func TestDatabaseTrials(t *testing.T) {
	t.Parallel()
	s, db := sitetest.NewDatabaseSite(t, notesSchema, fmt.Sprintf("[handlers.pooler]\nsql = 'main'\nsecrets = { key = 'env:%s' }\n"+
		"[handlers.once]\nsql = { database = 'main', transaction = true }\n", sitetest.DatabasePasswordVariable))
	s.DatabaseHandler("clerk.js", "pooler", "once")
	has := func(want string) {
		t.Helper()
		if got := db.Query("WITH gone AS (DELETE FROM notes RETURNING text) SELECT text FROM gone ORDER BY text"); got != want {
			t.Errorf("the table has %q, want %q", got, want)
		}
	}
	const (
		insert     = "INSERT INTO notes (text) VALUES ('tea')"
		rolledBack = "main: rolled back; --commit keeps the writes\n"
		kept       = "main: what the handler has committed stays\n"
	)
	s.Write("lines", "BEGIN\n"+insert+"\nCOMMIT\ntry "+insert+"\nSELECT text FROM notes WHERE text <> $1")
	printed(s, 0, "invoke plugins/pooler.wasm --payload @lines --header value="+sitetest.DatabasePassword, `
sql       INSERT INTO notes(text) VALUES ($1)
            {"text":"tea"}
            -> INSERT 0 1
`, "-> ERROR 23505: duplicate key", "-> SELECT 1\n               {\"text\":\"tea\"}\n", rolledBack)
	has("")
	used := sitetest.Lines[sitetest.Invocation](t, s.Must("invoke", "plugins/once.wasm", "--payload", insert, "--commit", "--json"))[0].Database
	if used.RolledBack || len(used.Statements) != 1 || used.Statements[0].Answer != "INSERT 0 1" {
		t.Errorf("with --commit: %+v", used)
	}
	has("tea")

	s.Write("lines", insert+"\nfail")
	printed(s, sitetest.ExitNotFine, "invoke plugins/once.wasm --payload @lines --commit", "rolled back, because the run did not succeed")
	has("")
	printed(s, sitetest.ExitNotFine, "invoke plugins/pooler.wasm --payload @lines --commit", kept)
	has("tea")
	s.Write("lines", "INSERT INTO notes VALUES ('tea', 'nothing')")
	printed(s, sitetest.ExitNotFine, "invoke plugins/once.wasm --payload @lines", "outcome   retry", "violates foreign key constraint")

	// Each sample finds the table without the rows of the one before.
	if err := os.Mkdir(filepath.Join(s.Dir, "payloads"), 0o700); err != nil {
		t.Fatal(err)
	}
	s.Write("payloads/a", insert)
	s.Write("payloads/b", insert)
	s.Write("build.sh", "#!/bin/sh\ncp plugins/once.wasm .\n")
	if err := os.Chmod(filepath.Join(s.Dir, "build.sh"), 0o700); err != nil {
		t.Fatal(err)
	}
	printed(s, 0, "dev --once", "ok    b", rolledBack)
	printed(s, 0, "test once.wasm", "ok    b", rolledBack)
	has("")
	for _, command := range []string{"dev --once --commit", "test once.wasm --commit"} {
		printed(s, sitetest.ExitNotFine, command, "ok    a", "FAIL  b", kept)
		has("tea")
	}

	printed(s, 0, "inspect once.wasm", "needs      ", "sql, to be allowed", "granted    sql main (transaction)\n")
	reconfigure(s, db.Addr, refusing(t).Addr().String())
	printed(s, sitetest.ExitUnreachable, "invoke once.wasm", "database main: cannot be reached")
}

// refuser is a server that closes each connection.
type refuser struct {
	net.Listener
	connections atomic.Int64
}

func refusing(t *testing.T) *refuser {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r, done := &refuser{Listener: l}, make(chan struct{})
	go func() {
		defer close(done)
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			r.connections.Add(1)
			c.Close()
		}
	}()
	t.Cleanup(func() { l.Close(); <-done })
	return r
}

// A version with another price differs exactly for the orders that get it. compare and replay do not connect.
func TestDatabaseCompare(t *testing.T) {
	t.Parallel()
	orders := 40
	if sitetest.Soak() {
		orders = 5000
	}
	s, db := sitetest.NewDatabaseSite(t, "CREATE TABLE orders (product text, total int); CREATE TABLE products (name text, price int);"+
		"INSERT INTO products VALUES ('tea', 7), ('rum', 20)",
		"[handlers.order]\nsql = { database = 'main', transaction = true }\nrecord = { share = 1 }\n")
	s.DatabaseHandler("price.js", "order")
	cheaper := bytes.Replace(sitetest.DatabaseScript(t, "price.js"), []byte("discount = 0"), []byte("discount = 1"), 1)
	s.Write("cheaper.wasm", string(guest.JavaScript("price.js", cheaper)))
	p := s.Start()
	var ms []drivers.Message
	want := map[string]string{}
	for i := range orders {
		id, product, quantity := strconv.Itoa(i), []string{"tea", "rum"}[i%2], 1+i%19
		ms = append(ms, drivers.Message{ID: id, Job: "order", Payload: fmt.Appendf(nil, `{"product":%q,"quantity":%d}`, product, quantity)})
		if product == "tea" && quantity >= 10 {
			const insert = `sql INSERT INTO orders(product, total) VALUES ($1, $2) {"product":"tea","total":"%d"}`
			want[id] = fmt.Sprintf(insert+" "+insert, 7*quantity, 6*quantity)
		}
	}
	for some := range slices.Chunk(ms, 1000) {
		s.SendAll("q", some)
	}
	hosttest.Eventually(t, 5*sitetest.Patience, "every order ends", func() bool { return s.Drained("q") })
	p.Stop()
	elsewhere := refusing(t)
	reconfigure(s, db.Addr, elsewhere.Addr().String())

	printed(s, 0, "compare plugins/order.wasm", fmt.Sprintf("0 of %d messages differ", orders))
	found := sitetest.Lines[author.Comparison](t, printed(s, sitetest.ExitNotFine, "compare cheaper.wasm --job order --json"))
	if len(found) != len(want)+1 { // the last line has the sum
		t.Fatalf("%d lines for %d messages that differ", len(found), len(want))
	}
	for _, c := range found[:len(want)] {
		if len(c.Changes) != 1 || c.Changes[0].Recorded+" "+c.Changes[0].Now != want[c.ID] {
			t.Errorf("order %s: %+v, want %s", c.ID, c.Changes, want[c.ID])
		}
	}
	t.Logf("%d of %d messages differ", len(want), orders)
	printed(s, 0, "replay 3", `answer    SELECT 1 {"price":20}`, `{"product":"rum","total":"80"}`+"\nanswer    INSERT 0 1\n")
	if n := elsewhere.connections.Load(); n > 0 {
		t.Errorf("%d connections were made", n)
	}
}
