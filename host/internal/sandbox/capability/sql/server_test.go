package sql

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"
)

// scripts are what a guest does on one connection. It must see and leave the same as with the server itself.
var scripts = map[string][]string{
	"a caught violation":  {"INSERT INTO t VALUES (1)", "INSERT INTO t VALUES (1)", "INSERT INTO t VALUES (2) RETURNING n"},
	"commit and rollback": {"BEGIN", "INSERT INTO t VALUES (1)", "COMMIT", "begin work", "INSERT INTO t VALUES (2)", "abort", "TABLE t"},
	"a failed transaction": {"START TRANSACTION", "INSERT INTO t VALUES (1)", "SELECT 1/0", "SELECT 1", "BEGIN", "END",
		"INSERT INTO t VALUES (2)"},
	"savepoints": {"BEGIN", "INSERT INTO t VALUES (1)", "SAVEPOINT a", "INSERT INTO t VALUES (2)", "INSERT INTO t VALUES (1)",
		"ROLLBACK TO SAVEPOINT a", "INSERT INTO t VALUES (3)", "RELEASE a", "ROLLBACK TO a", "ROLLBACK", "SAVEPOINT b", "RELEASE b"},
	"a savepoint of an earlier transaction": {"BEGIN", "SAVEPOINT a", "INSERT INTO t VALUES (1)", "COMMIT", "BEGIN", "ROLLBACK TO a", "COMMIT"},
	"several in one text": {"INSERT INTO t VALUES (1); SELECT 1/0; INSERT INTO t VALUES (2)",
		"BEGIN; INSERT INTO t VALUES (3); COMMIT; INSERT INTO t VALUES (4); INSERT INTO t VALUES (4)",
		"INSERT INTO t VALUES (5); BEGIN; INSERT INTO t VALUES (6)", "ROLLBACK", "INSERT INTO t VALUES (7); ROLLBACK; SELECT 1; SELECT 2;;"},
	"texts that look like a commit": {`SELECT E'\';COMMIT;--', $a$;COMMIT;$a$, 1 AS ";COMMIT" /* /* ; */ ;COMMIT */ -- ;COMMIT`,
		"BEGIN; INSERT INTO t VALUES (1); /* x */ ; rollback"},
	"functions": {"CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT CASE WHEN true THEN 1 END; SELECT 2; END; SELECT f()",
		"DO $$ BEGIN INSERT INTO t VALUES (1); END $$"},
	"chains": {"BEGIN READ ONLY", "COMMIT AND CHAIN", "INSERT INTO t VALUES (1)", "ROLLBACK", "COMMIT AND CHAIN", "BEGIN",
		"INSERT INTO t VALUES (2)", "ROLLBACK AND CHAIN", "INSERT INTO t VALUES (3)", "COMMIT AND NO CHAIN"},
	"read only": {"BEGIN", "SELECT 1", "SET TRANSACTION READ ONLY", "INSERT INTO t VALUES (1)", "ROLLBACK", "BEGIN READ ONLY", "SELECT 1",
		"COMMIT", "INSERT INTO t VALUES (2)"},
	"nothing":        {"", " ; ", "-- ping", "COMMIT", "ROLLBACK", "COMMIT now", "SELECT"},
	"an isolation":   {"BEGIN ISOLATION LEVEL SERIALIZABLE", "SHOW transaction_isolation", "INSERT INTO t VALUES (1)", "COMMIT"},
	"a late level":   {"BEGIN", "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", "SHOW transaction_isolation", "COMMIT"},
	"SET LOCAL":      {"BEGIN", "SET LOCAL app.tenant = 'a'", "SHOW app.tenant", "COMMIT", "SHOW app.tenant", "SET LOCAL app.tenant = 'b'", "SHOW app.tenant"},
	"SET LOCAL ROLE": {"BEGIN", "SET LOCAL ROLE pg_monitor", "SELECT current_user", "COMMIT", "SELECT current_user", "INSERT INTO t VALUES (1)"},
	"a local setting in a function": {"CREATE FUNCTION tenant(id text) RETURNS text RETURN set_config('app.tenant', id, true)",
		"BEGIN", "SELECT tenant('a')", "SHOW app.tenant", "COMMIT", "SHOW app.tenant"},
	"settings of the session": {"SET app.a = 1", "SELECT set_config('app.b', 'it''s', false)", "SET TIME ZONE 'Asia/Tokyo'", "BEGIN",
		"SET app.c = 3", "SET LOCAL app.a = 9", "SAVEPOINT s", "SET app.b = 'no'", "ROLLBACK TO s", "COMMIT", "BEGIN", "SET app.c = 'no'", "ROLLBACK",
		"BEGIN", "SELECT 1", "COMMIT", "SELECT current_setting('app.a'), current_setting('app.b'), current_setting('app.c'), 'epoch'::timestamptz",
		"RESET app.a", "BEGIN; SELECT 1; COMMIT", "SHOW app.a", "SET ROLE pg_monitor", "BEGIN; SELECT 1; COMMIT", "SELECT current_user"},
	"PREPARE and cursors": {"PREPARE p(int) AS SELECT $1 + 1", "EXECUTE p(1)", "DEALLOCATE p", "EXECUTE p(1)", "PREPARE q AS SELECT", "DEALLOCATE ALL",
		"EXECUTE q", "BEGIN", "DECLARE c CURSOR FOR SELECT generate_series(1, 3)", "FETCH 2 c", "FETCH 2 c", "COMMIT"},
	"modes in an implicit transaction": {"INSERT INTO t VALUES (1); SET SESSION CHARACTERISTICS AS TRANSACTION ISOLATION LEVEL READ COMMITTED",
		"SET TRANSACTION READ ONLY; INSERT INTO t VALUES (2)", "INSERT INTO t VALUES (3); SET TRANSACTION READ WRITE; SELECT 1/0",
		"BEGIN; SET transaction_read_only = on; COMMIT", "INSERT INTO t VALUES (4); SET TRANSACTION READ WRITE"},
	"local settings in an implicit one": {"CREATE FUNCTION tenant(id text) RETURNS text RETURN set_config('app.tenant', id, true)",
		"SELECT tenant('a'); SHOW app.tenant", "SHOW app.tenant", "DO 'BEGIN SET LOCAL ROLE pg_monitor; END'", "SELECT current_user"},
	"names like keywords": {"SET session.a = 1", "SET session.b = 2", "SET local.c = 3", "BEGIN; SELECT 1; COMMIT",
		"SELECT current_setting('session.a'), current_setting('session.b'), current_setting('local.c')"},
	"DISCARD ALL":             {"INSERT INTO t VALUES (1)", "DISCARD ALL", "BEGIN", "DISCARD ALL", "ROLLBACK"},
	"an error after rows":     {"SELECT 1 / (2 - n) FROM generate_series(1, 3) n", "SELECT 1"},
	"an open one at the end":  {"INSERT INTO t VALUES (1)", "BEGIN", "INSERT INTO t VALUES (2)"},
	"a failed one at the end": {"INSERT INTO t VALUES (1)", "BEGIN", "SELECT 1/0"},
}

