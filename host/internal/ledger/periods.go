package ledger

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
)

// HistoryFilter selects a part of the history, and says how to add it up.
type HistoryFilter struct {
	Step       time.Duration // Minute or Hour
	Queue, Job string        // "": all
	JobPrefix  string        // with Queue and without Job: only the jobs that begin with this
	Since      time.Time
	// Each time, queue or job has a Period of its own if its field is set.
	ByTime, ByQueue, ByJob bool
}

// Period is what ended in a minute or an hour, or in all of them. Time, Queue and Job are set as the filter says.
type Period struct {
	Time  time.Time `json:"time,omitzero"` // its start
	Queue string    `json:"queue,omitempty"`
	Job   string    `json:"job,omitempty"`
	counts
	// Half of the runs took at most MedianMS, and 95 % at most P95MS, in milliseconds and accurate to within 40 %. They
	// are 0 if there were no runs.
	MedianMS float64 `json:"median_ms"`
	P95MS    float64 `json:"p95_ms"`
}

// Periods adds up periods with the same time, queue and job, such as those of several hosts.
type Periods map[periodKey]*Period

// Add adds a period.
func (all Periods) Add(p Period) {
	key := periodKey{p.Time.Unix(), p.Queue, p.Job}
	if all[key] == nil {
		all[key] = &Period{Time: p.Time, Queue: p.Queue, Job: p.Job}
	}
	all[key].add(&p.counts)
}

// List returns the sums, oldest first.
func (all Periods) List() []Period {
	list := make([]Period, 0, len(all))
	for _, p := range all {
		p.MedianMS, p.P95MS = p.quantile(.5), p.quantile(.95)
		list = append(list, *p)
	}
	slices.SortFunc(list, func(a, b Period) int {
		return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Job, b.Job))
	})
	return list
}

// History returns what ended, oldest first. It leaves out periods without runs.
func (l *Ledger) History(ctx context.Context, f HistoryFilter) ([]Period, error) {
	if l == nil {
		return nil, nil
	}
	l.historyWanted.Store(true)
	if err := l.Flush(ctx); err != nil && ctx.Err() != nil {
		return nil, ctx.Err()
	}
	query, args := f.query()
	rows, err := l.store.Load().read.QueryContext(ctx, query, args...)
	if err != nil {
		return nil, fmt.Errorf("read ledger: %w", err)
	}
	defer rows.Close()
	sums := Periods{}
	for rows.Next() {
		var at int64
		var text string
		var p Period
		if err := errors.Join(rows.Scan(&at, &p.Queue, &p.Job, &text), json.Unmarshal([]byte(text), &p.counts)); err != nil {
			return nil, fmt.Errorf("read ledger: %w", err)
		}
		if f.ByTime {
			p.Time = time.Unix(at, 0).UTC()
		}
		sums.Add(p)
	}
	return sums.List(), rows.Err()
}

func (f HistoryFilter) query() (query string, args []any) {
	query = "SELECT time, iif(?, queue, ''), iif(?, job, ''), counts FROM history WHERE step = ? AND time >= ?"
	args = []any{f.ByQueue, f.ByJob, int64(f.Step.Seconds()), f.Since.Unix()}
	switch {
	case f.Queue != "" && f.Job != "":
		return query + " AND queue = ? AND job = ?", append(args, f.Queue, f.Job)
	case f.Queue != "":
		return query + " AND queue = ? AND (? = '' OR instr(job, ?) = 1)", append(args, f.Queue, f.JobPrefix, f.JobPrefix)
	case f.Job != "": // with the names of the queues, SQLite can use the primary key
		return query + " AND queue IN (SELECT queue FROM history WHERE step = ? AND time >= ?) AND job = ?",
			append(args, int64(Hour.Seconds()), f.Since.Truncate(Hour).Unix(), f.Job)
	case f.ByQueue || f.ByJob:
		return query + " AND queue != ''", args
	}
	return query + " AND queue = '' AND job = ''", args
}
