package ledger

import (
	"context"
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
)

// aboutTables came without a new version, because older hosts can ignore them. The only row of about has an About as JSON.
// export.go describes the segments.
const aboutTables = `
CREATE TABLE IF NOT EXISTS about (n INTEGER PRIMARY KEY, value TEXT NOT NULL) STRICT;
CREATE TABLE IF NOT EXISTS segments (
	n          INTEGER PRIMARY KEY,
	id         TEXT NOT NULL UNIQUE,
	low_run    INTEGER NOT NULL,
	high_run   INTEGER NOT NULL,
	low_block  INTEGER NOT NULL,
	high_block INTEGER NOT NULL
) STRICT;
`

// About says which time a ledger covers, and what it lacks of that.
type About struct {
	// ID is made with the file, and so outlasts the processes that write to it.
	ID string `json:"id"`
	// First and Last are when the runs ended that it has ever had.
	First time.Time `json:"first,omitzero"`
	Last  time.Time `json:"last,omitzero"`
	// Deleted is when the latest run ended that it has deleted. Full is true if that was for room, and not for the run's age.
	Deleted time.Time `json:"deleted,omitzero"`
	Full    bool      `json:"full,omitempty"`
	Gaps    []Gap     `json:"gaps,omitempty"`
	// Open is true from a process's first run until it closes the file.
	Open bool `json:"open,omitempty"`
}

// Gap is a time of which some runs are missing or incomplete.
type Gap struct {
	Kind  GapKind   `json:"kind"`
	From  time.Time `json:"from"`
	Until time.Time `json:"until"`
}

// GapKind says why there is a gap.
type GapKind string

// The kinds of gaps that a ledger stores.
const (
	Dropped    GapKind = "dropped"    // the writer could not keep up
	Killed     GapKind = "killed"     // the process has ended with rows in its buffer
	Cut        GapKind = "cut"        // a search reads only the beginning of some payloads or results
	Unexported GapKind = "unexported" // runs were deleted before Export had them
	Unmarked   GapKind = "unmarked"   // an older host has written the runs, so they lack their trees
)

const (
	// maxGaps is the most gaps of a kind. Beyond it, the oldest two become one.
	maxGaps = 8
	// nearGaps is the distance up to which two gaps of a kind are one.
	nearGaps = time.Minute
)

// Note adds a gap.
func (a *About) Note(g Gap) {
	var same []int
	for i := range a.Gaps {
		if a.Gaps[i].Kind == g.Kind {
			same = append(same, i)
		}
	}
	switch n := len(same); {
	case n > 0 && g.From.Sub(a.Gaps[same[n-1]].Until) <= nearGaps:
		a.Gaps[same[n-1]].cover(g)
		return
	case n >= maxGaps:
		a.Gaps[same[0]].cover(a.Gaps[same[1]])
		a.Gaps = slices.Delete(a.Gaps, same[1], same[1]+1)
	}
	a.Gaps = append(a.Gaps, g)
}

func (g *Gap) cover(other Gap) {
	g.From, g.Until = earlier(g.From, other.From), clock.Later(g.Until, other.Until)
}

// earlier takes the zero time for an unknown one.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

func (a *About) add(b batch) {
	all, cut := Gap{}, Gap{Kind: Cut}
	for _, rows := range [][]Row{b.successes, b.others} {
		for i := range rows {
			r := &rows[i]
			at := Gap{From: r.Finished, Until: r.Finished}
			all.cover(at)
			if m := r.Message; len(r.Result) > searchedResult || (m != nil && m.cut()) {
				cut.cover(at)
			}
		}
	}
	a.First, a.Last, a.Open = earlier(a.First, all.From).UTC(), clock.Later(a.Last, all.Until).UTC(), true
	if !cut.From.IsZero() {
		a.Note(cut)
	}
}

// cut may also be true if a mask is shorter than what it hides.
func (m *Message) cut() bool { return m.Size > len(m.Payload) }

// resume begins a process's work on a file.
func resume(ctx context.Context, tx *sql.Tx) error {
	var first, last sql.NullInt64
	err := tx.QueryRowContext(ctx, `SELECT min(first), max(last) FROM (
		SELECT (SELECT min(finished) FROM runs) AS first, (SELECT max(finished) FROM runs) AS last
		UNION ALL SELECT min(first), max(last) FROM blocks)`).Scan(&first, &last)
	if err != nil {
		return err
	}
	err = changeAbout(ctx, tx, func(a *About) {
		if a.ID == "" {
			a.ID = rand.Text()
		}
		if a.Open {
			a.Note(Gap{Killed, a.Last, a.Last.Add(retryWait)})
		}
		if newest := fromUnixNano(last.Int64); newest.After(a.Last) {
			a.Note(Gap{Unmarked, clock.Later(a.Last, fromUnixNano(first.Int64)), newest})
		}
		a.First, a.Last, a.Open = earlier(a.First, fromUnixNano(first.Int64)), clock.Later(a.Last, fromUnixNano(last.Int64)), false
	})
	if err != nil {
		return err
	}
	return tidySegments(ctx, tx)
}

func readAbout(ctx context.Context, q querier) (a About, err error) {
	var text []byte
	err = q.QueryRowContext(ctx, "SELECT value FROM about").Scan(&text)
	if errors.Is(err, sql.ErrNoRows) {
		return a, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &a)
	}
	return a, err
}

func changeAbout(ctx context.Context, tx *sql.Tx, change func(*About)) error {
	a, err := readAbout(ctx, tx)
	if err != nil {
		return err
	}
	change(&a)
	text, err := json.Marshal(a)
	if err == nil {
		_, err = tx.ExecContext(ctx, "INSERT OR REPLACE INTO about (n, value) VALUES (1, ?)", string(text))
	}
	return err
}

func (s *store) changeAbout(ctx context.Context, change func(*About)) error {
	tx, err := s.write.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // does nothing after Commit
	if err := changeAbout(ctx, tx, change); err != nil {
		return err
	}
	return tx.Commit()
}

// Describe returns what the file says about itself. That is nothing for a nil Ledger, and for the file of an older host.
func (l *Ledger) Describe(ctx context.Context) (About, error) {
	if l == nil || !l.store.Load().hasAbout {
		return About{}, nil
	}
	a, err := readAbout(ctx, l.store.Load().read)
	if err != nil {
		return a, fmt.Errorf("read ledger: %w", err)
	}
	return a, nil
}

// NoteGap stores a gap at once.
func (l *Ledger) NoteGap(ctx context.Context, g Gap) error {
	return l.store.Load().changeAbout(ctx, func(a *About) { a.Note(g) })
}
