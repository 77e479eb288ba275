package sql

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// These have 8 MB, where the key answer is 1 MiB.
const (
	manyRows  = "SELECT n, repeat('x', 4000) FROM generate_series(1, 2000) n"
	manyWrite = "INSERT INTO t SELECT generate_series(1, 2000) RETURNING n, repeat('x', 4000)"
)

// manyLines returns the numbers from 1 to 2000 for a COPY.
func manyLines() io.Reader {
	var b strings.Builder
	for n := range 2000 {
		fmt.Fprintf(&b, "%4000d\n", n+1)
	}
	return strings.NewReader(b.String())
}

func (b *bench) hasCount(want string) {
	b.Helper()
	if got := b.outside("WITH gone AS (DELETE FROM t RETURNING n) SELECT count(*) FROM gone"); got != want {
		b.Errorf("the table has %s rows, want %s", got, want)
	}
}

// streams returns what a driver learns from large answers and copies.
func streams(c *pgx.Conn) string {
	var seen strings.Builder
	sum := sha256.New()
	note := func(tag any, err error) {
		fmt.Fprintf(&seen, "%v %s %c %x\n", tag, codeOf(err), c.PgConn().TxStatus(), sum.Sum(nil))
	}
	for _, text := range []string{"SELECT 1; " + manyRows + "; SELECT 2; " + manyRows, manyWrite + "; SELECT 1/0",
		"BEGIN; " + manyRows + " WHERE 1 / (1900 - n) >= 0", "ROLLBACK"} {
		results, err := c.PgConn().Exec(background, text).ReadAll()
		for _, r := range results {
			fmt.Fprintf(sum, "%s %v %s", r.CommandTag, r.FieldDescriptions, r.Rows)
		}
		note(len(results), err)
	}
	note(c.PgConn().CopyTo(background, sum, "COPY ("+manyRows+") TO STDOUT (FORMAT binary)"))
	note(c.PgConn().CopyFrom(background, io.MultiReader(strings.NewReader("x\n"), manyLines()), "COPY t FROM STDIN"))
	note(c.PgConn().CopyFrom(background, io.MultiReader(manyLines(), iotest.ErrReader(errors.New("no"))), "COPY t FROM STDIN"))
	note(c.PgConn().CopyFrom(background, manyLines(), "COPY missing FROM STDIN"))
	note(c.PgConn().CopyFrom(background, manyLines(), "COPY t FROM STDIN WHERE noisy(n)"))
	return seen.String()
}

func TestStreamsAsWithTheServer(t *testing.T) {
	inBothModes(t, 1, func(b *bench, transaction bool) {
		b.server.Exec("CREATE FUNCTION noisy(n int) RETURNS bool LANGUAGE plpgsql AS $$ BEGIN RAISE NOTICE '%', n; RETURN true; END $$")
		direct, err := pgx.Connect(b.Context(), b.server.URL)
		if err != nil {
			b.Fatal(err)
		}
		defer direct.Close(b.Context())
		want := streams(direct)
		b.hasCount("2000")
		r := b.start(transaction)
		r.taped = true
		if got := streams(r.connect().Conn); got != want {
			b.Errorf("the guest has seen\n%swant\n%s", got, want)
		}
		r.succeed()
		b.hasCount("2000")
		if peak := r.peak.Load(); peak < 1<<20 || peak > 4<<20 || r.held.Load() != 0 || !r.gaveUp {
			b.Errorf("the run held up to %d bytes and %d at its end, want 1 to 4 MiB and 0; gave up its record: %v", peak, r.held.Load(), r.gaveUp)
		}
	})
}

// pipe copies rows from one connection of a run to another.
func pipe(r *run) error {
	from, to := r.connect(), r.connect()
	rows, _ := from.Query(background, manyRows)
	defer rows.Close()
	_, err := to.CopyFrom(background, pgx.Identifier{"t"}, []string{"n", "text"}, rows)
	return err
}

