package ledger

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/guesthand/guesthand/abi"
)

// This file reads the rows of blocks. pack.go and details.go describe their layout.

// packed adds rows from blocks, latest blocks first. It stops when no earlier block can have a row
// that belongs to the result.
func (r *reader) packed(ctx context.Context, rows []Row) ([]Row, error) {
	err := r.eachBlock(ctx, func(n, last int64) (more bool, err error) {
		if r.enough(&rows, last) {
			return false, nil
		}
		b, err := r.readBlock(ctx, n, r.f.withLogs(), r.f.withLinks())
		if err != nil {
			return false, err
		}
		found, damage := r.matching(b)
		r.noteDamage(n, damage)
		rows = append(rows, found...)
		return true, nil
	})
	return rows, err
}

// eachBlock calls use for each block that may have matching rows, the latest first, until use wants no more.
func (r *reader) eachBlock(ctx context.Context, use func(n, last int64) (more bool, err error)) error {
	query, args := "SELECT n, last, names, NULL FROM blocks WHERE last >= ?", []any{unixNano(r.f.Since)}
	sought := cmp.Or(r.f.ID, r.f.Tree)
	if sought != "" {
		query = "SELECT n, last, names, ids FROM blocks JOIN block_rows USING (n) WHERE last >= ?"
		if r.f.ID != "" && r.store.version >= 3 {
			query, args = query+" AND ? BETWEEN low_id AND high_id", append(args, r.f.ID)
		}
	}
	if !r.f.Before.IsZero() {
		query, args = query+" AND first < ?", append(args, r.f.Before.UnixNano())
	}
	if r.f.again || r.f.Failed || r.f.Dead || r.f.Outcome != "" && r.f.Outcome != abi.Success.String() {
		query += " AND successes = 0"
	}
	if r.f.Logged && r.store.hasDetails {
		query += " AND (successes = 0 OR (SELECT length(logs) FROM block_rows AS b WHERE b.n = blocks.n) > 0)"
	}
	blocks, err := r.tx.QueryContext(ctx, query+" ORDER BY last DESC, n DESC", args...)
	if err != nil {
		return err
	}
	defer blocks.Close()
	id := hashID(sought)
	for blocks.Next() {
		var n, last int64
		var names string
		var ids []byte
		if err := blocks.Scan(&n, &last, &names, &ids); err != nil {
			return err
		}
		if last < r.floor {
			return nil
		}
		if sought != "" && !mayHave(ids, id) {
			continue
		}
		if ok, err := named(r.f, names); err != nil {
			return err
		} else if !ok {
			continue
		}
		if more, err := use(n, last); err != nil || !more {
			return err
		}
	}
	return blocks.Err()
}

// block is the columns of a block. logs and details are nil if it has none, or if they were not read.
type block struct{ rows, logs, details []byte }

func (r *reader) readBlock(ctx context.Context, n int64, withLogs, withDetails bool) (b block, err error) {
	column := func(name string, wanted bool) string {
		if wanted && r.store.hasDetails {
			return ", " + name
		}
		return ", NULL"
	}
	err = r.tx.QueryRowContext(ctx, "SELECT rows"+column("logs", withLogs)+column("details", withDetails)+" FROM block_rows WHERE n = ?", n).
		Scan(&b.rows, &b.logs, &b.details)
	return b, err
}

// unpack returns the block's rows, and the details of the wanted ones.
func (b block) unpack(wanted func(*Row) bool) ([]Row, error) {
	rows, err := unpack(b.rows)
	if err == nil {
		err = unpackLogs(rows, b.logs)
	}
	if err == nil {
		err = unpackDetails(rows, b.details, wanted)
	}
	if err != nil {
		return nil, err
	}
	return rows, nil
}

// matching returns a block's matching rows, last written first, or an error if the block is damaged.
func (r *reader) matching(b block) ([]Row, error) {
	f := r.f
	if r.query != nil {
		f.Text = ""
	}
	rows, err := b.unpack(f.matches)
	if err != nil {
		return nil, err
	}
	var found []Row
	for i := len(rows) - 1; i >= 0; i-- {
		if row := &rows[i]; f.matches(row) && (r.query == nil || r.query.finds(row)) {
			found = append(found, r.f.listed(*row))
		}
	}
	return found, nil
}

// unpacked returns all rows of a block without their details, or none if it is damaged.
func (r *reader) unpacked(ctx context.Context, n int64) ([]Row, error) {
	b, err := r.readBlock(ctx, n, false, false)
	if err != nil {
		return nil, err
	}
	rows, damage := unpack(b.rows)
	r.noteDamage(n, damage)
	return rows, nil
}

// noteDamage only logs the error of a block, if there is one, because the other blocks can still be read.
func (r *reader) noteDamage(n int64, err error) {
	if err != nil {
		r.log.Warn("could not read a block of the ledger, leaving out its runs", "block", n, "error", err)
	}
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
