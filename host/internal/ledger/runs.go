package ledger

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
)

// Runs returns the rows that a filter selects, latest finished first. It includes everything that
// was recorded before the call, unless writing fails at the moment.
func (l *Ledger) Runs(ctx context.Context, f Filter) ([]Row, error) {
	if l == nil {
		return nil, nil
	}
	if err := l.Flush(ctx); err != nil && ctx.Err() != nil {
		return nil, ctx.Err()
	} // any other error is the writer's, and logged: what is in the file can be read
	s := l.store.Load()
	rows, err := l.runs(ctx, s, f)
	if err != nil {
		l.damaged(s, err)
		return nil, fmt.Errorf("read ledger: %w", err)
	}
	return rows, nil
}

func (l *Ledger) runs(ctx context.Context, s *store, f Filter) ([]Row, error) {
	// One transaction sees one state of the file. It also uses only one connection, so readers
	// cannot block each other while each waits for a second one.
	tx, err := s.read.BeginTx(ctx, &sql.TxOptions{ReadOnly: true})
	if err != nil {
		return nil, err
	}
	defer tx.Rollback() //nolint:errcheck // nothing to undo after reading
	r := reader{tx: tx, f: f, store: s, log: l.log}
	var rows []Row
	if f.deep() {
		r.query = newQuery(f.Text)
		rows, err = r.search(ctx)
	} else if rows, err = r.plain(ctx); err == nil {
		rows, err = r.packed(ctx, rows)
	}
	if err != nil {
		return nil, err
	}
	rows = latest(rows, f.limit())
	dropRepeatedMessages(rows)
	return rows, nil
}

// damaged tells the writer about an error if the file is damaged, so that it starts a new one.
func (l *Ledger) damaged(s *store, err error) {
	if !corrupt(err) || l.o.ReadOnly {
		return
	}
	select {
	case l.damage <- damage{s, err}:
	default: // it knows already
	}
}

// reader holds the state of one search.
type reader struct {
	tx    *sql.Tx
	f     Filter
	store *store
	log   *slog.Logger
	query *query // nil unless the search is deep
	whole bool   // plain rows have all their parts, whatever the filter asks for
	floor int64  // the result is full of rows that have finished at this time or later; 0 while it has room
}

// enough reports whether rows that have finished at some time or earlier can be left out. It may drop such rows from rows.
func (r *reader) enough(rows *[]Row, finished int64) bool {
	if limit := r.f.limit(); len(*rows) > limit || (len(*rows) == limit && r.floor == 0) {
		*rows = latest(*rows, limit)
		r.floor = max(r.floor, unixNano((*rows)[limit-1].Finished))
	}
	return finished < r.floor
}

// latest sorts rows, latest finished first, and cuts them to limit.
func latest(rows []Row, limit int) []Row {
	slices.SortStableFunc(rows, func(a, b Row) int { return b.Finished.Compare(a.Finished) })
	return rows[:min(limit, len(rows))]
}

// plain reads rows from the table runs.
func (r *reader) plain(ctx context.Context) (list []Row, err error) {
	where, args := conditions(r.f)
	err = r.eachPlain(ctx, where+" ORDER BY finished DESC, n DESC LIMIT ?", append(args, r.f.limit()), func(row Row) {
		list = append(list, r.f.listed(row))
	})
	return list, err
}

