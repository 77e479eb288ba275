package sql

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// reopened opens the database once more, with more in its URL.
func reopened(b *bench, more string) *database {
	r, err := openDatabase("main", drivers.Settings{"url": b.server.URL + more, "pool": b.db.State().Size, "inbox": "guesthand", "keep": time.Hour},
		slog.New(slog.DiscardHandler))
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(r.Close)
	return r.(*database)
}

func (b *bench) finds(v capability.Visit, want capability.Found) *run {
	b.Helper()
	r := b.enter(v)
	if r.entry.Found != want {
		b.Fatalf("found %+v, want %v", r.entry, want)
	}
	if want != capability.Open {
		r.seat.Leave()
	}
	return r
}

func TestMessageCommitsOnce(t *testing.T) {
	t.Parallel()
	b := newBench(t, 2)
	v := capability.Visit{Grant: grantFor(true), Key: []byte("m")}
	failing := b.finds(v, capability.Open)
	failing.connect().do("BEGIN", "INSERT INTO t VALUES (1)", "COMMIT")
	b.finds(v, capability.Busy)
	failing.seat.Leave()
	if _, err := b.db.Outcome(t.Context(), v); !errors.Is(err, drivers.ErrNotFound) {
		t.Errorf("after a failure: %v", err)
	}

	r := b.finds(v, capability.Open)
	r.connect().do("INSERT INTO t VALUES (2)", "SET ROLE pg_monitor", "BEGIN READ ONLY", "SELECT 1", "COMMIT")
	if end := r.seat.Commit([]byte("\x00'outcome")); end != nil {
		t.Fatalf("Commit() = %+v, want nil", end)
	}
	r.seat.Leave()
	b.hasRows("2")
	kept, err := b.db.Outcome(t.Context(), v)
	if again := b.finds(v, capability.Done); string(again.entry.Outcome) != "\x00'outcome" || string(kept) != "\x00'outcome" {
		t.Errorf("the outcome is %q and %q, %v", again.entry.Outcome, kept, err)
	}

	v.Key = []byte("no statements")
	b.finds(v, capability.Open).succeed()
	b.finds(v, capability.Done)
}

func TestDeferredConstraintFailsTheRun(t *testing.T) {
	t.Parallel()
	b := newBench(t, 1)
	b.server.Exec("CREATE TABLE d (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)")
	v := capability.Visit{Grant: grantFor(true), Key: []byte("m")}
	r := b.finds(v, capability.Open)
	r.connect().do("INSERT INTO t VALUES (1)", "INSERT INTO d VALUES (1), (1)")
	if end := r.seat.Commit(nil); end == nil || end.Outcome.Kind != abi.Retry || !strings.Contains(end.Text, "COMMIT: ERROR: duplicate key") {
		t.Errorf("Commit() = %+v, want a retry for the duplicate key", end)
	}
	r.seat.Leave()
	b.finds(v, capability.Open)
	b.hasRows("")
}

func TestSerializationFailureInterrupts(t *testing.T) {
	t.Parallel()
	b := newBench(t, 1)
	b.server.Exec("INSERT INTO t VALUES (1)")
	grant := grantFor(true)
	grant["isolation"] = "repeatable read"
	r := b.enter(capability.Visit{Grant: grant, Key: []byte("m")})
	b.server.Exec("UPDATE t SET n = 2")
	r.connect().try("UPDATE t SET n = 3")
	r.hasEnded(abi.Interrupted, codeSerialization)
}

func TestConnectionsShareTheTransaction(t *testing.T) {
	t.Parallel()
	b := newBench(t, 1)
	r := b.start(true)
	one, two := r.connect(), r.connect()
	one.do("SET app.who = 'one'", "BEGIN", "SELECT count(*) FROM t")
	two.do("INSERT INTO t VALUES (1)") // the other has only read
	if who := two.value("SELECT current_setting('app.who')") + "," + one.value("SELECT current_setting('app.who')"); who != ",one" {
		t.Errorf("the settings are %q", who)
	}
	one.do("INSERT INTO t VALUES (2)")
	two.do("BEGIN", "ROLLBACK")
	one.do("ROLLBACK", "BEGIN", "INSERT INTO t VALUES (4)")
	one.Close(background)
	two.do("INSERT INTO t VALUES (5)")
	r.succeed()
	if b.hasRows("1 5"); len(r.logged) != 1 {
		t.Errorf("the log has %q", r.logged)
	}
}

func TestIsolationIsNeverLowered(t *testing.T) {
	t.Parallel()
	r := newBench(t, 1).start(true)
	one, two := r.connect(), r.connect()
	one.do("BEGIN ISOLATION LEVEL SERIALIZABLE")
	two.do("SELECT 1")
	if got := one.value("SHOW transaction_isolation"); got != "serializable" {
		t.Errorf("the isolation level is %s", got)
	}
}

func TestTrialRollsBack(t *testing.T) {
	inBothModes(t, 1, func(b *bench, transaction bool) {
		b.server.Exec("DROP SCHEMA guesthand CASCADE")
		for rollBack, n := range map[bool]string{true: "1", false: "2"} {
			r := b.enter(capability.Visit{Grant: grantFor(transaction), RollBack: rollBack})
			r.connect().do("BEGIN", "INSERT INTO t VALUES ("+n+")", "COMMIT")
			r.succeed()
		}
		b.hasRows("2")
	})
}

