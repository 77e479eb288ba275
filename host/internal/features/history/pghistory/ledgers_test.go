package pghistory_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

func TestKnowsHowFarEachLedgerHasCome(t *testing.T) {
	t.Parallel()
	server := pgtest.Shared(t)
	s, first := migrated(t, server.URL), time.Unix(1_700_000_000, 1).UTC()
	check(t, errors.Join(s.Describe(t.Context(), "a", []byte("old")), s.Describe(t.Context(), "b", []byte("of b"))))
	var last time.Time
	for _, until := range []time.Time{{}, first.Add(1), first} {
		before, err := s.Handed(t.Context(), "a", until)
		check(t, err)
		checktest.Prints(t, "the time before", before, last)
		last = until
	}
	server.Exec("UPDATE h.ledgers SET seen = now() - interval '1 day'")
	check(t, s.Describe(t.Context(), "a", []byte("of a")))
	_, err := s.Handed(t.Context(), "c", first)
	check(t, err)
	all, err := s.Ledgers(t.Context())
	check(t, err)
	got := map[string]string{}
	for id, l := range all {
		got[id] = fmt.Sprintf("%v %q %v", l.Handed.Equal(first), l.Entry, time.Since(l.Seen).Round(time.Hour))
	}
	checktest.Prints(t, "the ledgers", got, map[string]string{"a": `true "of a" 0s`, "b": `false "of b" 24h0m0s`, "c": `true "" 0s`})
}

func TestForgetsLedgersAndCountsAfterTheirTime(t *testing.T) {
	t.Parallel()
	server := pgtest.Shared(t)
	s := migrated(t, server.URL)
	ago := func(d time.Duration) string { return fmt.Sprintf("now() - interval '%d seconds'", int(d.Seconds())) }
	for id, more := range map[string]time.Duration{"kept": -time.Hour, "old": time.Hour} {
		unseen := ago(max(30*day, ledger.KeptFor(ledger.Hour)) + 2*day + more)
		server.Exec(fmt.Sprintf(`INSERT INTO h.ledgers (id, seen) VALUES ('%s', %s); INSERT INTO h.segments VALUES ('%[1]s', 0, 0, %[2]s);
			INSERT INTO h.periods VALUES (60, '', '', %s, '%[1]s', '{}', '{}', 0), (3600, '', '', %[4]s, '%[1]s', '{}', '{}', 0)`,
			id, unseen, ago(ledger.KeptFor(ledger.Minute)+more), ago(ledger.KeptFor(ledger.Hour)+more)))
	}
	check(t, s.Tidy(t.Context()))
	checktest.Prints(t, "what is left",
		server.Query("SELECT id FROM h.ledgers UNION ALL SELECT id FROM h.segments UNION ALL SELECT ledger FROM h.periods"),
		"kept\nkept\nkept\nkept")
}

func TestChartsLeaveOutTheLedgersThatAnswer(t *testing.T) {
	t.Parallel()
	s, l := migrated(t, pgtest.Shared(t).URL), ledgerWith(t, varied(7))
	check(t, send(t.Context(), s, l))
	about, err := l.Describe(t.Context())
	check(t, err)
	for except, want := range map[string]int{"another ledger": 1, about.ID: 0} {
		got, err := s.Periods(t.Context(), ledger.HistoryFilter{Step: ledger.Hour, Since: time.Now().Add(-4 * day)}, []string{except})
		check(t, err)
		checktest.Prints(t, "the periods except those of "+except, len(got), want)
	}
}

func TestTouchesNothingInTheTablesOfANewerHost(t *testing.T) {
	t.Parallel()
	server := pgtest.Shared(t)
	s := storeAt(t, server.URL, day)
	applied, err := s.Migrate(t.Context())
	check(t, errors.Join(err, s.Check(t.Context())))
	checktest.Prints(t, "the first migration is applied", applied, true)
	server.Exec("UPDATE h.format SET version = 2")
	errorOf := func(_ any, err error) error { return err }
	for call, err := range map[string]error{
		"Check": s.Check(t.Context()), "Migrate": errorOf(s.Migrate(t.Context())), "Describe": s.Describe(t.Context(), "a", nil),
		"Handed": errorOf(s.Handed(t.Context(), "a", time.Now())), "Runs": errorOf(s.Runs(t.Context(), ledger.Filter{Text: "x"})),
		"Erase": errorOf(s.Erase(t.Context(), pghistory.Erasure{Customer: "eve"})),
	} {
		failsWith(t, call, err, "has format 2")
	}
	absent := pghistory.New(pghistory.Options{URL: server.URL, Schema: "absent"})
	defer absent.Close()
	failsWith(t, "Ledgers", errorOf(absent.Ledgers(t.Context())), "the schema absent lacks its tables")
	failsWith(t, "Periods", errorOf(absent.Periods(t.Context(), ledger.HistoryFilter{}, nil)), "the schema absent lacks its tables")
}

