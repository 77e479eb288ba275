package sql

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// leftovers is the state that a server session holds, whichever statement, function or trigger has created it.
type leftovers struct {
	catalog     *catalog
	synchronous string // the current value of synchronous_commit
	locks       []lock
	cursors     []string          // the names of the cursors without HOLD
	held        bool              // true if the session has a cursor WITH HOLD
	tables      map[string]string // the names of the temporary tables, by their OIDs
	temporary   int               // how many temporary objects of any kind exist
}

// Fragments of SQL that find a session's leftovers. ownCursors leaves out the host's own portals, which are unnamed or
// have names that begin with "guesthand".
const (
	ownLocks   = "pg_catalog.pg_lock_status() WHERE locktype = 'advisory' AND pid = pg_catalog.pg_backend_pid()"
	ownCursors = "pg_catalog.pg_cursor() WHERE NOT is_holdable AND name <> '' AND name NOT LIKE 'guesthand%'"
	// 2615 is the OID of pg_namespace. The query uses pg_depend because pg_class has no index that begins with the
	// schema.
	ownTemporary  = "pg_catalog.pg_depend WHERE refclassid = 2615 AND refobjid = pg_catalog.pg_my_temp_schema()"
	hasTempSchema = "pg_catalog.pg_my_temp_schema() <> '0'"
	synchronous   = "pg_catalog.current_setting('synchronous_commit')"
)

var inspectQueries = []string{
	"SELECT " + catalogVersion + ", " + synchronous + ", " + hasTempSchema + ", EXISTS (SELECT FROM pg_catalog.pg_cursor() WHERE is_holdable)",
	`SELECT CASE objsubid WHEN 1 THEN pg_catalog.format('%L::int8', classid::int8 << 32 | objid::int8)
		ELSE pg_catalog.format('%L::int4, %L::int4', classid::int4, objid::int4) END, mode = 'ShareLock' FROM ` + ownLocks,
	"SELECT name FROM " + ownCursors,
	// List the temporary objects, except the sequences of serial columns, which are dropped with their tables.
	`SELECT objid, (SELECT relname FROM pg_catalog.pg_class c WHERE c.tableoid = classid AND c.oid = objid AND relkind IN ('r', 'p')) FROM ` +
		ownTemporary + ` AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend o, pg_catalog.pg_sequence
			WHERE o.classid = pg_depend.classid AND o.objid = pg_depend.objid AND seqrelid = o.objid AND o.deptype IN ('a', 'i'))`,
}

// inspectSession runs the statements in first, and then asks the server which leftovers the session has.
func (d *database) inspectSession(ctx context.Context, conn *pool.Conn, first ...string) (l leftovers, err error) {
	answers, err := conn.Query(ctx, slices.Concat(first, inspectQueries)...)
	if err != nil {
		return l, err
	}
	answers = answers[len(first):]
	head := answers[0].Rows[0]
	if isTrue(head[2]) {
		d.temporary.Store(true)
	}
	l = leftovers{synchronous: string(head[1]), held: isTrue(head[3]), tables: map[string]string{}, temporary: len(answers[3].Rows)}
	for _, row := range answers[1].Rows {
		l.locks = append(l.locks, lock{key: string(row[0]), shared: isTrue(row[1])})
	}
	for _, row := range answers[2].Rows {
		l.cursors = append(l.cursors, string(row[0]))
	}
	for _, row := range answers[3].Rows {
		if row[1] != nil {
			l.tables[string(row[0])] = string(row[1])
		}
	}
	l.catalog, err = d.catalogAt(ctx, conn, string(head[0]))
	return l, err
}

// none reports whether the session has no leftovers, so that a guard query would have succeeded.
func (l *leftovers) none() bool {
	return len(l.locks)+len(l.cursors)+l.temporary == 0 && l.synchronous == l.catalog.synchronous
}

// guardText appears in the error of a guard query. It tells readers of the server's log that the error is harmless.
const guardText = "guesthand: not a fault; the host takes a closer look at this session"

