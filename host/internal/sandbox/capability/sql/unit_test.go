package sql

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// hidden does what the text of a statement does not show.
const hidden = `
CREATE FUNCTION lift() RETURNS text RETURN set_config('app.every', 'on', true);
CREATE VIEW lifted AS SELECT lift();
CREATE FUNCTION demote() RETURNS void LANGUAGE plpgsql AS 'BEGIN SET LOCAL ROLE pg_monitor; END';
CREATE FUNCTION enter(id text) RETURNS text RETURN set_config('app.tenant', id, false);
CREATE FUNCTION visit(id text) RETURNS text RETURN set_config('app.tenant', id, true);
CREATE FUNCTION log_in(id text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
	PERFORM enter(id), lift();
	EXECUTE format('SET work_mem = %L', '77kB');
END $$;
CREATE FUNCTION put(name text) RETURNS text RETURN set_config('app.' || name, 'put', false);
CREATE FUNCTION take() RETURNS void LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_lock(-7); END';
CREATE FUNCTION give() RETURNS void LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_unlock(-7); END';
CREATE VIEW taken AS SELECT pg_try_advisory_lock(-7);
CREATE FUNCTION staged() RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN
	CREATE TEMP TABLE IF NOT EXISTS stage (n serial) ON COMMIT DROP;
	INSERT INTO stage DEFAULT VALUES;
	RETURN (SELECT count(*) FROM stage);
END $$;
CREATE FUNCTION cached() RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN
	CREATE TEMP TABLE IF NOT EXISTS cache (n int); -- not ON COMMIT DROP
	INSERT INTO cache DEFAULT VALUES;
	RETURN (SELECT count(*) FROM cache);
END $$;
CREATE FUNCTION scratch(name text) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
	EXECUTE 'CREATE TEMP TABLE s_' || name || ' ON COMMIT DELETE ROWS AS SELECT 1';
END $$;
CREATE FUNCTION either(keep bool) RETURNS void LANGUAGE plpgsql AS $$ BEGIN
	IF keep THEN CREATE TEMP TABLE e (); ELSE CREATE TEMP TABLE e () ON COMMIT DROP; END IF;
END $$;
CREATE FUNCTION opened(c refcursor) RETURNS refcursor LANGUAGE plpgsql AS 'BEGIN OPEN c FOR SELECT 1; RETURN c; END';
CREATE PROCEDURE commits() LANGUAGE plpgsql AS 'BEGIN COMMIT; END';
CREATE TYPE mood AS ENUM ();
CREATE TABLE late (id serial, a int UNIQUE DEFERRABLE INITIALLY DEFERRED, b int UNIQUE DEFERRABLE);
CREATE TABLE audited ();
CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO t VALUES (current_setting('app.n')::int); RETURN NULL; END $$;
CREATE CONSTRAINT TRIGGER audit AFTER INSERT ON audited INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION audit()`

func hiddenBench(t *testing.T, pool int) *bench {
	t.Parallel()
	b := newBench(t, pool)
	b.server.Exec(hidden)
	return b
}