func TestTwoStreamsAtOnce(t *testing.T) {
	one, two := newBench(t, 1), newBench(t, 2)
	one.server.Exec("ALTER TABLE t ADD text text")
	two.server.Exec("ALTER TABLE t ADD text text")
	commands := func(b *bench, transaction bool) {
		r := b.start(transaction)
		if err := pipe(r); err != nil || r.peak.Load() > 6<<20 {
			t.Errorf("transaction %v: %v, with %d bytes in memory", transaction, err, r.peak.Load())
		}
		r.succeed()
		b.hasCount("2000")
	}
	commands(one, false)
	commands(two, true)
	cache := t.TempDir()
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "missing"))
	t.Setenv("GUESTHAND_CACHE", cache)
	commands(two, true) // the file is in another folder
	two.isWhole()
}

func TestAbandonedStreams(t *testing.T) {
	endless := "SELECT generate_series(1, 1e15::int8), '" + strings.Repeat("x", 4000) + "'"
	query := func(text string) []byte { return frame(nil, 'Q', []byte(text+"\x00")) }
	copying := query("COPY t FROM STDIN")
	for n := range 30 {
		copying = frame(copying, 'd', fmt.Appendf(nil, "%50000d\n", n+1))
	}
	inBothModes(t, 1, func(b *bench, transaction bool) {
		for _, tt := range []struct {
			name          string
			first, then   []byte
			rows, failure string
		}{
			{"a read", query(endless), nil, "1", ""},
			{"a closed read", query(endless + ", pg_backend_pid()"), terminate, "1", ""},
			{"a write", query(manyWrite), nil, "2001", ""},
			{"a closed write", query(manyRows + ";" + manyWrite), terminate, "2001", ""},
			{"a closed COPY", copying, terminate, "1", ""},
			{"a COPY", copying, nil, "", "in the middle of a COPY"},
			{"a write behind a read", query(endless), query(manyWrite), "", "statements wait behind rows"},
		} {
			b.Log(tt.name)
			r := b.start(transaction)
			r.connect().do("INSERT INTO t VALUES (0)")
			for _, data := range [][]byte{tt.first, tt.then} {
				if _, err := r.send(r.conns, data); err != nil {
					b.Fatalf("%v: %+v", err, r.end)
				}
			}
			r.end = &abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Success}}
			r.session.Ends(r.end)
			if tt.failure != "" {
				r.hasEnded(abi.Returned, tt.failure)
				b.server.Exec("DELETE FROM t WHERE n = 0")
				b.isWhole()
				b.hasCount("0")
				continue
			}
			if end := r.seat.Commit(nil); end != nil || r.end.Outcome.Kind != abi.Success {
				b.Fatalf("the run has ended with %+v, and its commit with %+v", r.end, end)
			}
			r.seat.Leave()
			b.hasCount(tt.rows)
		}
		if transaction {
			r := b.start(true)
			if _, err := r.send(9, copying); err != nil {
				b.Fatal(err)
			}
			r.connect().try("SELECT 1")
			r.hasEnded(abi.Limit, errCopyBlocks.Error())
		}
	})
}

func TestWhatCannotStream(t *testing.T) {
	t.Parallel()
	b := newBench(t, 1)
	durable := capability.Visit{Grant: grantFor(true), Key: []byte("k"), Durable: true}
	r := b.enter(durable)
	r.connect().try(manyRows)
	r.hasEnded(abi.Limit, "a durable run cannot stream")
	b.isWhole()
	r = b.enter(durable)
	if _, err := r.connect().PgConn().CopyFrom(background, manyLines(), "COPY t FROM STDIN"); err == nil {
		t.Error("a durable run has streamed a COPY")
	}
	r.hasEnded(abi.Limit, "a durable run cannot stream")
	r = b.start(false)
	r.connect().try("SELECT repeat('x', 1500000)")
	r.hasEnded(abi.Limit, "for each row")
}

// converse sends messages, and returns the answers up to a ReadyForQuery. After a Flush it stops at the end of an Execute.
func converse(t testing.TB, c *pgx.Conn, ms ...pgproto3.FrontendMessage) (seen string) {
	f := c.PgConn().Frontend()
	for _, m := range ms {
		f.Send(m)
	}
	if err := f.Flush(); err != nil {
		t.Fatal(err)
	}
	_, flushed := ms[len(ms)-1].(*pgproto3.Flush)
	for {
		switch m, err := f.Receive(); m := m.(type) {
		case nil:
			t.Fatal(err)
		case *pgproto3.ErrorResponse:
			seen += m.Code + " " + m.Routine + "; "
			if flushed {
				return seen
			}
		case *pgproto3.DataRow:
			seen += fmt.Sprintf("%s; ", m.Values)
		case *pgproto3.PortalSuspended, *pgproto3.CommandComplete:
			seen += fmt.Sprintf("%s; ", m)
			if flushed {
				return seen
			}
		case *pgproto3.ReadyForQuery:
			return seen + string(m.TxStatus) + "\n"
		}
	}
}

