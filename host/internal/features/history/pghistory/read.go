package pghistory

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

const (
	// listTime is how long a list may take, and searchTime a search for a text.
	listTime   = 10 * time.Second
	searchTime = 30 * time.Second
	// maxCandidates is the most rows of a query after the first.
	maxCandidates = 20_000
)

// ErrSlow means that a search was given up. Runs then returns what it has found so far.
var ErrSlow = errors.New("the search takes too long")

// Runs answers a filter as a ledger does. PostgreSQL finds candidates, and the ledger's own code decides about each.
func (s *Store) Runs(ctx context.Context, f ledger.Filter) ([]ledger.Row, error) {
	f.ID, f.Queue, f.Job, f.Customer, f.JobPrefix = name(f.ID), name(f.Queue), name(f.Job), name(f.Customer), Text(f.JobPrefix)
	selection := ledger.Select(f)
	limit := listTime
	if f.Text != "" {
		limit = searchTime
	}
	err := s.read(ctx, limit, func(reading context.Context, tx pgx.Tx) error {
		err := s.offerAll(reading, tx, f, selection)
		if err != nil && reading.Err() != nil && ctx.Err() == nil && f.Text != "" {
			return ErrSlow
		}
		return err
	})
	return selection.Rows(), err
}

func (s *Store) offerAll(ctx context.Context, tx pgx.Tx, f ledger.Filter, selection *ledger.Selection) error {
	all, err := s.days(ctx, tx)
	if err != nil {
		return err
	}
	if all = all.within(f.Since, f.Before); f.Text != "" {
		return s.search(ctx, tx, f, selection, all)
	}
	return s.offerSteps(ctx, tx, f, selection, all.steps(time.Time{}, stepDays))
}

func (s *Store) offerSteps(ctx context.Context, tx pgx.Tx, f ledger.Filter, selection *ledger.Selection, steps iter.Seq[period]) error {
	for p := range steps {
		if err := s.offer(ctx, tx, f, selection, p); err != nil || selection.Room() == 0 {
			return err
		}
	}
	return nil
}

// offer gives the selection its candidates of a period, the newest first.
func (s *Store) offer(ctx context.Context, tx pgx.Tx, f ledger.Filter, selection *ledger.Selection, p period) error {
	var last *ledger.Row
	for page := selection.Room(); selection.Room() > 0; page = min(8*page, maxCandidates) {
		q := candidates(f, selection)
		q.during(p)
		if last != nil {
			q.where("finished <= ?", last.Finished)
			q.where("(finished, nanos, id) < (?, ?, ?)", last.Finished, nanosOf(last.Finished), last.ID)
		}
		query := s.sql("SELECT "+selected(selection.Wanted())+" FROM {schema}.stored_runs") + q.clause() +
			" ORDER BY finished DESC, nanos DESC, id DESC LIMIT " + q.parameter(page)
		n := 0
		err := step(ctx, tx, query, q.args, func(rows pgx.Rows) error {
			for ; rows.Next(); n++ {
				row, err := scanRun(rows)
				if err != nil {
					return err
				}
				last = &row
				selection.Offer(row)
			}
			return rows.Err()
		})
		if err != nil || n < page {
			return err
		}
	}
	return nil
}

// selected returns the list of columns, with nothing in the place of the large ones that are not wanted.
func selected(w ledger.Wanted) string {
	instead := map[string]string{}
	if !w.Log {
		instead["log"] = "''"
	}
	if !w.Details {
		instead["details"] = "''"
	}
	if !w.Payload {
		instead["payload"], instead["payload_bytes"] = "NULL::text", "NULL::bytea"
	}
	if w.Result < math.MaxInt32 {
		fits := fmt.Sprintf("CASE WHEN coalesce(length(result_bytes), octet_length(result)) <= %d THEN ", w.Result)
		instead["result"], instead["result_bytes"] = fits+"result ELSE '' END", fits+"result_bytes END"
	}
	list := slices.Clone(columns)
	for i, column := range list {
		if other, ok := instead[column]; ok {
			list[i] = other
		}
	}
	return strings.Join(list, ", ")
}

func scanRun(rows pgx.Rows) (r ledger.Row, err error) {
	var nanos, delay, cpu int64
	var took *int64
	var details, result, resultBytes, payload, payloadBytes []byte
	err = rows.Scan(&r.Finished, &nanos, &delay, &cpu, &took, &r.Attempt, &r.Failures, &r.Delays, &r.Code, &r.ID, &r.Queue, &r.Job, &r.Name,
		&r.Customer, &r.Tree, &r.Alias, &r.Key, &r.Outcome, &r.Cause, &r.Settlement, &r.Digest, &r.Worker, &r.Awaits, &r.Error, &r.Log,
		&details, &result, &resultBytes, &payload, &payloadBytes)
	if err != nil {
		return r, err
	}
	r.Finished, r.Delay, r.CPU = r.Finished.Add(time.Duration(nanos)).UTC(), time.Duration(delay), time.Duration(cpu)
	if took != nil {
		r.Started = r.Finished.Add(-time.Duration(*took))
	}
	if r.Result = resultBytes; resultBytes == nil && len(result) > 0 {
		r.Result = result
	}
	if payloadBytes != nil {
		payload = payloadBytes
	}
	return r, r.SetDetails(payload, details)
}

// conditions are those of a statement. Each value is a parameter.
type conditions struct {
	all  []string
	args []any
}