// guard returns a query that fails if the session has leftovers, and so needs inspectSession. After a failure the
// server skips the following statements, so the guest's statements can safely go in the same round trip. If verify is
// true, the query also fails if the catalog's version has changed.
func (d *database) guard(c *catalog, verify bool) string {
	temporary := hasTempSchema // this test is much cheaper, but stays true once a connection has had a temporary object
	if d.temporary.Load() {
		temporary = "EXISTS (SELECT FROM " + ownTemporary + ")"
	}
	found := "EXISTS (SELECT FROM " + ownLocks + ") OR EXISTS (SELECT FROM " + ownCursors + ") OR " + temporary + " OR " +
		synchronous + " <> " + pool.Quote(c.synchronous)
	if verify {
		found += " OR " + catalogVersion + " <> " + pool.Quote(c.version)
	}
	return "SELECT (CASE WHEN " + found + " THEN '" + guardText + "' END)::int"
}

// unitID identifies one transaction of the guest (a unit): the client, and the number of the transaction on that
// client.
type unitID struct {
	client *client
	unit   int
}

// closeCursors returns the statements that close the cursors whose guest transactions have ended.
func (t *transaction) closeCursors(names []string) (all []string) {
	open := map[string]unitID{}
	for _, name := range names {
		of := cmp.Or(t.cursors[name], t.last.unitID)
		if of.client.units == of.unit && !of.client.closed {
			open[name] = of
		} else {
			all = append(all, "CLOSE "+pgx.Identifier{name}.Sanitize())
		}
	}
	t.cursors = open
	return all
}

// tempTable is a temporary table in the run's transaction.
type tempTable struct {
	client *client // the client that has created the table
	fate   statement.Fate
}

// endTables returns the statements that drop or empty temporary tables, as a real COMMIT would by their ON COMMIT
// clauses. made has the tables that the guest's last transaction may have created.
func (t *transaction) endTables(l *leftovers, made map[string]statement.Fate) (all []string, err error) {
	var dropped, emptied []string
	left := map[string]tempTable{}
	for _, oid := range slices.Sorted(maps.Keys(l.tables)) {
		name := l.tables[oid]
		one, known := t.tables[oid]
		if !known {
			one = tempTable{t.last.client, cmp.Or(t.last.effects.Tables[name], made[name], made[statement.Computed], l.catalog.fateOf(name))}
		}
		quoted := pgx.Identifier{"pg_temp", name}.Sanitize()
		switch {
		case one.client != t.last.client && one.fate == statement.Kept && made[name] != 0:
			return nil, refuse("two connections of this run create the temporary table %s, but with transaction = true they share "+
				"one session; use one connection, or ON COMMIT DROP", name)
		case one.fate == statement.Dropped, one.client.closed:
			dropped = append(dropped, quoted)
			continue
		case one.fate == statement.Emptied:
			emptied = append(emptied, quoted)
		case one.fate != statement.Kept:
			return nil, refuse("the host cannot tell what a commit does with the temporary table %s, because functions create it in "+
				"several ways; drop it before the transaction ends, or give it a name of its own", name)
		}
		left[oid] = one
	}
	t.tables = left
	switch len(dropped) {
	case 0:
	case l.temporary:
		// All temporary objects are dropped. Unlike DROP TABLE, DISCARD TEMP also works for tables that a SECURITY
		// DEFINER function owns.
		all = append(all, "DISCARD TEMP")
	default:
		all = append(all, fmt.Sprintf("DROP TABLE %s CASCADE", strings.Join(dropped, ", ")))
	}
	if len(emptied) > 0 {
		all = append(all, "TRUNCATE "+strings.Join(emptied, ", "))
	}
	return all, nil
}

// fateOf returns what a commit does with a temporary table that none of the statement's known functions creates. It
// considers all functions of the database, because dynamic SQL may have called any of them.
func (c *catalog) fateOf(table string) (fate statement.Fate) {
	for _, function := range c.functions {
		fate |= function.Tables[table]
	}
	return cmp.Or(fate, statement.Kept)
}