// commits are scripts in which a statement sees what the commit before it has done.
var commits = map[string][]string{
	"local settings": {"SELECT lift()", "SHOW app.every", "TABLE lifted", "SHOW app.every", "SELECT demote()", "SELECT current_user"},
	"settings of the session": {"SELECT log_in('a')", "SHOW app.tenant; SHOW app.every; SHOW work_mem", "SELECT visit('b')", "SHOW app.tenant",
		"BEGIN; SELECT enter('c'); ROLLBACK", "SHOW app.tenant", "DO 'BEGIN SET app.tenant = d; END'", "BEGIN", "SHOW app.tenant", "ROLLBACK",
		"SHOW app.tenant", "RESET app.tenant", "SHOW app.tenant"},
	"a seed": {"SET seed = 0.5", "SELECT random()", "SELECT random()"},
	"temporary tables": {"SELECT staged()", "SELECT staged(), cached()", "BEGIN; SELECT staged(), cached(); SELECT staged(); COMMIT", "TABLE stage",
		"SELECT scratch('a')", "TABLE s_a", "INSERT INTO s_a VALUES (1); TABLE s_a", "TABLE s_a", "CREATE TEMP TABLE stage ()", "TABLE stage",
		"CREATE TEMP TABLE x () ON COMMIT DROP", "DO 'BEGIN CREATE TEMP TABLE x () ON COMMIT DROP; END'", "TABLE x"},
	"a prepared call": {"PREPARE p AS SELECT enter('a')", "EXECUTE p", "SHOW app.tenant"},
	"a new function":  {"INSERT INTO t VALUES (1)", "CREATE FUNCTION f() RETURNS text RETURN set_config('app.new', 'a', false)", "SELECT f()", "SHOW app.new"},
	"cursors": {"SELECT opened('c')", "SELECT opened('c')", "FETCH c", "BEGIN; DECLARE c CURSOR FOR SELECT 1; DECLARE h CURSOR WITH HOLD FOR SELECT 2; COMMIT",
		"FETCH c", "FETCH h"},
	"deferred triggers": {"BEGIN; INSERT INTO audited DEFAULT VALUES; SET LOCAL app.n = 1; TABLE t; COMMIT", "TABLE t",
		"BEGIN; INSERT INTO audited DEFAULT VALUES; SET LOCAL app.n = 2; TABLE t; COMMIT"},
	"modes of constraints": {"BEGIN; SET CONSTRAINTS ALL IMMEDIATE; COMMIT", "BEGIN; INSERT INTO late (a) VALUES (1), (1); DELETE FROM late; COMMIT",
		"BEGIN; SET CONSTRAINTS ALL DEFERRED; COMMIT", "BEGIN", "INSERT INTO late (b) VALUES (1), (1)", "ROLLBACK"},
	"locks": {"SELECT take(), take()", "SELECT give()", "SELECT pg_advisory_unlock(-7)", "SELECT pg_advisory_unlock(-7)"},
}

func TestCommitsAsWithTheServer(t *testing.T) {
	t.Parallel()
	for _, version := range []int{15, 18} {
		t.Run(fmt.Sprint(version), func(t *testing.T) {
			b := benchOn(t, pgtest.StartVersion(t, version), 1)
			b.server.Exec(hidden)
			for _, script := range commits {
				compareWithServer(b, true, func(c *pgx.Conn) string {
					b.db.inspected.Clear()
					return transcript(c, script)
				})
			}
		})
	}
}

func TestViewMakesASettingForTheSession(t *testing.T) {
	t.Parallel()
	b := newBench(t, 1)
	b.server.Exec("CREATE VIEW entered AS SELECT set_config('app.kept', 'a', false) AS a, set_config('app.local', 'b', true) AS b")
	compareWithServer(b, true, func(c *pgx.Conn) string {
		return transcript(c, []string{"SELECT * FROM entered", "SHOW app.kept", "SHOW app.local", "SHOW app.kept"})
	})
}

// play runs statements and catches their errors. "2: " sends one on a second connection.
func (r *run) play(script ...string) {
	one, two := r.connect(), r.connect()
	for _, text := range script {
		if rest, second := strings.CutPrefix(text, "2: "); second {
			two.try(rest)
		} else {
			one.try(text)
		}
	}
}

func TestLockGuardsUntilTheCommit(t *testing.T) {
	b := hiddenBench(t, 1)
	for _, tt := range []struct{ take, give, key string }{
		{"SELECT pg_advisory_lock(-1, 2)", "SELECT pg_advisory_unlock(-1, 2)", "-1, 2"},
		{"SELECT pg_advisory_lock_shared(1::int8 << 63)", "SELECT pg_advisory_unlock_all()", "1::int8 << 63"},
		{"SELECT take()", "BEGIN; SELECT give(); ROLLBACK", "-7"},
		{"TABLE taken", "DO 'BEGIN PERFORM give(); END'", "-7"},
	} {
		b.db.inspected.Clear()
		r := b.start(true)
		r.connect().do(tt.take, "DELETE FROM t", tt.give, "SELECT 1")
		free := "SELECT pg_try_advisory_xact_lock(" + tt.key + ")"
		before := b.outside(free)
		r.succeed()
		if after := b.outside(free); before != "f" || after != "t" {
			t.Errorf("%s: free before the commit: %s, and after it: %s", tt.take, before, after)
		}
	}
}

