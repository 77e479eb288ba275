package runlog

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

const (
	// pageRuns is the most runs that the hosts are asked for at once.
	pageRuns = 1000
	// maxBytes is about the most text in an answer.
	maxBytes = 32 << 20
	// patience is how long Read asks for further pages.
	patience = 10 * time.Second
)

// Page is the answer to a Query.
type Page struct {
	Items []Line `json:"items"` // oldest first
	// More is true if there may be older lines that match.
	More bool `json:"more"`
	// Now is when the answering host began to read.
	Now time.Time `json:"now"`
	// Silent names the hosts that did not answer. Their lines are missing.
	Silent []string `json:"silent,omitempty"`
	// Missing says why the lines of some runs may be missing for other reasons.
	Missing []string `json:"missing,omitempty"`
}

// Runs lists the runs of all hosts.
type Runs func(context.Context, ledger.Filter) (ask.Gathered[ledger.Row], error)

// Read returns the newest lines that a query selects. It reads the runs page by page, the latest first.
func (runs Runs) Read(ctx context.Context, q Query) (Page, error) {
	lowest, err := q.lowest()
	if err != nil {
		return Page{}, err
	}
	began := time.Now()
	r := reading{began: began, since: q.Since, until: q.Until, lowest: lowest, wanted: cmp.Or(q.Lines, DefaultLines), had: map[runKey]bool{},
		page: Page{Items: []Line{}, Now: began.UTC()}}
	f := ledger.Filter{Queue: q.Queue, Job: q.Job, ID: q.ID, Customer: q.Customer, Since: q.Since,
		Logged: true, Level: lowest.String(), Running: true, Limit: min(r.wanted+1, pageRuns), MaxResult: 1}
	f.Since = clock.Later(f.Since, q.Active)
	// A run that has ended after Until can have earlier lines. Most runs are short, so the periods just after it come first.
	ends := []time.Time{{}}
	if !q.Until.IsZero() {
		ends = []time.Time{q.Until, q.Until.Add(time.Minute), q.Until.Add(time.Hour), {}}
	}
	for _, f.Before = range ends {
		if err := r.read(ctx, runs, f); err != nil {
			return Page{}, err
		}
		f.Since = clock.Later(f.Since, f.Before)
	}
	return r.page, nil
}

// read adds the lines of the runs that a filter selects, until the page is full or the time is over.
func (r *reading) read(ctx context.Context, runs Runs, f ledger.Filter) error {
	for {
		rows, err := runs(ctx, f)
		if err != nil {
			return err
		}
		r.page.Silent = slices.Compact(slices.Sorted(slices.Values(append(r.page.Silent, rows.Silent...))))
		r.page.Missing = slices.Compact(slices.Sorted(slices.Values(append(r.page.Missing, rows.Missing...))))
		anyNew := r.add(rows.Items)
		if len(rows.Items) < f.Limit {
			return nil
		}
		oldest := slices.MinFunc(rows.Items, func(a, b ledger.Row) int { return a.Finished.Compare(b.Finished) }).Finished
		full := len(r.page.Items) == r.wanted && !oldest.After(r.page.Items[0].Time) // earlier runs have only earlier lines
		stuck := !anyNew && f.Limit == pageRuns                                      // a whole page has ended at the same moment
		if full || stuck || r.bytes > maxBytes || time.Since(r.began) > patience {
			r.page.More = true
			return nil
		}
		f.Before = oldest.Add(1) // again with the runs that ended at the same moment
		f.Limit = pageRuns
		f.Running = false
	}
}

// reading is the state of Read.
type reading struct {
	began, since, until time.Time
	lowest              slog.Level
	wanted              int
	had                 map[runKey]bool
	bytes               int // of the texts in page
	page                Page
}

// add adds the lines of runs to the page, and keeps the newest ones. It reports whether any of the runs was new.
// A host of an older version ignores the level, so add filters again.
func (r *reading) add(rows []ledger.Row) (anyNew bool) {
	var lines []Line
	for _, running := range []bool{false, true} { // a run that has just ended can be there in both states
		for i := len(rows) - 1; i >= 0; i-- {
			common := lineOf(&rows[i])
			if common.Running != running || r.had[common.runKey()] {
				continue
			}
			anyNew = true
			r.had[common.runKey()] = true
			lines = append(lines, linesOf(&rows[i], r.lowest)...)
		}
	}
	lines = slices.DeleteFunc(lines, func(l Line) bool { return l.Time.Before(r.since) || (!r.until.IsZero() && !l.Time.Before(r.until)) })
	lines = append(lines, r.page.Items...)
	slices.SortStableFunc(lines, func(a, b Line) int { return a.Time.Compare(b.Time) })
	if extra := len(lines) - r.wanted; extra > 0 {
		lines = lines[extra:]
		r.page.More = true
	}
	r.page.Items = append(r.page.Items[:0], lines...)
	r.bytes = 0
	for i := range lines {
		r.bytes += len(lines[i].Text)
	}
	return anyNew
}
