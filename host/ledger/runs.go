package ledger

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"log/slog"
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
	rows, err := r.plain(ctx)
	if err != nil {
		return nil, err
	}
	if rows, err = r.packed(ctx, rows); err != nil {
		return nil, err
	}
	rows = latest(rows, f.limit())
	if f.ID == "" && !f.Logged {
		for i := range rows {
			rows[i].Log = ""
		}
	}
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
}

// latest sorts rows, latest finished first, and cuts them to limit.
func latest(rows []Row, limit int) []Row {
	slices.SortStableFunc(rows, func(a, b Row) int { return b.Finished.Compare(a.Finished) })
	return rows[:min(limit, len(rows))]
}

// plain reads rows from the table runs.
func (r *reader) plain(ctx context.Context) ([]Row, error) {
	where, args := conditions(r.f)
	args = append(append([]any{r.f.maxResult()}, args...), r.f.limit())
	rows, err := r.tx.QueryContext(ctx,
		"SELECT "+r.store.selected+" FROM runs"+where+" ORDER BY finished DESC, n DESC LIMIT ?", args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var list []Row
	for rows.Next() {
		var row Row
		var started sql.NullInt64
		var finished int64
		var cpu string // in ns; "" from an older host
		err := rows.Scan(&row.ID, &row.Queue, &row.Job, &row.Attempt, &row.Outcome, &row.Cause, &row.Code, &row.Delay,
			&row.Error, &row.Result, &started, &finished, &row.Settlement, &row.Digest, &row.Worker,
			&row.Failures, &row.Delays, &row.Log, &row.Key, &row.Customer, &row.Awaits, &row.Name, &cpu)
		if err != nil {
			return nil, err
		}
		ns, err := strconv.ParseInt(cmp.Or(cpu, "0"), 10, 64)
		if err != nil {
			return nil, err
		}
		row.CPU = time.Duration(ns)
		if started.Valid {
			row.Started = time.Unix(0, started.Int64).UTC()
		}
		row.Finished = fromUnixNano(finished)
		list = append(list, row)
	}
	return list, rows.Err()
}

// conditions returns the filter as SQL. It picks the index of the column that most likely selects
// the fewest rows. SQLite itself may pick another one and then read millions of rows of the same
// queue; a + before a column's name stops it from using that column's index.
func conditions(f Filter) (where string, args []any) {
	index := "outcome"
	switch {
	case f.ID != "":
		index = "id"
	case f.again:
		index = "" // the index runs_again
	case f.Outcome != "" && f.Outcome != abi.Success.String():
	case f.Job != "":
		index = "job"
	case f.Queue != "":
		index = "queue"
	}
	var parts []string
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
		parts = append(parts, "log != ''")
	}
	if f.Failed {
		parts = append(parts, "+outcome IN ('"+strings.Join(failures, "', '")+"')")
	}
	if f.Dead {
		parts = append(parts, "settlement = '"+DeadLettered+"'")
	}
	if f.Text != "" {
		var searches []string
		for _, column := range []string{"id", "key", "error", "customer", "awaits", "name"} {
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

// packed adds rows from blocks, latest blocks first. It stops when no earlier block can have a row
// that belongs to the result.
func (r *reader) packed(ctx context.Context, rows []Row) ([]Row, error) {
	query, args := "SELECT n, last, names, NULL FROM blocks WHERE last >= ?", []any{unixNano(r.f.Since)}
	if r.f.ID != "" {
		query = "SELECT n, last, names, ids FROM blocks JOIN block_rows USING (n) WHERE last >= ?"
		if r.store.version >= 3 {
			query, args = query+" AND ? BETWEEN low_id AND high_id", append(args, r.f.ID)
		}
	}
	if !r.f.Before.IsZero() {
		query, args = query+" AND first < ?", append(args, r.f.Before.UnixNano())
	}
	if r.f.again || r.f.Failed || r.f.Dead || r.f.Outcome != "" && r.f.Outcome != abi.Success.String() {
		query += " AND successes = 0"
	}
	blocks, err := r.tx.QueryContext(ctx, query+" ORDER BY last DESC, n DESC", args...)
	if err != nil {
		return nil, err
	}
	defer blocks.Close()
	id := hashID(r.f.ID)
	for blocks.Next() {
		var n, last int64
		var names string
		var ids []byte
		if err := blocks.Scan(&n, &last, &names, &ids); err != nil {
			return nil, err
		}
		if len(rows) >= r.f.limit() {
			rows = latest(rows, r.f.limit())
			if unixNano(rows[len(rows)-1].Finished) > last {
				break
			}
		}
		if r.f.ID != "" && !mayHave(ids, id) {
			continue
		}
		found, err := r.block(ctx, n, names)
		if err != nil {
			return nil, err
		}
		rows = append(rows, found...)
	}
	return rows, blocks.Err()
}

// block returns a block's matching rows, last written first.
func (r *reader) block(ctx context.Context, n int64, names string) ([]Row, error) {
	if ok, err := named(r.f, names); err != nil || !ok {
		return nil, err
	}
	rows, err := r.unpacked(ctx, n)
	rows = slices.DeleteFunc(rows, func(row Row) bool { return !r.f.matches(&row) })
	for i := range rows {
		if len(rows[i].Result) > r.f.maxResult() {
			rows[i].Result = nil
		}
	}
	slices.Reverse(rows)
	return rows, err
}

// unpacked returns all rows of a block, or none if it is damaged.
func (r *reader) unpacked(ctx context.Context, n int64) ([]Row, error) {
	var data []byte
	if err := r.tx.QueryRowContext(ctx, "SELECT rows FROM block_rows WHERE n = ?", n).Scan(&data); err != nil {
		return nil, err
	}
	rows, err := unpack(data)
	if err != nil {
		// The other blocks can still be read.
		r.log.Warn("could not read a block of the ledger, leaving out its runs", "block", n, "error", err)
		return nil, nil
	}
	return rows, nil
}

// named reports whether a block may have rows with the filter's queue, job and outcome.
func named(f Filter, names string) (bool, error) {
	if f.Queue == "" && f.Job == "" && f.JobPrefix == "" && f.Outcome == "" && !f.again && !f.Failed {
		return true, nil
	}
	var list []name
	if err := json.Unmarshal([]byte(names), &list); err != nil {
		return false, err
	}
	return slices.ContainsFunc(list, func(n name) bool {
		return (f.Queue == "" || f.Queue == n.Queue) && (f.Job == "" || f.Job == n.Job) && strings.HasPrefix(n.Job, f.JobPrefix) &&
			(f.Outcome == "" || f.Outcome == n.Outcome) && (!f.again || mayRunAgain(n.Outcome)) &&
			(!f.Failed || slices.Contains(failures, n.Outcome))
	}), nil
}