func TestRefusalsCannotBeCaught(t *testing.T) {
	b := hiddenBench(t, 1)
	for reason, script := range map[string][]string{
		"LISTEN does not work":        {"SELECT 1; LISTEN news"},
		"prepared transactions":       {"BEGIN; PREPARE TRANSACTION 'x'"},
		"defaults for transactions":   {"SET default_transaction_read_only = on"},
		"set sql.isolation":           {"SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL SERIALIZABLE"},
		"has begun as read committed": {"DELETE FROM t", "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1"},
		"add isolation":               {"TABLE taken", "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT 1"},
		`isolation = "serializable"`:  {"SELECT pg_notify('a', 'b')", "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT 1"},
		"constants or parameters":     {"SELECT set_config('app.a', now()::text, false)"},
		"no FROM, WHERE or CASE":      {"SELECT set_config('app.a', 'b', false) WHERE false"},
		"is the host's":               {"BEGIN; RELEASE " + unit},
		"VACUUM cannot run":           {"VACUUM"},
		"only the host commits":       {"CALL commits()"},
		"unsafe use of new value":     {"ALTER TYPE mood ADD VALUE 'a'", "SELECT 'a'::mood"},
		"WITH HOLD":                   {"BEGIN; SELECT visit('a'); DECLARE c CURSOR WITH HOLD FOR TABLE t; COMMIT", "FETCH c"},
		"late_a_key":                  {"INSERT INTO late (a) VALUES (1), (1)", "DELETE FROM late"},
		"the temporary table e,":      {"SELECT either(false)", "SELECT 1"},
		"the setting app.tenant":      {"SELECT enter('a'), visit('b')", "SELECT 1"},
		"a name that it computes":     {"SELECT put('a')", "SELECT lift()", "SELECT 1"},
		"has an open transaction":     {"BEGIN; INSERT INTO t VALUES (1)", "2: INSERT INTO t VALUES (2)"},
		"use that connection":         {"BEGIN; SELECT take()", "2: SELECT 1"},
		"take one advisory lock":      {"SELECT take()", "2: SELECT pg_try_advisory_lock(-7)"},
		"the temporary table cache,":  {"SELECT cached()", "2: SELECT cached()"},
		"are not isolated":            {"BEGIN ISOLATION LEVEL SERIALIZABLE; TABLE t", "2: INSERT INTO t VALUES (1)", "INSERT INTO t VALUES (2)"},
		"older than the lock":         {"BEGIN ISOLATION LEVEL REPEATABLE READ; TABLE t; COMMIT", "SELECT take()", "TABLE t"},
		"currval and lastval":         {"INSERT INTO late DEFAULT VALUES", "2: INSERT INTO late DEFAULT VALUES", "SELECT lastval()"},
	} {
		t.Log(reason)
		r := b.start(true)
		if r.play(script...); r.end == nil {
			r.end = r.seat.Commit(nil)
		}
		r.hasEnded(abi.Returned, reason)
	}
	b.hasRows("")
	r := b.start(false)
	r.play("LISTEN news")
	r.hasEnded(abi.Returned, "LISTEN does not work")
}

func TestStepEndsNothingSilently(t *testing.T) {
	b := hiddenBench(t, 1)
	for _, text := range []string{"SELECT pg_advisory_lock(1)", "SELECT take()", "SELECT enter('a')"} {
		r := b.enter(capability.Visit{Grant: grantFor(true), Key: []byte(text), Durable: true})
		r.play(text)
		_ = r.guarded(func() { r.session.CommitStep(t.Context(), "first") }) // r.end has the error
		r.hasEnded(abi.Returned, "would end with the step")
	}
}