func TestCursorsAsWithTheServer(t *testing.T) {
	flush, sync := &pgproto3.Flush{}, &pgproto3.Sync{}
	bind, one := &pgproto3.Bind{DestinationPortal: "p"}, &pgproto3.Execute{Portal: "p", MaxRows: 1}
	end := &pgproto3.Close{ObjectType: 'P', Name: "p"}
	inBothModes(t, 1, func(b *bench, transaction bool) {
		b.server.Exec("CREATE FUNCTION bump(n int) RETURNS int LANGUAGE sql AS 'INSERT INTO t VALUES (n) RETURNING n'")
		compareWithServer(b, transaction, func(c *pgx.Conn) (seen string) {
			for _, batch := range [][]pgproto3.FrontendMessage{
				{&pgproto3.Parse{Query: "SELECT bump(g) FROM generate_series(1, 5) g"}, bind, one, flush}, {one, flush}, {end, sync},
				{&pgproto3.Parse{Query: "SELECT bump(g) FROM generate_series(11, 15) g"}, bind, one, one, sync},
				{&pgproto3.Parse{Query: "SELECT bump(g) FROM generate_series(9, 15) g"}, bind, one, flush}, {&pgproto3.Execute{Portal: "p"}, sync},
				{&pgproto3.Query{String: "BEGIN"}}, {&pgproto3.Parse{Query: "TABLE t"}, bind, one, sync},
				{&pgproto3.Query{String: "SELECT 7"}}, {one, end, sync}, {&pgproto3.Query{String: "ALTER TABLE t ADD m int; COMMIT"}},
			} {
				seen += converse(b, c, batch...)
			}
			return seen
		})
		b.hasRows("1 2 11 12")
	})
}

// A cursor stays open while another connection writes, fails and commits.
func TestCursorBesideWrites(t *testing.T) {
	inBothModes(t, 2, func(b *bench, transaction bool) {
		r := b.start(transaction)
		reader, writer := r.connect(), r.connect()
		one, flush := &pgproto3.Execute{MaxRows: 1}, &pgproto3.Flush{}
		converse(b, reader.Conn, &pgproto3.Parse{Query: "SELECT generate_series(0, 1e15::int8)"}, &pgproto3.Bind{}, one, flush)
		for _, n := range []string{"1", "2"} {
			writer.do("BEGIN", "INSERT INTO t VALUES ("+n+")", "COMMIT")
			writer.try("SELECT 1/0")
			if got := converse(b, reader.Conn, one, flush); !strings.HasPrefix(got, "["+n+"]") {
				b.Errorf("the cursor gives %s, want %s", got, n)
			}
		}
		r.succeed()
		b.hasRows("1 2")
	})
}

func TestChangedColumnsAsWithTheServer(t *testing.T) {
	sync, execute := &pgproto3.Sync{}, &pgproto3.Execute{}
	inBothModes(t, 1, func(b *bench, transaction bool) {
		compareWithServer(b, transaction, func(c *pgx.Conn) (seen string) {
			use := func(name string) {
				seen += converse(b, c, &pgproto3.Bind{PreparedStatement: name}, execute, sync)
			}
			for name, text := range map[string]string{"read": "TABLE t", "same": "SELECT n FROM t",
				"write": "INSERT INTO t SELECT count(*) FROM t RETURNING *"} {
				converse(b, c, &pgproto3.Parse{Name: name, Query: text}, &pgproto3.Describe{ObjectType: 'S', Name: name}, sync)
			}
			for _, change := range []string{"SELECT", "ALTER TABLE t ADD m int", "BEGIN", "ROLLBACK; ALTER TABLE t DROP m, ALTER n TYPE int8"} {
				seen += converse(b, c, &pgproto3.Query{String: change})
				use("same")
				use("write")
				if change != "BEGIN" {
					use("read")
				}
			}
			return seen
		})
		b.hasRows("0")
	})
}