// where adds a condition that has a ? for each value.
func (q *conditions) where(condition string, values ...any) {
	for _, v := range values {
		condition = strings.Replace(condition, "?", q.parameter(v), 1)
	}
	q.all = append(q.all, "("+condition+")")
}

func (q *conditions) parameter(value any) string {
	q.args = append(q.args, value)
	return "$" + strconv.Itoa(len(q.args))
}

// equal adds nothing for "".
func (q *conditions) equal(column, value string) {
	if value != "" {
		q.where(column+" = ?", value)
	}
}

// timed adds nothing for a zero time.
func (q *conditions) timed(condition string, t time.Time) {
	if !t.IsZero() {
		q.where(condition, t)
	}
}

func (q *conditions) clause() string {
	if len(q.all) == 0 {
		return ""
	}
	return " WHERE " + strings.Join(q.all, " AND ")
}

// unusual is the condition of an index.
const unusual = "outcome <> 'success' OR settlement <> 'acked'"

// candidates selects at least the rows of a filter.
func candidates(f ledger.Filter, selection *ledger.Selection) (q conditions) {
	q.equal("queue", f.Queue)
	q.equal("job", f.Job)
	q.equal("customer", f.Customer)
	q.equal("outcome", Text(f.Outcome))
	q.equal("tree", Text(f.Tree))
	if f.OrAlias && f.ID != "" {
		q.where("id = ? OR (alias = ? AND alias <> '')", f.ID, f.ID)
	} else {
		q.equal("id", f.ID)
	}
	if f.JobPrefix != "" {
		q.where("starts_with(job, ?)", f.JobPrefix)
	}
	q.timed("finished >= ?", f.Since)
	q.timed("finished <= ?", f.Before)
	if f.Failed || f.Dead || (f.Outcome != "" && f.Outcome != abi.Success.String()) {
		q.where(unusual)
	}
	if f.Dead {
		q.equal("settlement", ledger.DeadLettered)
	}
	if f.Logged {
		q.where("log <> '' OR " + unusual)
		if signs := selection.LogSigns(); signs != nil {
			q.where("log LIKE ANY (?) OR "+unusual, patterns(signs))
		}
	}
	q.needs(selection.Needs(), f.Deep)
	return q
}

// patterns returns what LIKE needs to find texts anywhere.
func patterns(texts []string) (all []string) {
	for _, text := range texts {
		all = append(all, "%"+strings.NewReplacer(`\`, `\\`, "%", `\%`, "_", `\_`).Replace(text)+"%")
	}
	return all
}

// Periods returns the periods of a filter that all ledgers except some have had. The caller adds them up.
func (s *Store) Periods(ctx context.Context, f ledger.HistoryFilter, except []string) (all []ledger.Period, err error) {
	var q conditions
	q.where("step = ? AND time >= ? AND ledger <> ALL (?)", int(f.Step.Seconds()), f.Since.Truncate(time.Second), append([]string{}, except...))
	q.equal("queue", name(f.Queue))
	q.equal("job", name(f.Job))
	switch {
	case f.Queue != "" && f.Job == "":
		q.where("starts_with(job, ?)", Text(f.JobPrefix))
	case f.Queue != "" || f.Job != "" || f.ByQueue || f.ByJob:
		q.where("queue <> ''")
	default:
		q.where("queue = '' AND job = ''")
	}
	sums := ledger.Periods{}
	err = s.read(ctx, listTime, func(ctx context.Context, tx pgx.Tx) error {
		rows, err := tx.Query(ctx, s.sql("SELECT time, queue, job, outcomes, took, dead FROM {schema}.periods")+q.clause(), q.args...)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			var p ledger.Period
			if err := rows.Scan(&p.Time, &p.Queue, &p.Job, &p.Outcomes, &p.Took, &p.Dead); err != nil {
				return err
			}
			sums.Add(grouped(p, f))
		}
		return rows.Err()
	})
	if err != nil {
		return nil, err
	}
	return sums.List(), nil
}

// grouped takes out of a period what a filter adds up.
func grouped(p ledger.Period, f ledger.HistoryFilter) ledger.Period {
	if p.Time = p.Time.UTC(); !f.ByTime {
		p.Time = time.Time{}
	}
	if !f.ByQueue {
		p.Queue = ""
	}
	if !f.ByJob {
		p.Job = ""
	}
	return p
}

// Ledger is what the database knows of a ledger.
type Ledger struct {
	Handed time.Time // as in Store.Handed
	Entry  []byte    // as in Store.Describe, or nil
	Seen   time.Time // when its host has last written, by this process's clock
}

// Ledgers returns all ledgers, by their ids. DroppedUntil reads one more entry.
func (s *Store) Ledgers(ctx context.Context) (map[string]Ledger, error) {
	all := map[string]Ledger{}
	err := s.read(ctx, listTime, func(ctx context.Context, tx pgx.Tx) error {
		rows, err := tx.Query(ctx, s.sql("SELECT id, handed, entry, now() - seen FROM {schema}.ledgers"))
		if err != nil {
			return err
		}
		var id string
		var handed int64
		var entry []byte
		var age time.Duration
		_, err = pgx.ForEachRow(rows, []any{&id, &handed, &entry, &age}, func() error {
			all[id] = Ledger{timeOf(handed), slices.Clone(entry), time.Now().Add(-age)}
			return nil
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}
