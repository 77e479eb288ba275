package ledger_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/host/internal/ledger"
)

const tightRoom = 64 << 10

// openTight opens the ledger of a host with plans and very little memory.
func openTight(t *testing.T) (l *ledger.Ledger, path string, log *logBuffer) {
	t.Helper()
	path, log = filepath.Join(t.TempDir(), "ledger.db"), &logBuffer{}
	l, err := ledger.Open(t.Context(), ledger.Options{Path: path, Logger: log.logger(),
		Host: &ledger.HostOptions{MaxWaiting: tightRoom, HasPlans: func() bool { return true }}})
	if err != nil {
		t.Fatal(err)
	}
	l.SetOwners(func(job string) string { return job })
	return l, path, log
}

// recordLarge records n rows of an eighth of tightRoom, each of its own holder.
func recordLarge(l *ledger.Ledger, row ledger.Row, n int) {
	for i := range n {
		row.Job, row.Result = fmt.Sprint("job", i), make([]byte, tightRoom/8)
		l.Record(row)
	}
}

func wantDropped(t *testing.T, l *ledger.Ledger, wantSuccesses, wantOthers uint64) {
	t.Helper()
	if successes, others := l.Dropped(); successes != wantSuccesses || others != wantOthers {
		t.Errorf("Dropped() = %d, %d; want %d, %d", successes, others, wantSuccesses, wantOthers)
	}
}

func TestATightBoundCostsAHealthyLedgerNoRow(t *testing.T) {
	l, _, _ := openTight(t)
	defer closed(t, l)
	var recording sync.WaitGroup
	for _, row := range []ledger.Row{success("s"), failure("f")} {
		recording.Go(func() { recordLarge(l, row, 50) })
		recording.Go(func() { recordLarge(l, row, 50) })
	}
	huge := success("huge")
	huge.Result = make([]byte, 2*tightRoom)
	l.Record(huge)
	recording.Wait()
	flush(t, l)
	wantDropped(t, l, 0, 0)
	if got := len(runs(t, l, ledger.Filter{})); got != 201 {
		t.Errorf("the ledger has %d rows, want 201", got)
	}
}

func TestAHangingLedgerHoldsUpRowsOnlyOnce(t *testing.T) {
	l, path, _ := openTight(t)
	defer closed(t, l)
	flush(t, l)
	defer hold(t, path)()
	recordLarge(l, failure("f"), 1000)
	wantDropped(t, l, 0, 1000-7)
}

func TestTheBoundHoldsWhileTheLedgerCannotWrite(t *testing.T) {
	l, path, log := openTight(t)
	execute := func(statement string) {
		t.Helper()
		db, err := sql.Open("sqlite", path+"?_busy_timeout=10000")
		if err == nil {
			_, err = db.Exec(statement)
			err = errors.Join(err, db.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	const refuse = "CREATE TRIGGER refuse BEFORE INSERT ON runs BEGIN SELECT RAISE(FAIL, 'no room'); END"
	execute(refuse)
	recordLarge(l, success("taken by the writer"), 3)
	if err := l.Flush(t.Context()); err == nil || l.Trouble().Err == nil {
		t.Fatalf("Flush() = %v and Trouble() = %v, want errors", err, l.Trouble())
	}
	recordLarge(l, success("s"), 10)
	recordLarge(l, failure("f"), 10)
	wantDropped(t, l, 8, 8) // there is room for five successes, and for seven rows in all

	execute("DROP TRIGGER refuse")
	flush(t, l)
	if got, trouble := len(runs(t, l, ledger.Filter{})), l.Trouble(); got != 7 || trouble.Err != nil {
		t.Errorf("afterwards the ledger has %d rows and the trouble %v, want 7 and none", got, trouble)
	}

	execute(refuse)
	recordLarge(l, failure("lost at the stop"), 2)
	if err := l.Close(context.Background()); err == nil || log.count("could not write and dropped runs") == 0 {
		t.Errorf("Close() = %v, want an error, and the drops in the log:\n%s", err, log.String())
	}
	wantDropped(t, l, 8, 10)
}