func TestStepsOfADurableRun(t *testing.T) {
	t.Parallel()
	b := newBench(t, 2)
	v := capability.Visit{Grant: grantFor(false), Key: []byte("m"), Durable: true, Copy: 1}
	step := func(r *run, name string) { _ = r.guarded(func() { r.session.CommitStep(t.Context(), name) }) } // r.end has the error
	r := b.finds(v, capability.Open)
	g := r.connect()
	g.do("SET app.n = 2", "INSERT INTO t VALUES (1)", "BEGIN", "SELECT 1")
	step(r, "first")
	if b.hasRows("1"); b.db.State().InUse != 0 {
		t.Error("the run has a connection between two steps")
	}
	g.do("INSERT INTO t VALUES (current_setting('app.n')::int)", "COMMIT")
	step(r, "second")
	g.do("BEGIN", "INSERT INTO t VALUES (3)")
	step(r, "third")
	r.hasEnded(abi.Returned, "must commit or roll back")
	b.hasRows("1 2")

	other := v
	other.Copy = 2
	b.finds(other, capability.OtherCopy)
	other.Tally.Prior = 1
	for _, v := range []capability.Visit{v, other} {
		if r = b.finds(v, capability.Open); r.entry.Step != "second" {
			t.Errorf("the last step is %q", r.entry.Step)
		}
	}
	r.succeed()
	b.finds(v, capability.Done)
}

// A run whose message another one has taken over must not mark it as done.
func TestOvertakenRunCannotCommit(t *testing.T) {
	t.Parallel()
	b := newBench(t, 2)
	v := capability.Visit{Grant: grantFor(true), Key: []byte("m"), Durable: true, Copy: 1}
	old, next := b.finds(v, capability.Open), b.finds(v, capability.Open)
	next.connect().do("INSERT INTO t VALUES (1)")
	next.session.CommitStep(t.Context(), "first")
	if end := old.seat.Commit(nil); end == nil || end.Cause != abi.Interrupted {
		t.Errorf("Commit() of the overtaken run = %+v, want an interruption", end)
	}
	next.succeed()
}

func TestSerializableRunsDoNotMeetInTheInbox(t *testing.T) {
	t.Parallel()
	b := newBench(t, 4)
	b.start(true).succeed()
	b.server.Exec("VACUUM ANALYZE guesthand.inbox")
	grant := grantFor(true)
	grant["isolation"] = "serializable"
	var runs []*run
	for key := range byte(4) {
		runs = append(runs, b.enter(capability.Visit{Grant: grant, Key: []byte{key}}))
	}
	for _, r := range runs {
		if end := r.seat.Commit([]byte("outcome")); end != nil {
			t.Errorf("Commit() = %+v, want nil", end)
		}
	}
}

func TestInboxIsCleaned(t *testing.T) {
	t.Parallel()
	b := newBench(t, 1)
	b.server.Exec("INSERT INTO guesthand.inbox SELECT int8send(n), now() - interval '61 minutes' FROM generate_series(1, 12000) n")
	b.start(true).succeed()
	b.db.watch(t.Context())
	if n := b.outside("SELECT count(*) FROM guesthand.inbox"); n != "1" {
		t.Errorf("%s rows are left", n)
	}
}

// The migration does not stay in the queue for a lock, where others would wait behind it. It leaves, and tries again.
func TestMigrationTriesAgainForALock(t *testing.T) {
	t.Parallel()
	b := newBench(t, 1)
	b.server.Exec("DROP TABLE guesthand.inbox")
	other, err := pgconn.Connect(t.Context(), b.server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close(t.Context())
	if err := other.Exec(t.Context(), "BEGIN; DROP SCHEMA guesthand CASCADE").Close(); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() {
		_, err := b.db.Migrate(t.Context())
		done <- err
	}()
	const waiting = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'"
	for _, want := range []string{"1", "0"} {
		for end := time.Now().Add(patience); b.outside(waiting) != want; time.Sleep(50 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("the number of sessions that wait for a lock did not become %s", want)
			}
		}
	}
	if err := other.Exec(t.Context(), "ROLLBACK").Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatalf("Migrate() = %v, want success after the lock was released", err)
	}
	if _, err := b.db.Check(t.Context(), true); err != nil {
		t.Errorf("Check() = %v, want an inbox", err)
	}
}

func TestInboxMustBeThereAndOurs(t *testing.T) {
	t.Parallel()
	b := newBench(t, 1)
	if applied, err := b.db.Migrate(t.Context()); applied || err != nil {
		t.Errorf("the second migration: %v, %v", applied, err)
	}
	for _, tt := range [][2]string{
		{"SELECT", ""},
		{"COMMENT ON TABLE guesthand.inbox IS 'guesthand inbox, format 2'", "use a newer guesthand"},
		{"COMMENT ON TABLE guesthand.inbox IS NULL", "is not guesthand's"},
		{"DROP TABLE guesthand.inbox", "run guesthand migrate"},
	} {
		b.server.Exec(tt[0])
		if _, err := b.db.Check(t.Context(), true); (err == nil) != (tt[1] == "") || err != nil && !strings.Contains(err.Error(), tt[1]) {
			t.Errorf("after %s: %v", tt[0], err)
		}
	}
	seat := b.db.TrySeat()
	defer seat.Leave()
	_, err := seat.Enter(t.Context(), capability.Visit{Grant: grantFor(true), Key: []byte("m")})
	if problems := b.db.State().Problems; err == nil || len(problems) != 1 || !strings.Contains(problems[0].Cause, "run guesthand migrate") {
		t.Errorf("Enter() returned the error %v and left the problems %+v, want an error and the advice to migrate", err, problems)
	}
}
