package pghistory

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// This file bounds what a plan's customer adds in a day, on all hosts together. Its further runs are only counted.

// sharesTables needs no new format, because older hosts can ignore it. A host makes the tables if they are not there.
const sharesTables = `
-- How many bytes a customer has added in a day. The account is a digest of both, so that it can outlast an erasure.
CREATE TABLE IF NOT EXISTS {schema}.shares (
	account text COLLATE "C" PRIMARY KEY,
	day     timestamptz NOT NULL,
	bytes   bigint NOT NULL
);

-- The runs that were only counted, because their customer had used its share of the day.
CREATE TABLE IF NOT EXISTS {schema}.counted (
	customer  text COLLATE "C" NOT NULL,
	day       timestamptz NOT NULL,
	queue     text COLLATE "C" NOT NULL,
	job       text COLLATE "C" NOT NULL,
	worker    text COLLATE "C" NOT NULL,
	runs      bigint NOT NULL,
	first_run timestamptz NOT NULL,
	last_run  timestamptz NOT NULL,
	PRIMARY KEY (customer, day, queue, job, worker)
);
`

// customersPart is the part of Max that one customer can fill in all kept days. Half-empty pages can double that on the disk.
const customersPart = 4

// Share returns how many bytes a plan's customer may add in a day, or 0 without Max. Today is kept beside the days of Keep.
func (o Options) Share() int64 {
	days := (o.Keep+oneDay-1)/oneDay + 1
	return o.Max / customersPart / int64(days)
}

func accountOf(day time.Time, customer string) string {
	sum := sha256.Sum256([]byte(day.Format(dayInName) + customer))
	return hex.EncodeToString(sum[:16])
}

// share is a row of shares.
type share struct {
	Account string    `json:"account"`
	Day     time.Time `json:"day"`
	Bytes   int64     `json:"bytes"`
}

// Counted is some runs of one job that were only counted.
type Counted struct {
	Customer string    `json:"customer"`
	Queue    string    `json:"queue"`
	Job      string    `json:"job"`
	Runs     int64     `json:"runs"`
	First    time.Time `json:"first_run"`
	Last     time.Time `json:"last_run"`
}

// Add takes in further runs.
func (c *Counted) Add(more Counted) {
	if c.Runs == 0 || more.First.Before(c.First) {
		c.First = more.First
	}
	c.Runs += more.Runs
	c.Last = clock.Later(c.Last, more.Last)
}

// limitShares returns the rows that fit into the shares of their customers, and counts the others.
func (s *Store) limitShares(ctx context.Context, tx pgx.Tx, rows []ledger.Row) (kept []ledger.Row, err error) {
	if s.o.Max == 0 || s.o.Texts == nil {
		return rows, nil
	}
	var all []*share
	byAccount, ofRow := map[string]*share{}, map[int]*share{}
	for i := range rows {
		if _, limited := s.o.Texts(&rows[i]); limited {
			day := rows[i].Finished.UTC().Truncate(oneDay)
			account := accountOf(day, rows[i].Customer)
			if byAccount[account] == nil {
				byAccount[account] = &share{Account: account, Day: day}
				all = append(all, byAccount[account])
			}
			ofRow[i] = byAccount[account]
		}
	}
	if all == nil {
		return rows, nil
	}
	if err := s.makeTable(ctx, tx, "shares", sharesTables); err != nil {
		return nil, err
	}
	const given = "jsonb_to_recordset($1) AS a (account text, day timestamptz, bytes bigint)"
	// This locks the rows in the same order on each host.
	found, err := tx.Query(ctx, s.sql("INSERT INTO {schema}.shares AS old (account, day, bytes) SELECT account, day, 0 FROM "+given+
		` ORDER BY account COLLATE "C" ON CONFLICT (account) DO UPDATE SET bytes = old.bytes RETURNING account, bytes`), all)
	if err != nil {
		return nil, err
	}
	var used share
	_, err = pgx.ForEachRow(found, []any{&used.Account, &used.Bytes}, func() error {
		byAccount[used.Account].Bytes = used.Bytes
		return nil
	})
	if err != nil {
		return nil, err
	}
	var beyond []*ledger.Row
	for i := range rows {
		if own := ofRow[i]; own != nil {
			size, err := storedBytes(&rows[i])
			if err != nil {
				return nil, err
			}
			if own.Bytes+size > s.o.Share() {
				beyond = append(beyond, &rows[i])
				continue
			}
			own.Bytes += size
		}
		kept = append(kept, rows[i])
	}
	if _, err := tx.Exec(ctx, s.sql("UPDATE {schema}.shares AS s SET bytes = a.bytes FROM "+given+" WHERE s.account = a.account"), all); err != nil {
		return nil, err
	}
	return kept, s.count(ctx, tx, beyond)
}

