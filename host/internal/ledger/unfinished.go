package ledger

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
)

// mayRunAgain reports whether a message may run again after a run with this outcome. An unconfirmed
// success does not count: it is most likely settled.
func mayRunAgain(outcome string) bool { return outcome != abi.Success.String() }

// runsAgain reports whether the message was to run again after this row.
func (r *Row) runsAgain() bool {
	switch r.Settlement {
	case Retried, Delayed, None, Failed:
		return mayRunAgain(r.Outcome)
	}
	return false
}

// inQueue names a message. Two queues or two jobs may have the same id.
type inQueue struct{ queue, job, id string }

func (r *Row) message() inQueue { return inQueue{r.Queue, r.Job, r.ID} }

// Unfinished returns the last row of each message that was to run again and, according to the
// ledger, has not done so yet. It only considers as many of the latest rows as the filter's limit.
// The latest finished rows come first.
func (l *Ledger) Unfinished(ctx context.Context, f Filter) ([]Row, error) {
	if l == nil {
		return nil, nil
	}
	if err := l.Flush(ctx); err != nil && ctx.Err() != nil {
		return nil, ctx.Err()
	}
	f.again = true
	s := l.store.Load()
	rows, err := l.unfinished(ctx, s, f)
	if err != nil {
		l.damaged(s, err)
		return nil, fmt.Errorf("read ledger: %w", err)
	}
	return rows, nil
}

func (l *Ledger) unfinished(ctx context.Context, s *store, f Filter) ([]Row, error) {
	tx, err := s.read.BeginTx(ctx, &sql.TxOptions{ReadOnly: true})
	if err != nil {
		return nil, err
	}
	defer tx.Rollback() //nolint:errcheck // nothing to undo after reading
	r := reader{tx: tx, f: f, store: s, log: l.log}
	rows, err := r.plain(ctx)
	if err == nil {
		rows, err = r.packed(ctx, rows)
	}
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	rows = latest(rows, f.limit())
	ends := map[inQueue]time.Time{} // finishing time of each message's latest row
	for _, row := range rows {
		if row.runsAgain() && row.Finished.After(ends[row.message()]) {
			ends[row.message()] = row.Finished
		}
	}
	if err := r.later(ctx, ends); err != nil {
		return nil, err
	}
	var last []Row
	for _, row := range rows {
		if end, ok := ends[row.message()]; ok && end.Equal(row.Finished) && row.runsAgain() {
			last = append(last, row)
			delete(ends, row.message()) // each message once
		}
	}
	return last, nil
}

// later looks for later rows of the same messages and updates their finishing times in ends.
func (r *reader) later(ctx context.Context, ends map[inQueue]time.Time) error {
	if len(ends) == 0 {
		return nil
	}
	args := make([]any, 0, len(ends))
	first := time.Time{}
	for m, t := range ends {
		args = append(args, m.id)
		if first.IsZero() || t.Before(first) {
			first = t
		}
	}
	query := "SELECT id, queue, job, max(finished) FROM runs WHERE id IN (?" + strings.Repeat(", ?", len(args)-1) + ") GROUP BY id, queue, job"
	rows, err := r.tx.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		var m inQueue
		var finished int64
		if err := rows.Scan(&m.id, &m.queue, &m.job, &finished); err != nil {
			return err
		}
		if end, ok := ends[m]; ok && fromUnixNano(finished).After(end) {
			ends[m] = fromUnixNano(finished)
		}
	}
	if err := rows.Err(); err != nil {
		return err
	}
	return r.laterPacked(ctx, ends, first)
}

// laterPacked does the same for packed rows. It skips blocks of plain successes, because those have
// only first attempts.
func (r *reader) laterPacked(ctx context.Context, ends map[inQueue]time.Time, first time.Time) error {
	blocks, err := r.tx.QueryContext(ctx,
		"SELECT n, last, ids FROM blocks JOIN block_rows USING (n) WHERE successes = 0 AND last >= ?", first.UnixNano())
	if err != nil {
		return err
	}
	defer blocks.Close()
	type message struct {
		hash uint64
		end  int64
	}
	messages := make([]message, 0, len(ends))
	for m, t := range ends {
		messages = append(messages, message{hashID(m.id), t.UnixNano()})
	}
	for blocks.Next() {
		var n, last int64
		var ids sql.RawBytes
		if err := blocks.Scan(&n, &last, &ids); err != nil {
			return err
		}
		if !slices.ContainsFunc(messages, func(m message) bool { return m.end <= last && mayHave(ids, m.hash) }) {
			continue
		}
		rows, err := r.unpacked(ctx, n)
		if err != nil {
			return err
		}
		for _, row := range rows {
			if t, ok := ends[row.message()]; ok && row.Finished.After(t) {
				ends[row.message()] = row.Finished
			}
		}
	}
	return blocks.Err()
}
