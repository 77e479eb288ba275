package database_test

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
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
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
	s, db := sitetest.NewDatabaseSite(t, onceTables, `[handlers.once]
sql = { database = "main", transaction = true }
send = ["q"]
send_total = 2
timeout = "15m"
retry = { max_attempts = 2, base = "1ms", max_stalls = 0 }
`)
	config, err := os.ReadFile(filepath.Join(s.Dir, "config.toml"))
	if err != nil {
		t.Fatal(err)
	}
	s.Write("config.toml", strings.Replace(string(config), "[queues.q]", "[queues.q]\nlease = '15s'", 1)) // for the kill
	s.DatabaseHandler("once.js", "once")
	p := s.Start()
	hasWritten := func(want string) {
		t.Helper()
		s.Idle()
		if got := db.Query("SELECT coalesce(string_agg(what, ', ' ORDER BY what), '') FROM written"); got != want {
			t.Errorf("the table has %q, want %q", got, want)
		}
		db.Exec("TRUNCATE written")
	}
	hasResult := func(id, want string) {
		t.Helper()
		if r := s.Runs("--id", id)[0]; r.Outcome != "success" || string(r.Result) != want {
			t.Errorf("%+v, want the result %q", r, want)
		}
	}

	fails := s.SendTo("q", "once", "fails")
	s.SendTo("q", "once", "sends too many")
	saves := s.SendTo("q", "once", "saves a state")
	hasWritten("saves a state")
	hasResult(saves, "state: ")
	if reason := s.LetterOf(fails).Reason; !strings.Contains(reason, "Failed query: as asked\nparams: 1") { // as drizzle wraps errors
		t.Errorf("the cause is not in the first line of %q", reason)
	}

	again := strings.TrimSpace(s.Must("send", "q", "once", "--payload", "comes again", "--delay", "1h"))
	commitByHand(db, again, "comes again")
	s.Must("promote", "q", again)
	hasWritten("child")
	hasResult(again, "kept")

	// It has stalled more often than it may, but its follow-up messages must still be sent.
	hangs := s.SendTo("q", "once", "hangs")
	hosttest.Eventually(t, sitetest.Patience, "the run", func() bool { return p.Count("a transaction stays open") > 0 })
	p.Kill()
	commitByHand(db, hangs, "hangs")
	s.Start()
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
	s, db := sitetest.NewDatabaseSite(t, onceTables, fmt.Sprintf(`[handlers.once]
sql = "main"
durable = true
config = { shop = %[1]q }
http = { allow = [%[1]q], allow_private = ["127.0.0.1"] }
`, shop.URL))
	s.DatabaseHandler("once.js", "once")
	p := s.Start()
	written := func() string { return db.Query("SELECT string_agg(what, ', ' ORDER BY what) FROM written") }

	id := s.SendTo("q", "once", "steps")
	hosttest.Eventually(t, sitetest.Patience, "the sleep", func() bool { return len(s.Runs("--id", id, "--outcome", "delay")) > 0 })
	if got := written(); got != "second, steps, third" {
		t.Errorf("before the sleep: %s", got)
	}
	p.Stop()
	s.Start()
	s.Must("promote", "q", id)
	s.Idle()
	var errors []string
	for _, r := range slices.Backward(s.Runs("--id", id)) {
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

	id = s.SendTo("q", "once", "asks in a transaction")
	s.Idle()
	if l := s.LetterOf(id); !strings.Contains(l.Reason, "must commit or roll back") || written() != "fourth, second, steps, third" {
		t.Errorf("%s; the table has %s", l.Reason, written())
	}
}
