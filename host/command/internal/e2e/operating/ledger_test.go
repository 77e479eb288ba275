package operating_test

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// unwritten is the most rows that the ledger has not yet written when a host is killed: two batches.
const unwritten = 2 * 4096

// succeeded returns the ids of messages with a successful run in the ledger. No host may be running.
func succeeded(s *sitetest.Site) map[string]bool {
	s.T.Helper()
	l, err := ledger.Open(s.T.Context(), ledger.Options{Path: filepath.Join(s.Dir, "data", "ledger.db"), ReadOnly: true})
	if err != nil {
		s.T.Fatal(err)
	}
	defer l.Close(s.T.Context())
	rows, err := l.Runs(s.T.Context(), ledger.Filter{Outcome: "success", Limit: 1 << 30})
	if err != nil {
		s.T.Fatal(err)
	}
	ids := make(map[string]bool, len(rows))
	for _, r := range rows {
		ids[r.ID] = true
	}
	return ids
}

// The ledger can be read while it cannot be written.
func TestRunsOfALedgerThatCannotBeWritten(t *testing.T) {
	t.Parallel()
	s := sitetest.New(t, sitetest.PlainConfig)
	s.ExpectError("could not write to the ledger")
	s.Puppet("puppet")
	s.Start()
	id := s.Send("0")
	hosttest.Eventually(t, sitetest.Patience, "a run", func() bool { return len(s.Runs()) == 1 })
	db, err := sql.Open("sqlite", filepath.Join(s.Dir, "data", "ledger.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	db.SetMaxOpenConns(1)
	if _, err := db.ExecContext(t.Context(), "BEGIN IMMEDIATE"); err != nil { // blocks other writers
		t.Fatal(err)
	}
	s.Send("0")
	s.Idle()
	if rows := s.Runs(); len(rows) != 1 || rows[0].ID != id {
		t.Errorf("%+v, want the run of %s", rows, id)
	}
	if _, err := db.ExecContext(t.Context(), "ROLLBACK"); err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, sitetest.Patience, "the other run", func() bool { return len(s.Runs()) == 2 })
}

// A host is killed while it runs thousands of messages a second. Its ledger opens again, and lacks only the
// last unwritten rows. No message is lost.
func TestKilledLedger(t *testing.T) {
	t.Parallel()
	messages, kills := 30_000, 2
	if sitetest.Soak() {
		messages, kills = 300_000, 10
	}
	s := sitetest.New(t, strings.Replace(fmt.Sprintf(sitetest.KillConfig, sitetest.Embedded, 16), `"2s"`, `"10s"`, 1))
	hosttest.Install(t, filepath.Join(s.Dir, "plugins"), "noop", hosttest.Noop(t))
	p := s.Start()
	s.Must("pause", "q")
	ms := make([]drivers.Message, messages)
	for i := range ms {
		ms[i] = drivers.Message{ID: fmt.Sprint("m", i), Job: "noop", Payload: []byte("0")}
	}
	s.SendAll("q", ms)
	s.Must("resume", "q")
	fastest, left := 0.0, messages
	for k := range kills {
		before, began := left, time.Now()
		goal := left - left/(kills-k+1)
		hosttest.Eventually(t, 2*sitetest.Patience, "a part of them to be settled", func() bool { left = s.Depth("q"); return left <= goal })
		fastest = max(fastest, float64(before-left)/time.Since(began).Seconds())
		p.Kill()
		p = s.Start()
		if p.Count("ledger") > 0 {
			t.Errorf("the ledger did not just open again:\n%s", p.Tail())
		}
		left = s.Depth("q")
	}
	hosttest.Eventually(t, 2*sitetest.Patience, "the queue to be empty", func() bool { return s.Drained("q") })
	p.Stop()
	lacking := messages - len(succeeded(s))
	if lacking > kills*unwritten {
		t.Errorf("%d messages have no row of a success after %d kills", lacking, kills)
	}
	if d := s.Dead("q"); len(d) != 0 {
		t.Errorf("%d dead letters, the first: %s", len(d), d[0].Reason)
	}
	t.Logf("%d rows of %d are missing after %d kills at up to %.0f runs a second", lacking, messages, kills, fastest)
}
