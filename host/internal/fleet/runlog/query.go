package runlog

import (
	"cmp"
	"fmt"
	"log/slog"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const (
	// DefaultLines is the number of lines in an answer if the query names none.
	DefaultLines = 100
	// MaxLines is the most lines in an answer.
	MaxLines = 100_000
)

// Query selects lines. A zero field selects all.
type Query struct {
	Queue, Job, ID, Customer string
	Level                    string    // the lowest one: debug, info, warn or error
	Since                    time.Time // only lines from this time on
	Until                    time.Time // only lines before this time
	// Active selects only the runs that had not ended at this time, by the clock of the answering host. A reader that
	// follows the log needs that, because the lines of a run can be much older than its row in the ledger.
	Active time.Time
	Lines  int // the most lines, of the newest ones; 0: DefaultLines
}

// Validate returns an error for a query that is certainly a mistake.
func (q Query) Validate() error {
	if q.Lines < 0 || q.Lines > MaxLines {
		return fmt.Errorf("%d lines cannot be shown; ask for 1 to %d", q.Lines, MaxLines)
	}
	_, err := q.lowest()
	return err
}

// lowest returns the query's Level.
func (q Query) lowest() (slog.Level, error) {
	switch strings.ToLower(q.Level) {
	case "", "debug":
		return slog.LevelDebug, nil
	case "info":
		return slog.LevelInfo, nil
	case "warn", "warning":
		return slog.LevelWarn, nil
	case "error":
		return slog.LevelError, nil
	}
	return 0, fmt.Errorf("level: %.40q is not a level; write debug, info, warn or error", q.Level)
}

// Values returns the query as the parameters of GET /v1/logs.
func (q Query) Values() url.Values {
	v := url.Values{"lines": {strconv.Itoa(cmp.Or(q.Lines, DefaultLines))}}
	for name, text := range map[string]string{"queue": q.Queue, "job": q.Job, "id": q.ID, "customer": q.Customer, "level": q.Level} {
		if text != "" {
			v.Set(name, text)
		}
	}
	for name, t := range map[string]time.Time{"since": q.Since, "until": q.Until, "active": q.Active} {
		if !t.IsZero() {
			v.Set(name, t.Format(time.RFC3339Nano))
		}
	}
	return v
}

// QueryOf reads and validates what Values writes.
func QueryOf(v url.Values) (q Query, err error) {
	q = Query{Queue: v.Get("queue"), Job: v.Get("job"), ID: v.Get("id"), Customer: v.Get("customer"), Level: v.Get("level")}
	for name, t := range map[string]*time.Time{"since": &q.Since, "until": &q.Until, "active": &q.Active} {
		if text := v.Get(name); text != "" {
			if *t, err = time.Parse(time.RFC3339Nano, text); err != nil {
				return q, fmt.Errorf("%s: %.40q is not a time; write 2026-01-31T12:00:00Z", name, text)
			}
		}
	}
	if text := v.Get("lines"); text != "" {
		if q.Lines, err = strconv.Atoi(text); err != nil || q.Lines < 1 {
			return q, fmt.Errorf("lines: %.40q is not a positive number", text)
		}
	}
	return q, q.Validate()
}
