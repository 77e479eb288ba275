package ledger

import (
	"time"

	"github.com/guesthand/guesthand/host/internal/ledger/textsearch"
)

// This file lets another store keep rows, and answer filters as a ledger does.

// Selection collects the rows of a filter from candidates, which must come the latest first.
type Selection struct {
	f     Filter
	query *query // nil unless the filter has a text
	rows  []Row
}

// Select begins a Selection.
func Select(f Filter) *Selection {
	s := &Selection{f: f}
	if f.Text != "" {
		s.query = newQuery(f.Text)
	}
	return s
}

// Wanted says which parts a candidate needs. It may lack the others.
type Wanted struct {
	Log, Payload, Details bool
	Result                int // the size of the largest one, in bytes
}

// Wanted returns what the candidates need.
func (s *Selection) Wanted() Wanted {
	if s.f.deep() {
		return Wanted{true, true, true, Filter{}.maxResult()}
	}
	return Wanted{s.f.withLogs(), s.f.withDetails(), s.f.withLinks(), s.f.maxResult()}
}

// Needs returns what a candidate must have in its texts.
func (s *Selection) Needs() textsearch.Needs {
	if s.query == nil {
		return nil
	}
	return s.query.Needs()
}

// LogSigns returns texts of which the log of a plain success must have one, or nil if any log will do.
func (s *Selection) LogSigns() []string { return s.f.levelSigns() }

// Room returns how many more rows the filter takes.
func (s *Selection) Room() int { return s.f.limit() - len(s.rows) }

// Offer takes a candidate if it matches.
func (s *Selection) Offer(r Row) {
	f := s.f
	if f.deep() {
		f.Text = ""
	}
	if s.Room() > 0 && f.matches(&r) && (!s.f.deep() || s.query.finds(&r)) {
		s.rows = append(s.rows, s.f.listed(r))
	}
}

// Rows returns the rows that were taken.
func (s *Selection) Rows() []Row {
	dropRepeatedMessages(s.rows)
	return s.rows
}

// SearchedResult is how much of a result a search reads, in bytes.
const SearchedResult = searchedResult

// Count returns the counts of rows by minute, queue and job. A period without queue and job has the sum of its minute.
func Count(rows []Row) (all []Period) {
	var m minutes
	m.add(batch{others: rows})
	for key, c := range m.withSums() {
		all = append(all, Period{Time: time.Unix(key.minute, 0).UTC(), Queue: key.queue, Job: key.job, counts: *c})
	}
	return all
}

// KeptFor returns how long the periods of a step are kept.
func KeptFor(step time.Duration) time.Duration {
	if step == Minute {
		return keepMinutes
	}
	return keepHours
}