func TestRolesAndDatabases(t *testing.T) {
	t.Parallel()
	server, elsewhere := pgtest.Shared(t), pgtest.Shared(t)
	suffix := strings.ToLower(rand.Text()) // all databases of a server share its roles
	past, app, reader := "past"+suffix, "app"+suffix, "reader"+suffix
	server.Exec(fmt.Sprintf("CREATE ROLE %s LOGIN; CREATE ROLE %s LOGIN; CREATE ROLE %s LOGIN; CREATE SCHEMA h AUTHORIZATION %[1]s", past,
		app, reader))
	s := migrated(t, server.As(past, "x")) // the role may not create a schema
	server.Exec("GRANT SELECT ON h.runs TO " + reader)
	for url, want := range map[string]string{
		server.As(past, "x"): "true true", server.As(app, "x"): "false false", server.As(reader, "x"): "false true",
		elsewhere.As(past, "x"): "true false", elsewhere.As(reader, "x"): "false false",
	} {
		isSame, reads, err := s.CompareRole(t.Context(), pghistory.Options{URL: url})
		check(t, err)
		checktest.Prints(t, "the same role, and whether it reads the runs, for "+url, fmt.Sprint(isSame, reads), want)
	}
	_, _, err := s.CompareRole(t.Context(), pghistory.Options{URL: server.As("nobody", "x")})
	failsWith(t, "an unknown role", err, "; check the user and the password")
	failsWith(t, "a role without rights", storeAt(t, server.As(app, "x"), day).Check(t.Context()),
		"the role must own the schema h and its tables: ")

	server.Exec("CREATE DATABASE latin" + suffix + " ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0")
	latin := strings.Replace(server.URL, "/"+server.Query("SELECT current_database()")+"?", "/latin"+suffix+"?", 1)
	_, err = storeAt(t, latin, day).Migrate(t.Context())
	failsWith(t, "a database in Latin-1", err, "the database has the encoding LATIN1")
}

func TestSameLogin(t *testing.T) {
	t.Parallel()
	const own = "postgres://past@127.0.0.1:5432/app"
	for other, want := range map[string]bool{"postgres://past:secret@127.0.0.1:5432/other": true,
		"postgres://app@127.0.0.1:5432/app":  false,
		"postgres://past@127.0.0.2:5432/app": false, "postgres://past@127.0.0.1:5433/app": false, "postgres://%": false} {
		a, b := pghistory.Options{URL: own}, pghistory.Options{URL: other}
		checktest.Prints(t, "the same login as "+other, []bool{pghistory.SameLogin(a, b), pghistory.SameLogin(b, a)}, []bool{want, want})
	}
}

func TestWhichErrorsPass(t *testing.T) {
	t.Parallel()
	for code, want := range map[string]bool{"55P03": true, "40P01": true, "42P01": true, "3F000": true, "57014": true, "42501": false,
		"53100": false} {
		checktest.Prints(t, "an error with the code "+code+" passes", pghistory.Passing(fmt.Errorf("wrapped: %w", &pgconn.PgError{Code: code})), want)
	}
	checktest.Prints(t, "a lost connection passes", pghistory.Passing(pghistory.ErrUnreachable), true)
}

func TestReadersDoNotWaitAgainForADatabaseThatHangs(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0") // it never accepts
	check(t, err)
	s := storeAt(t, "postgres://past@"+listener.Addr().String()+"/app?sslmode=disable", day)
	defer func() { check(t, listener.Close()) }()
	impatient, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	_, own := s.Ledgers(impatient)
	began := time.Now()
	_, first := s.Ledgers(t.Context())
	checktest.Prints(t, "a reader waits although an earlier one has given up", time.Since(began) > time.Second, true)
	cancelled, stop := context.WithCancel(t.Context())
	stop()
	_, second := s.Ledgers(cancelled)
	checktest.Prints(t, "the error of the next reader", second, first)
	for _, err := range []error{own, first} {
		failsWith(t, "a database that hangs", err, "the database does not answer: ")
		checktest.Prints(t, "the error is ErrUnreachable", errors.Is(err, pghistory.ErrUnreachable), true)
	}
	failsWith(t, "a wrong parameter", storeAt(t, "postgres://past@127.0.0.1/app?pool_max_conns=x", day).Check(t.Context()),
		"a wrong parameter of pgx")
}