// storedBytes returns about how much room a run takes. A customer chooses some of the names, and the indexes have them again.
func storedBytes(r *ledger.Row) (int64, error) {
	values, err := valuesOf(nil, r)
	return bytesOf(values) + int64(len(r.ID)+len(r.Job)+len(r.Customer)+len(r.Alias)), err
}

// count adds runs to the table counted. The caller has locked their shares, so no other host adds to the same rows.
func (s *Store) count(ctx context.Context, tx pgx.Tx, runs []*ledger.Row) error {
	type row struct {
		Counted
		Day    time.Time `json:"day"`
		Worker string    `json:"worker"`
	}
	var all []*row
	known := map[row]*row{}
	for _, r := range runs {
		key := row{Counted{Customer: r.Customer, Queue: r.Queue, Job: r.Job}, r.Finished.UTC().Truncate(oneDay), name(r.Worker)}
		if known[key] == nil {
			known[key] = new(key)
			all = append(all, known[key])
		}
		at := r.Finished.Truncate(time.Microsecond)
		known[key].Add(Counted{Runs: 1, First: at, Last: at})
	}
	if all == nil {
		return nil
	}
	_, err := tx.Exec(ctx, s.sql(`INSERT INTO {schema}.counted AS old SELECT * FROM jsonb_populate_recordset(NULL::{schema}.counted, $1)
		ON CONFLICT (customer, day, queue, job, worker) DO UPDATE SET runs = old.runs + excluded.runs,
		first_run = least(old.first_run, excluded.first_run), last_run = greatest(old.last_run, excluded.last_run)`), all)
	return err
}

// maxCounted is the most jobs that Counted returns.
const maxCounted = 10_000

// Counted returns the jobs of a filter whose runs were only counted, the largest first. The numbers are those of the whole days
// that have such runs in the filter's period.
func (s *Store) Counted(ctx context.Context, f ledger.Filter) (all []Counted, err error) {
	var q conditions
	q.equal("customer", name(f.Customer))
	q.equal("queue", name(f.Queue))
	q.equal("job", name(f.Job))
	q.where("starts_with(job, ?)", Text(f.JobPrefix))
	q.where("last_run >= ?", clock.Later(f.Since, time.Now().Add(-s.o.Keep)))
	q.timed("first_run < ?", f.Before)
	query := s.sql("SELECT customer, queue, job, sum(runs)::bigint AS n, min(first_run), max(last_run) FROM {schema}.counted") + q.clause() +
		" GROUP BY customer, queue, job ORDER BY n DESC, customer LIMIT " + q.parameter(maxCounted)
	err = s.read(ctx, listTime, func(ctx context.Context, tx pgx.Tx) error {
		if has, err := s.hasTable(ctx, tx, "shares"); !has || err != nil {
			return err
		}
		rows, err := tx.Query(ctx, query, q.args...)
		if err == nil {
			all, err = pgx.CollectRows(rows, pgx.RowToStructByPos[Counted])
		}
		return err
	})
	return all, err
}

// forgetShares deletes the counts of an erasure's runs. With renew, the customer's name also gets its shares of some days back.
func (s *Store) forgetShares(ctx context.Context, e Erasure, renew days) error {
	return s.write(ctx, func(ctx context.Context, tx pgx.Tx) error {
		if has, err := s.hasTable(ctx, tx, "shares"); !has || err != nil {
			return err
		}
		var accounts []string
		for _, day := range renew {
			accounts = append(accounts, accountOf(day, name(e.Customer)))
		}
		if err := s.deleteIfAny(ctx, tx, " FROM {schema}.shares WHERE account = ANY ($1)", accounts); err != nil {
			return err
		}
		var q conditions
		q.where("customer = ? AND first_run <= ?", name(e.Customer), e.Until)
		if e.Workers != nil {
			q.where("worker = ANY (?)", e.Workers)
		}
		chosen := s.sql(" FROM {schema}.counted") + q.clause()
		rows, err := tx.Query(ctx, "SELECT queue, job, count(*)"+chosen+" GROUP BY queue, job", q.args...)
		if err != nil {
			return err
		}
		groups, err := pgx.CollectRows(rows, pgx.RowToStructByPos[group])
		groups = slices.DeleteFunc(groups, func(g group) bool { return !e.Covers(g.Queue, g.Job) })
		if len(groups) == 0 || err != nil {
			return err
		}
		_, err = tx.Exec(ctx, "DELETE"+chosen+` AND (queue, job) IN (SELECT "Queue", "Job" FROM jsonb_to_recordset(`+q.parameter(groups)+
			`) AS g ("Queue" text, "Job" text))`, q.args...)
		return err
	})
}
