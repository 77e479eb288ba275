package sql

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// leftovers is what a session of the server has, whichever statement, function or trigger has made it.
type leftovers struct {
	catalog     *catalog
	synchronous string // synchronous_commit
	locks       []lock
	cursors     []string          // without HOLD
	held        bool              // it has one with HOLD
	tables      map[string]string // the names of the temporary ones, by their OIDs
	temporary   int               // objects of any kind
}

// Where the server lists them. The portals of the host itself have no name, or its own.
const (
	ownLocks   = "pg_catalog.pg_lock_status() WHERE locktype = 'advisory' AND pid = pg_catalog.pg_backend_pid()"
	ownCursors = "pg_catalog.pg_cursor() WHERE NOT is_holdable AND name <> '' AND name NOT LIKE 'guesthand%'"
	// 2615 is pg_namespace. pg_class has no index that begins with the schema.
	ownTemporary  = "pg_catalog.pg_depend WHERE refclassid = 2615 AND refobjid = pg_catalog.pg_my_temp_schema()"
	hasTempSchema = "pg_catalog.pg_my_temp_schema() <> '0'"
	synchronous   = "pg_catalog.current_setting('synchronous_commit')"
)

var surveyQueries = []string{
	"SELECT " + catalogVersion + ", " + synchronous + ", " + hasTempSchema + ", EXISTS (SELECT FROM pg_catalog.pg_cursor() WHERE is_holdable)",
	`SELECT CASE objsubid WHEN 1 THEN pg_catalog.format('%L::int8', classid::int8 << 32 | objid::int8)
		ELSE pg_catalog.format('%L::int4, %L::int4', classid::int4, objid::int4) END, mode = 'ShareLock' FROM ` + ownLocks,
	"SELECT name FROM " + ownCursors,
	// The sequence of a serial column is a part of its table.
	`SELECT objid, (SELECT relname FROM pg_catalog.pg_class c WHERE c.tableoid = classid AND c.oid = objid AND relkind IN ('r', 'p')) FROM ` +
		ownTemporary + ` AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend o, pg_catalog.pg_sequence
			WHERE o.classid = pg_depend.classid AND o.objid = pg_depend.objid AND seqrelid = o.objid AND o.deptype IN ('a', 'i'))`,
}

// survey runs statements, and then asks what the session has.
func (d *database) survey(ctx context.Context, conn *pool.Conn, first ...string) (l leftovers, err error) {
	answers, err := conn.Query(ctx, slices.Concat(first, surveyQueries)...)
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

// none reports whether a guard would have let the session pass.
func (l *leftovers) none() bool {
	return len(l.locks)+len(l.cursors)+l.temporary == 0 && l.synchronous == l.catalog.synchronous
}

// guardText is for those who read the server's log.
const guardText = "guesthand: not a fault; the host takes a closer look at this session"

// guard returns a statement that fails if the session needs a survey. The server then skips the statements behind it. So
// those can go in the same round trip.
func (d *database) guard(c *catalog, verify bool) string {
	temporary := hasTempSchema // costs much less, but stays true for a connection's life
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

// cursor is the unit in which one was declared.
type cursor struct {
	client *client
	unit   int
}

// closeCursors returns the statements that close the cursors of units that have ended.
func (t *transaction) closeCursors(names []string) (all []string) {
	open := map[string]cursor{}
	for _, name := range names {
		of := cmp.Or(t.cursors[name], t.last.cursor)
		if of.client.units == of.unit && !of.client.closed {
			open[name] = of
		} else {
			all = append(all, "CLOSE "+pgx.Identifier{name}.Sanitize())
		}
	}
	t.cursors = open
	return all
}

// table is a temporary one.
type table struct {
	client *client // has created it
	fate   statement.Fate
}

// endTables returns the statements that do to temporary tables what a commit does. made has those that the last unit may have
// created.
func (t *transaction) endTables(l *leftovers, made map[string]statement.Fate) (all []string, err error) {
	var dropped, emptied []string
	left := map[string]table{}
	for _, oid := range slices.Sorted(maps.Keys(l.tables)) {
		name := l.tables[oid]
		one, known := t.tables[oid]
		if !known {
			one = table{t.last.client, cmp.Or(t.last.effects.Tables[name], made[name], made[statement.Computed], l.catalog.fateOf(name))}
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
	case l.temporary: // this also works for the tables of a function with SECURITY DEFINER
		all = append(all, "DISCARD TEMP")
	default:
		all = append(all, fmt.Sprintf("DROP TABLE %s CASCADE", strings.Join(dropped, ", ")))
	}
	if len(emptied) > 0 {
		all = append(all, "TRUNCATE "+strings.Join(emptied, ", "))
	}
	return all, nil
}

// fateOf is for a temporary table that no function in reach creates. A name in EXECUTE may have led to any other.
func (c *catalog) fateOf(table string) (fate statement.Fate) {
	for _, function := range c.functions {
		fate |= function.Tables[table]
	}
	return cmp.Or(fate, statement.Kept)
}
