package database_test

import (
	"database/sql"
	"encoding/json"
	"errors"
	"math"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/abi/guest/go/guesthandtest"
	"github.com/guesthand/guesthand/abi/guest/go/guestsql"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

// withGuestSQL calls f as a handler whose bytes go straight to a server. So the cases need no module.
func withGuestSQL(t *testing.T, f func()) {
	t.Helper()
	conn, err := pgconn.Connect(t.Context(), pgtest.Shared(t).URL)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	if err := conn.SyncConn(t.Context()); err != nil {
		t.Fatal(err)
	}
	call := func(_, _ string, request []byte) (answer []byte, err error) {
		for _, err = conn.Conn().Write(request); err == nil; {
			var m pgproto3.BackendMessage
			if m, err = conn.ReceiveMessage(t.Context()); err != nil {
				break
			}
			answer, err = m.Encode(answer)
			if _, last := m.(*pgproto3.ReadyForQuery); last {
				break
			}
		}
		return answer, err
	}
	got := guesthandtest.Run(func(*guesthand.Message) error { f(); return nil }, guesthandtest.Message{Call: call})
	if got.Outcome != "success" {
		t.Error(got.Error)
	}
}

// An argument comes back as Go's natural value, and also as its own type.
func TestDatabaseGoValues(t *testing.T) {
	type size struct{ Width int }
	type color string
	at := time.Date(2026, 1, 2, 3, 4, 5, 678000, time.UTC)
	day := at.Truncate(24 * time.Hour)
	id := uuid.MustParse("01a22e9b-7f10-7000-8000-000000000007")
	odd := []string{"", "NULL", `a "b", {c}\`, " Grüße "}
	cases := []struct {
		as           string
		arg, natural any
	}{
		{"text", (*string)(nil), nil},
		{"text", new("世界"), "世界"},
		{"text", "", ""},
		{"text", color("red"), "red"},
		{"text", []byte("plain"), "plain"},
		{"text", sql.NullString{}, nil},
		{"bool", true, true},
		{"int2", int8(-7), int64(-7)},
		{"int4", sql.NullInt32{Int32: 7, Valid: true}, int64(7)},
		{"int8", int64(1<<53 + 1), int64(1<<53 + 1)},
		{"numeric", uint64(math.MaxUint64), "18446744073709551615"},
		{"numeric", "12345678901234567890.050", "12345678901234567890.050"},
		{"float4", float32(0.1), 0.1},
		{"float8", 1e-300, 1e-300},
		{"float8", math.Inf(1), math.Inf(1)},
		{"float8", math.Inf(-1), math.Inf(-1)},
		{"bytea", []byte{0, '\\', 255}, []byte{0, '\\', 255}},
		{"bytea", []byte{}, []byte{}},
		{"bytea", "hi", []byte("hi")},
		{"int4", []byte("1234"), int64(1234)},
		{"bytea", []byte(nil), nil},
		{"json", json.RawMessage(`[1, 9007199254740993]`), json.RawMessage(`[1, 9007199254740993]`)},
		{"jsonb", size{3}, json.RawMessage(`{"Width": 3}`)},
		{"jsonb", map[string]bool{"a": true}, json.RawMessage(`{"a": true}`)},
		{"uuid", id, id.String()},
		{"inet", netip.MustParseAddr("192.0.2.1"), "192.0.2.1"},
		{"timestamptz", at, at},
		{"timestamptz", time.Time{}, time.Time{}},
		{"timestamptz", "infinity", "infinity"},
		{"timestamp", &at, at},
		{"date", day, day},
		{"text[]", odd, []any{odd[0], odd[1], odd[2], odd[3]}},
		{"text[]", []string{}, []any{}},
		{"int4[]", [][]*int{{new(1), nil}, {new(3), new(4)}}, []any{[]any{int64(1), nil}, []any{int64(3), int64(4)}}},
		{"bytea[]", [][]byte{{0, 1}, nil}, []any{[]byte{0, 1}, nil}},
		{"jsonb[]", []size{{1}}, []any{json.RawMessage(`{"Width": 1}`)}},
		{"timestamptz[]", []time.Time{at}, []any{at}},
		{"uuid[]", []uuid.UUID{id}, []any{id.String()}},
		{"inet[]", []string{"192.0.2.1"}, "{192.0.2.1}"},
	}
	withGuestSQL(t, func() {
		for _, zone := range []string{"UTC", "Asia/Kolkata"} { // the second has offsets with minutes and seconds
			if _, err := guestsql.Exec("SET TimeZone = '" + zone + "'"); err != nil {
				t.Error(err)
			}
			for _, tc := range cases {
				row := guestsql.QueryRow("SELECT $1::"+tc.as, tc.arg)
				if got, err := row.Values(); err != nil || !reflect.DeepEqual(got[0], tc.natural) {
					t.Errorf("%#v as %s in %s: got %#v, %v", tc.arg, tc.as, zone, got, err)
				}
				own := reflect.New(reflect.TypeOf(tc.arg))
				if err := row.Scan(own.Interface()); err != nil || !reflect.DeepEqual(own.Elem().Interface(), tc.arg) {
					t.Errorf("%#v as %s in %s: scanned %#v, %v", tc.arg, tc.as, zone, own.Elem(), err)
				}
			}
		}
	})
}

func TestDatabaseGoResults(t *testing.T) {
	withGuestSQL(t, func() {
		if _, err := guestsql.Exec("CREATE TABLE t (n int CONSTRAINT one UNIQUE)"); err != nil {
			t.Error(err)
		}
		r, err := guestsql.Query("INSERT INTO t VALUES (1), (2) RETURNING n, extract(epoch FROM $1::interval)::int AS s", time.Minute)
		if err != nil || r.Affected != 2 || len(r.Rows) != 2 || strings.Join(r.Columns, " ") != "n s" {
			t.Errorf("%+v, %v", r, err)
			return
		}
		var n, seconds int
		if err := r.Rows[1].Scan(&n, &seconds); err != nil || n != 2 || seconds != 60 {
			t.Errorf("the second row is %d, %d, %v", n, seconds, err)
		}
		tags := map[string]int{"old": 1}
		if err := guestsql.QueryRow(`SELECT '{"new": 2}'::jsonb`).Scan(&tags); err != nil || len(tags) != 1 {
			t.Errorf("a map that had a key before: %v, %v", tags, err)
		}
		_, err = guestsql.Exec("INSERT INTO t VALUES (1)")
		want := guestsql.Error{Code: "23505", Message: `duplicate key value violates unique constraint "one"`,
			Detail: "Key (n)=(1) already exists.", Constraint: "one"}
		if got, ok := errors.AsType[*guestsql.Error](err); !ok || *got != want {
			t.Errorf("got %#v", err)
		}
		if err := guestsql.QueryRow("SELECT n FROM t WHERE n = 3").Scan(&n); !errors.Is(err, guestsql.ErrNoRows) {
			t.Errorf("without a row: %v", err)
		}
	})
}

func TestDatabaseGoMistakes(t *testing.T) {
	loop := []any{nil}
	loop[0] = loop
	withGuestSQL(t, func() {
		for _, tc := range []struct {
			statement string
			args      []any
			target    any
			want      string
		}{
			{"SELECT $1, $2", []any{1, make(chan int)}, nil, "argument $2: cannot send a value of type chan int"},
			{"SELECT $1", []any{loop}, nil, "argument $1: the value contains itself"},
			{"SELECT 1", make([]any, 1<<16), nil, "65536 arguments, and may have 65535"},
			{"SELECT '\x00'", nil, nil, "contains a zero byte"},
			{"COPY (SELECT 1) TO STDOUT", nil, nil, "guestsql cannot COPY"},
			{"SELECT 1, 2", nil, new(int), "the row has 2 columns, but Scan got 1 targets"},
			{"SELECT 1 AS n", nil, 0, "column n: the target is of type int; pass the address of a variable"},
			{"SELECT NULL AS n", nil, new(int), "column n: NULL does not fit into int; scan into a variable of type *int"},
			{"SELECT 300 AS n", nil, new(int8), `column n: "300" does not fit into int8`},
			{"SELECT 1.5 AS n", nil, new(int), `column n: "1.5" does not fit into int`},
			{"SELECT 'a' AS n", nil, new([]string), `column n: "a" does not fit into []string`},
			{"SELECT 'infinity'::date", nil, new(time.Time), `"infinity" does not fit into time.Time`},
		} {
			if err := guestsql.QueryRow(tc.statement, tc.args...).Scan(tc.target); err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("%q: got %v, want %s", tc.statement, err, tc.want)
			}
		}
	})
	got := guesthandtest.Run(func(*guesthand.Message) error { return guestsql.QueryRow("SELECT").Scan() }, guesthandtest.Message{})
	if !strings.HasPrefix(got.Error, "sql_send: not granted: guesthandtest has no database") {
		t.Errorf("in a test: %s", got.Error)
	}
}