// eachPlain calls use for each row that the end of a statement selects from the table runs.
func (r *reader) eachPlain(ctx context.Context, clauses string, args []any, use func(Row)) error {
	details := ", NULL, ''"
	if r.store.hasDetails && (r.f.withLinks() || r.f.deep() || r.whole) {
		details = ", CAST(x'01' || payload AS BLOB), details" // the driver cannot tell an empty value from NULL
	}
	maxResult := r.f.maxResult()
	if r.f.deep() {
		maxResult = math.MaxInt
	}
	rows, err := r.tx.QueryContext(ctx, "SELECT "+r.store.selected+details+" FROM runs"+clauses, append([]any{maxResult}, args...)...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		var row Row
		var started sql.NullInt64
		var finished int64
		var cpu string // in ns; "" from an older host
		var payload, extra sql.RawBytes
		err := rows.Scan(&row.ID, &row.Queue, &row.Job, &row.Attempt, &row.Outcome, &row.Cause, &row.Code, &row.Delay,
			&row.Error, &row.Result, &started, &finished, &row.Settlement, &row.Digest, &row.Worker,
			&row.Failures, &row.Delays, &row.Log, &row.Key, &row.Customer, &row.Awaits, &row.Name, &cpu,
			&row.Tree, &row.Alias, &payload, &extra)
		if err != nil {
			return err
		}
		ns, err := strconv.ParseInt(cmp.Or(cpu, "0"), 10, 64)
		if err != nil {
			return err
		}
		if len(payload) > 0 {
			payload = payload[1:]
		}
		if err := row.SetDetails(payload, extra); err != nil {
			return fmt.Errorf("the details of a run of %.100q: %w", row.ID, err)
		}
		row.CPU = time.Duration(ns)
		if started.Valid {
			row.Started = time.Unix(0, started.Int64).UTC()
		}
		row.Finished = fromUnixNano(finished)
		use(row)
	}
	return rows.Err()
}

// conditions returns the filter as SQL. It picks the index of the column that most likely selects
// the fewest rows. SQLite itself may pick another one and then read millions of rows of the same
// queue; a + before a column's name stops it from using that column's index.
func conditions(f Filter) (where string, args []any) {
	index := "outcome"
	switch {
	case f.ID != "":
		index = "id"
	case f.again, f.Logged, f.Tree != "":
		index = "" // the index runs_again, runs_logged or runs_tree
	case f.Outcome != "" && f.Outcome != abi.Success.String():
	case f.Job != "":
		index = "job"
	case f.Queue != "":
		index = "queue"
	}
	var parts []string
	if f.OrAlias && f.ID != "" {
		parts = append(parts, "(id = ? OR (alias = ? AND alias != ''))")
		args = append(args, f.ID, f.ID)
		f.ID = ""
	}
	if f.Tree != "" {
		parts = append(parts, "tree = ? AND tree != ''")
		args = append(args, f.Tree)
	}
	for _, c := range []struct{ column, value string }{
		{"queue", f.Queue}, {"job", f.Job}, {"outcome", f.Outcome}, {"id", f.ID}, {"customer", f.Customer},
	} {
		if c.value != "" {
			if c.column != index {
				c.column = "+" + c.column
			}
			parts = append(parts, c.column+" = ?")
			args = append(args, c.value)
		}
	}
	if f.JobPrefix != "" {
		parts = append(parts, "instr(job, ?) = 1")
		args = append(args, f.JobPrefix)
	}
	if !f.Since.IsZero() {
		parts = append(parts, "finished >= ?")
		args = append(args, f.Since.UnixNano())
	}
	if !f.Before.IsZero() {
		parts = append(parts, "finished < ?")
		args = append(args, f.Before.UnixNano())
	}
	if f.again {
		parts = append(parts, again)
	}
	if f.Logged {
		parts = append(parts, f.logCondition())
	}
	if f.Failed {
		parts = append(parts, "+outcome IN ('"+strings.Join(failures, "', '")+"')")
	}
	if f.Dead {
		parts = append(parts, "settlement = '"+DeadLettered+"'")
	}
	if f.Text != "" {
		var searches []string
		for _, column := range []string{"id", "key", "error", "customer", "awaits", "name", "alias"} {
			searches = append(searches, "instr(lower("+column+"), lower(?))")
			args = append(args, f.Text)
		}
		parts = append(parts, "("+strings.Join(searches, " OR ")+")")
	}
	if len(parts) == 0 {
		return "", nil
	}
	return " WHERE " + strings.Join(parts, " AND "), args
}