// transcript runs a script, and returns all that the driver learns.
func transcript(c *pgx.Conn, script []string) string {
	var b strings.Builder
	for _, text := range script {
		results, err := c.PgConn().Exec(context.Background(), text).ReadAll()
		fmt.Fprintf(&b, "%s:", text)
		for _, r := range results {
			fmt.Fprintf(&b, " %s %q", r.CommandTag, r.Rows)
		}
		fmt.Fprintf(&b, " %s %c %s\n", codeOf(err), c.PgConn().TxStatus(), c.PgConn().ParameterStatus("TimeZone"))
	}
	return b.String()
}

const emptied = "DROP TABLE t; CREATE TABLE t (n int UNIQUE); DROP FUNCTION IF EXISTS f, tenant"

// compareWithServer lets use work with the server itself, through the host, and with a replay of that.
func compareWithServer(b *bench, transaction bool, use func(*pgx.Conn) string) {
	b.Helper()
	const table = "SELECT string_agg(n::text, ' ' ORDER BY n) FROM t"
	b.server.Exec(emptied)
	direct, err := pgx.Connect(b.Context(), b.server.URL+"&timezone=UTC")
	if err != nil {
		b.Fatal(err)
	}
	want := use(direct)
	direct.Close(b.Context())
	rows := b.outside(table)
	for _, taped := range []bool{false, true} {
		b.server.Exec(emptied)
		r := b.start(transaction)
		r.taped = taped
		if got := use(r.connect().Conn); got != want {
			b.Errorf("taped %v: the guest has seen\n%swant\n%s", taped, got, want)
		}
		r.succeed()
		if b.hasRows(rows); taped {
			again := newRun(b.T, grantFor(transaction))
			again.taped, again.replay = true, r.calls
			if got := use(again.connect().Conn); got != want {
				b.Errorf("the replay has seen\n%swant\n%s", got, want)
			}
		}
	}
}