func TestConnectionsThatDoNotClash(t *testing.T) {
	b := hiddenBench(t, 1)
	r := b.start(true)
	one, two := r.connect(), r.connect()
	one.do("SELECT version(), current_schemas(true)", "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT 1; COMMIT")
	one.do("SELECT take()", "BEGIN", "DECLARE c CURSOR FOR SELECT n FROM generate_series(1, 3) n WHERE date(now()) IS NOT NULL")
	for range 3 {
		two.do("SELECT pg_advisory_lock(8)", "INSERT INTO t VALUES ("+one.value("FETCH c")+")", "SELECT pg_advisory_unlock(8)")
	}
	one.do("COMMIT", "SELECT give()")
	two.do("SELECT take()", "BEGIN; DECLARE c CURSOR FOR SELECT; COMMIT")
	r.succeed()
	b.hasRows("1 2 3")
}

// One connection reads a portal, and another writes its rows: each by itself, and then in one transaction.
func TestPortalBesideATransaction(t *testing.T) {
	b := hiddenBench(t, 1)
	r := b.start(true)
	writer, reader := r.connect(), r.connect().PgConn().Frontend()
	reader.Send(&pgproto3.Parse{Query: "SELECT n FROM generate_series(1, 9) n WHERE date(now()) IS NOT NULL"})
	reader.Send(&pgproto3.Bind{})
	for _, then := range []string{"", "BEGIN", "", "ROLLBACK; BEGIN", "", "COMMIT"} {
		reader.Send(&pgproto3.Execute{MaxRows: 1})
		reader.Send(&pgproto3.Flush{})
		err := reader.Flush()
		var row *pgproto3.DataRow
		for row == nil && err == nil {
			var m pgproto3.BackendMessage
			m, err = reader.Receive()
			row, _ = m.(*pgproto3.DataRow)
		}
		if err != nil {
			t.Fatalf("reading the next row failed with %v and the end %+v, want a row", err, r.end)
		}
		writer.do("INSERT INTO t VALUES ("+string(row.Values[0])+")", then)
	}
	r.succeed()
	b.hasRows("1 2 5 6")
}

// Ordinary units end in the round trip of the next statement.
func TestOrdinaryUnitsNeedNoSurvey(t *testing.T) {
	b := hiddenBench(t, 1)
	for warm := range 2 {
		r := b.start(true)
		r.connect().do("DELETE FROM t", "SELECT lift()", "BEGIN; INSERT INTO late (a) VALUES (NULL); COMMIT", "TABLE t")
		if inspected := r.session.seat().transaction.tables != nil; inspected != (warm == 0) {
			t.Errorf("run %d has had a survey: %v", warm, inspected)
		}
		r.succeed()
	}
}

// Each run has committed what the other waits for. A handler that tried again would keep its lock.
func TestDeadlockOverEarlierUnitsInterrupts(t *testing.T) {
	t.Parallel()
	b := newBench(t, 2)
	b.db = reopened(b, "&deadlock_timeout=10")
	runs := []*run{b.start(true), b.start(true)}
	for i, r := range runs {
		r.play(fmt.Sprintf("SELECT pg_advisory_xact_lock(%d)", i))
	}
	var both sync.WaitGroup
	for i, r := range runs {
		both.Go(func() {
			r.play(fmt.Sprintf("SELECT pg_advisory_xact_lock(%d)", 1-i))
			r.seat.Leave()
		})
	}
	both.Wait()
	if end := cmp.Or(runs[0].end, runs[1].end); end == nil || end.Cause != abi.Interrupted {
		t.Errorf("the loser has ended with %+v, want an interruption", end)
	}
}

func TestSettingWithAComputedName(t *testing.T) {
	b := hiddenBench(t, 1)
	b.server.Exec("DROP VIEW lifted")
	compareWithServer(b, true, func(c *pgx.Conn) string {
		return transcript(c, []string{"SELECT put('a')", "INSERT INTO t VALUES (1)", "SHOW app.a"})
	})
}

