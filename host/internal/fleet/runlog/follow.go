package runlog

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/logtext"
)

const (
	// overlap is how far each question reaches back before the previous one. Hosts enter runs a little after their ends, and a
	// host allows only for a difference of clocks that is larger than the time which the question has taken.
	overlap = 2 * time.Second
	// memory is how long a run is remembered after its last answer, and how long a Follower waits for a silent host.
	memory = time.Minute
)

// Source answers queries.
type Source func(context.Context, Query) (Page, error)

// Follower returns each line once, as the lines arrive. Its answers overlap, so it remembers the runs that it has seen.
type Follower struct {
	Source Source
	Query  Query

	next time.Time // Query.Active of the next question; zero before the first one
	runs map[runKey]*followed
	// oldest is the time of the first line in the first answer, if that answer had no room for older lines. Only the second
	// answer needs it.
	oldest time.Time
}

// followed is what a Follower knows of a run.
type followed struct {
	heard time.Time // Page.Now of the last answer with the run
	ended bool
	// shown counts the lines of that answer, while the run has not ended.
	shown map[lineKey]int
	// accounted is how many of the lines that the run no longer has were returned, or were reported as left out.
	accounted int
}

type lineKey struct {
	at          int64
	level, text string
}

// Next returns the newest lines at first, and from then on the lines that are new. After the first answer, More means that
// lines may have been skipped.
func (f *Follower) Next(ctx context.Context) (Page, error) {
	q := f.Query
	first := f.next.IsZero()
	if !first {
		q.Active = f.next
		q.Lines = MaxLines
	}
	page, err := f.Source(ctx, q)
	if err != nil {
		return page, err
	}
	page.Items = slices.DeleteFunc(f.unseen(page), func(l Line) bool { return !l.Time.After(f.oldest) })
	f.oldest = time.Time{}
	if first && page.More && len(page.Items) > 0 {
		f.oldest = page.Items[0].Time
	}
	if first {
		page.More = false
	}
	if len(page.Silent) > 0 && !first { // the silent host may still answer
		if page.Now.Sub(f.next) < memory {
			return page, nil
		}
		page.More = true
	}
	f.next = page.Now.Add(-overlap)
	maps.DeleteFunc(f.runs, func(_ runKey, run *followed) bool { return page.Now.Sub(run.heard) > 2*memory })
	return page, nil
}

// unseen returns the lines of a page that no earlier page had.
func (f *Follower) unseen(page Page) (lines []Line) {
	byRun := map[runKey][]Line{}
	var order []runKey
	for _, l := range page.Items {
		key := l.runKey()
		if byRun[key] == nil {
			order = append(order, key)
		}
		byRun[key] = append(byRun[key], l)
	}
	if f.runs == nil {
		f.runs = map[runKey]*followed{}
	}
	for _, key := range order {
		if f.runs[key] == nil {
			f.runs[key] = &followed{}
		}
		f.runs[key].heard = page.Now
		lines = append(lines, f.runs[key].update(byRun[key])...)
	}
	slices.SortStableFunc(lines, func(a, b Line) int { return a.Time.Compare(b.Time) })
	return lines
}

// update takes all lines that a run has now, and returns the new ones. A long run drops lines while it goes on, and only
// those count as left out that were never returned.
func (run *followed) update(now []Line) (fresh []Line) {
	if run.ended {
		return nil
	}
	before := run.shown
	run.shown = map[lineKey]int{}
	gap := -1 // its index in fresh
	for _, l := range now {
		key := lineKey{l.Time.UnixNano(), l.Level, l.Text}
		if l.LeftOut > 0 && gap < 0 {
			gap = len(fresh)
			fresh = append(fresh, l)
			continue
		}
		run.shown[key]++
		if before[key] > 0 {
			before[key]--
		} else {
			fresh = append(fresh, l)
		}
	}
	for _, dropped := range before {
		run.accounted += dropped
	}
	if !now[0].Running {
		run.ended = true
		run.shown = nil
	}
	if gap < 0 {
		return fresh
	}
	missed := fresh[gap].LeftOut - run.accounted
	if missed <= 0 {
		return slices.Delete(fresh, gap, gap+1)
	}
	run.accounted += missed
	fresh[gap].LeftOut = missed
	fresh[gap].Text = logtext.Gap(missed)
	return fresh
}