func TestQueriesAsWithTheServer(t *testing.T) {
	inBothModes(t, 1, func(b *bench, transaction bool) {
		for name, script := range scripts {
			b.Log(name)
			b.db.pool.Close() // a setting that has been used once reads as '' afterwards
			compareWithServer(b, transaction, func(c *pgx.Conn) string { return transcript(c, script) })
		}
	})
}

var background = context.Background()

func TestValuesAsWithTheServer(t *testing.T) {
	inBothModes(t, 1, func(b *bench, transaction bool) {
		at := time.Date(2024, 2, 29, 12, 0, 1, 123456000, time.UTC)
		var price pgtype.Numeric
		if err := price.Scan("-1234567890123456789.050"); err != nil {
			b.Fatal(err)
		}
		compareWithServer(b, transaction, func(c *pgx.Conn) string {
			var seen strings.Builder
			for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement, pgx.QueryExecModeDescribeExec, pgx.QueryExecModeSimpleProtocol} {
				rows, _ := c.Query(background, `SELECT $1::int8 AS id, $2::text AS id, $3::bytea, $4::timestamptz, $5::numeric, $6::int[], $7::jsonb,
					$8::bool, null::int, ''::text, ''::bytea, 'NaN'::float8, 0.1::float4, '{{1,2},{3,4}}'::int[], '{a,NULL}'::text[], '1 day'::interval,
					'infinity'::date, '[1,5)'::int4range, ROW(1, 'a'), 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'::uuid, '{"b": 1,  "a": 2}'::json`,
					mode, int64(1)<<60, "ünï\"<>\n", []byte{0, 255}, at, price, []int32{1, 2}, `{"a": [1]}`, true)
				for rows.Next() {
					fmt.Fprintf(&seen, "%q %v\n", rows.RawValues(), rows.FieldDescriptions())
				}
				if rows.Err() != nil {
					b.Error(rows.Err())
				}
			}
			return seen.String()
		})
	})
}

func TestBatchesAndCopyAsWithTheServer(t *testing.T) {
	inBothModes(t, 1, func(b *bench, transaction bool) {
		compareWithServer(b, transaction, func(c *pgx.Conn) string {
			var seen bytes.Buffer
			for _, numbers := range [][]int{{1, 2, 3}, {4, 1, 5}} { // the second is undone whole
				batch := new(pgx.Batch)
				for _, n := range numbers {
					batch.Queue("INSERT INTO t VALUES ($1)", n)
				}
				batch.Queue("SELECT repeat('x', 50000), $1::text", strings.Repeat("y", 50000))
				fmt.Fprintln(&seen, codeOf(c.SendBatch(background, batch).Close()))
			}
			n, err := c.CopyFrom(background, pgx.Identifier{"t"}, []string{"n"}, pgx.CopyFromRows([][]any{{10}, {11}}))
			fmt.Fprintln(&seen, n, err)
			for _, data := range []io.Reader{strings.NewReader("20\n21\n"), strings.NewReader("22\n1\n"), iotest.ErrReader(errors.New("no"))} {
				tag, err := c.PgConn().CopyFrom(background, data, "copy t (n) from stdin")
				fmt.Fprintln(&seen, tag, codeOf(err))
			}
			tag, err := c.PgConn().CopyFrom(background, strings.NewReader("1\n"), "COPY missing FROM STDIN")
			fmt.Fprintln(&seen, tag, codeOf(err))
			tag, err = c.PgConn().CopyTo(background, &seen, "COPY (SELECT n FROM t ORDER BY n) TO STDOUT")
			fmt.Fprintln(&seen, tag, err)
			_, err = c.Exec(background, "SELECT nothing, $1", 1)
			fmt.Fprintln(&seen, codeOf(err))
			return seen.String()
		})
	})
}