// A cursor WITH HOLD runs its query in the commit, and so can tell its settings.
func TestCommitIsAsSafeAsAnyUnit(t *testing.T) {
	t.Parallel()
	b := newBench(t, 1)
	b.server.Exec(`CREATE TABLE seen (level text);
		CREATE FUNCTION see() RETURNS void BEGIN ATOMIC DELETE FROM seen; INSERT INTO seen VALUES (current_setting('synchronous_commit')); END`)
	b.db = reopened(b, "&synchronous_commit=local")
	for _, tt := range [][3]string{{"local", "off", "local"}, {"remote_apply", "off", "remote_apply"}, {"off", "on", "on"}} {
		b.db.inspected.Clear()
		r := b.start(true)
		r.connect().do("BEGIN; SET LOCAL synchronous_commit = '"+tt[0]+"'; DELETE FROM t; COMMIT",
			"BEGIN; SET LOCAL synchronous_commit = '"+tt[1]+"'; DECLARE c CURSOR WITH HOLD FOR SELECT see(); COMMIT")
		r.succeed()
		if got := b.outside("TABLE seen"); got != tt[2] {
			t.Errorf("after %s and %s the commit has %s, want %s", tt[0], tt[1], got, tt[2])
		}
	}
}

func TestPoolerKeepsWhatFunctionsLeave(t *testing.T) {
	b := hiddenBench(t, 1)
	for _, tt := range [][3]string{
		{"SELECT * FROM take()", "SELECT pg_advisory_unlock(-7)", "true"},
		{"SELECT * FROM cached()", "SELECT cached()", "2"},
		{"SELECT * FROM log_in('a')", "SHOW app.tenant", "a"},
	} {
		r := b.start(false)
		g := r.connect()
		g.do(tt[0])
		r.session.Waits()
		if got := g.value(tt[1]); got != tt[2] {
			t.Errorf("after %s and a wait: %s, want %s", tt[0], got, tt[2])
		}
		r.succeed()
	}
}

// A pool with room keeps the connection at once. One without room fails the first run, and learns from that.
func TestCurrvalAfterAWait(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 2} {
		b := newBench(t, size)
		b.server.Exec("CREATE TABLE s (id serial)")
		for attempt := range 2 {
			r := b.start(false)
			g := r.connect()
			g.do("INSERT INTO s DEFAULT VALUES")
			r.session.Waits()
			g.try("INSERT INTO t VALUES (currval('s_id_seq'))")
			if size == 1 && attempt == 0 {
				r.hasEnded(abi.Returned, "currval and lastval need")
			} else {
				r.succeed()
			}
		}
		b.hasRows([]string{1: "2", 2: "1 2"}[size])
	}
}

func TestTurns(t *testing.T) {
	b := hiddenBench(t, 1)
	for _, tt := range []struct{ first, second, want string }{
		{"BEGIN; DELETE FROM t", "SELECT 1", turnWait},
		{"BEGIN; SELECT take()", "SELECT 1", turnWait},
		{"BEGIN; DELETE FROM t", "ROLLBACK", turnNow},
		{"BEGIN; DELETE FROM t; COMMIT", "SELECT 1", turnNow},
		{"BEGIN; TABLE t", "DELETE FROM t", turnNow},
		{"BEGIN; DECLARE c CURSOR FOR TABLE t", "DELETE FROM t", turnYield},
		{"SELECT take()", "SELECT take()", turnYield},
	} {
		r := b.start(true)
		r.play(tt.first)
		x := r.Do(Kind, turnOp, capability.Call{Target: fmt.Sprint("/", r.conns), Body: frame(nil, 'Q', []byte(tt.second+"\x00"))})
		if x.Err != nil || string(x.Answer.Body) != tt.want {
			t.Errorf("%s, then %s: %+v, %v, want %q", tt.first, tt.second, x.Answer, x.Err, tt.want)
		}
		end := abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Success}}
		if r.session.Ends(&end); (end.Outcome.Kind == abi.Success) != (tt.want != turnWait) {
			t.Errorf("%s, and %s is never sent: the run ends with %+v", tt.first, tt.second, end)
		}
		r.seat.Leave()
	}
}
