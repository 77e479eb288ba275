package main

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/hosttest"
)

const onceTables = `CREATE TABLE written (what text, token text); CREATE SEQUENCE tries;
	CREATE TABLE deferred (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)`

// commitByHand makes the inbox look as if a host had died between its commit and its acknowledgement. The key and the outcome
// have format 1. The outcome has one follow-up message twice, as two deliveries would send it.
func commitByHand(db *pgtest.Server, id, payload string) {
	key := sha256.New()
	for _, part := range []string{"q", "once", id, payload} {
		key.Write(append(binary.BigEndian.AppendUint64(nil, uint64(len(part))), part...))
	}
	child := fmt.Sprintf(`{"queue":"q","id":"%s.0","job":"once","headers":{"A":["b"]},"payload":"Y2hpbGQ="}`, id)
	db.Exec(fmt.Sprintf(`INSERT INTO guesthand.inbox (key, at, outcome) VALUES ('\x%x', now(), '{"format":1,"output":"a2VwdA==","sends":[%s,%[2]s]}')`,
		key.Sum(nil), child))
}

func TestDatabaseOnce(t *testing.T) {
	t.Parallel()
	s, db := newDatabaseSite(t, onceTables, `[handlers.once]
sql = { database = "main", transaction = true }
send = ["q"]
send_total = 2
timeout = "15m"
retry = { max_attempts = 2, base = "1ms", max_stalls = 0 }
`)
	config, err := os.ReadFile(filepath.Join(s.dir, "config.toml"))
	if err != nil {
		t.Fatal(err)
	}
	s.write("config.toml", strings.Replace(string(config), "[queues.q]", "[queues.q]\nlease = '15s'", 1)) // for the kill
	s.databaseHandler("once.js", "once")
	p := s.start()
	hasWritten := func(want string) {
		t.Helper()
		s.idle()
		if got := db.Query("SELECT coalesce(string_agg(what, ', ' ORDER BY what), '') FROM written"); got != want {
			t.Errorf("the table has %q, want %q", got, want)
		}
		db.Exec("TRUNCATE written")
	}
	hasResult := func(id, want string) {
		t.Helper()
		if r := s.runs("--id", id)[0]; r.Outcome != "success" || string(r.Result) != want {
			t.Errorf("%+v, want the result %q", r, want)
		}
	}

	fails := s.sendTo("q", "once", "fails")
	s.sendTo("q", "once", "sends too many")
	saves := s.sendTo("q", "once", "saves a state")
	hasWritten("saves a state")
	hasResult(saves, "state: ")
	if reason := s.letterOf(fails).Reason; !strings.Contains(reason, "Failed query: as asked\nparams: 1") { // as drizzle wraps errors
		t.Errorf("the cause is not in the first line of %q", reason)
	}

	again := strings.TrimSpace(s.must("send", "q", "once", "--payload", "comes again", "--delay", "1h"))
	commitByHand(db, again, "comes again")
	s.must("promote", "q", again)
	hasWritten("child")
	hasResult(again, "kept")

	// It has stalled more often than it may, but its follow-up messages must still be sent.
	hangs := s.sendTo("q", "once", "hangs")
	hosttest.Eventually(t, patience, "the run", func() bool { return p.count("a transaction stays open") > 0 })
	p.kill()
	commitByHand(db, hangs, "hangs")
	s.start()
	hasWritten("child")
	hasResult(hangs, "kept")
}

func TestDatabaseSteps(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var told []string
	shop := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token, _ := io.ReadAll(r.Body)
		mu.Lock()
		defer mu.Unlock()
		if told = append(told, string(token)); len(told) == 1 {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	t.Cleanup(shop.Close)
	s, db := newDatabaseSite(t, onceTables, fmt.Sprintf(`[handlers.once]
sql = "main"
durable = true
config = { shop = %[1]q }
http = { allow = [%[1]q], allow_private = ["127.0.0.1"] }
`, shop.URL))
	s.databaseHandler("once.js", "once")
	p := s.start()
	written := func() string { return db.Query("SELECT string_agg(what, ', ' ORDER BY what) FROM written") }

	id := s.sendTo("q", "once", "steps")
	hosttest.Eventually(t, patience, "the sleep", func() bool { return len(s.runs("--id", id, "--outcome", "delay")) > 0 })
	if got := written(); got != "second, steps, third" {
		t.Errorf("before the sleep: %s", got)
	}
	p.stop()
	s.start()
	s.must("promote", "q", id)
	s.idle()
	var errors []string
	for _, r := range slices.Backward(s.runs("--id", id)) {
		errors = append(errors, r.Error)
	}
	if len(errors) != 4 || !strings.Contains(errors[0], "500") || !strings.Contains(errors[1], "duplicate key") {
		t.Errorf("the runs ended with %q", errors)
	}
	token := db.Query("SELECT string_agg(DISTINCT token, ', ') FROM written")
	mu.Lock()
	if got := written(); got != "fourth, second, steps, third" || !slices.Equal(told, []string{token, token, token}) {
		t.Errorf("the table has %s with %s, and the shop was told %q", got, token, told)
	}
	mu.Unlock()

	id = s.sendTo("q", "once", "asks in a transaction")
	s.idle()
	if l := s.letterOf(id); !strings.Contains(l.Reason, "must commit or roll back") || written() != "fourth, second, steps, third" {
		t.Errorf("%s; the table has %s", l.Reason, written())
	}
}