// Other drivers flush where pgx syncs, read portals in parts, and copy in the extended protocol.
func TestMessagesAsWithTheServer(t *testing.T) {
	type (
		parse    = pgproto3.Parse
		bind     = pgproto3.Bind
		describe = pgproto3.Describe
		execute  = pgproto3.Execute
	)
	flush, sync := &pgproto3.Flush{}, &pgproto3.Sync{}
	insert := func(n string) *bind { return &bind{PreparedStatement: "i", Parameters: [][]byte{[]byte(n)}} }
	batches := []struct {
		answers  int
		messages []pgproto3.FrontendMessage
	}{
		{3, []pgproto3.FrontendMessage{&parse{Name: "i", Query: "INSERT INTO t VALUES ($1)"}, &describe{ObjectType: 'S', Name: "i"}, flush}},
		{2, []pgproto3.FrontendMessage{insert("1"), &execute{}, flush}},
		{1, []pgproto3.FrontendMessage{sync}},
		{2, []pgproto3.FrontendMessage{insert("2"), &execute{}, flush}},
		{2, []pgproto3.FrontendMessage{insert("1"), &execute{}, flush}},
		{1, []pgproto3.FrontendMessage{insert("3"), &execute{}, sync}},
		{3, []pgproto3.FrontendMessage{&parse{Query: "SELECT generate_series(1, 4)"}, &bind{DestinationPortal: "p", ResultFormatCodes: []int16{1}},
			&describe{ObjectType: 'P', Name: "p"}, flush}},
		{3, []pgproto3.FrontendMessage{&execute{Portal: "p", MaxRows: 2}, flush}},
		{2, []pgproto3.FrontendMessage{&execute{Portal: "p", MaxRows: 1}, flush}},
		{4, []pgproto3.FrontendMessage{&execute{Portal: "p", MaxRows: 2}, &pgproto3.Close{ObjectType: 'P', Name: "p"}, sync}},
		{2, []pgproto3.FrontendMessage{&execute{Portal: "p"}, sync}},
		{6, []pgproto3.FrontendMessage{&describe{ObjectType: 'S', Name: "i"}, insert("7"), &execute{}, &describe{ObjectType: 'S', Name: "i"}, flush}},
		{3, []pgproto3.FrontendMessage{insert("1"), &execute{}, sync}},
		{4, []pgproto3.FrontendMessage{insert("4"), &execute{}, &bind{PreparedStatement: "missing"}, &execute{}, sync}},
		{3, []pgproto3.FrontendMessage{&parse{Query: "COPY t FROM STDIN"}, &bind{}, &execute{}, sync}},
		{2, []pgproto3.FrontendMessage{&pgproto3.CopyData{Data: []byte("5\n")}, &pgproto3.CopyDone{}, sync}},
		{3, []pgproto3.FrontendMessage{&pgproto3.Query{String: "BEGIN; DECLARE c CURSOR FOR SELECT 1 AS one"}}},
		{2, []pgproto3.FrontendMessage{&describe{ObjectType: 'P', Name: "c"}, sync}},
		{3, []pgproto3.FrontendMessage{&pgproto3.Query{String: "COMMIT; DEALLOCATE i"}}},
		{2, []pgproto3.FrontendMessage{insert("6"), &execute{}, sync}},
	}
	inBothModes(t, 1, func(b *bench, transaction bool) {
		compareWithServer(b, transaction, func(c *pgx.Conn) string {
			var seen strings.Builder
			f := c.PgConn().Frontend()
			for _, batch := range batches {
				for _, m := range batch.messages {
					f.Send(m)
				}
				if err := f.Flush(); err != nil {
					b.Fatal(err)
				}
				for range batch.answers {
					switch m, err := f.Receive(); m := m.(type) {
					case nil:
						b.Fatal(err)
					case *pgproto3.ErrorResponse:
						fmt.Fprint(&seen, m.Code, "; ")
					case *pgproto3.CopyInResponse:
						fmt.Fprint(&seen, "copy; ")
					default:
						fmt.Fprintf(&seen, "%T%v; ", m, m)
					}
				}
				seen.WriteByte('\n')
			}
			return seen.String()
		})
	})
}
