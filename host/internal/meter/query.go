package meter

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/times"
)

// Query selects usage, and says how to group it. It has the parameters of GET /v1/usage as they were written.
type Query struct {
	Month        string // 2026-01, this or last; "" with Since, and otherwise this
	Since, Until string // as package times reads them, in UTC
	By           string // some of groupings, with commas; "": job and customer
	Top          string // the most items; "": all

	Queue, Job, Customer string

	// Visible, unless it is nil, reports whether the caller may see an account.
	Visible func(Account) bool
}

var groupings = []string{"day", "queue", "job", "customer"}

func (q *Query) parameters() map[string]*string {
	return map[string]*string{"month": &q.Month, "since": &q.Since, "until": &q.Until, "by": &q.By, "top": &q.Top,
		"queue": &q.Queue, "job": &q.Job, "customer": &q.Customer}
}

// QueryOf returns the query in the parameters of a request. It refuses a misspelt or repeated one, which would make a bill wrong.
func QueryOf(v url.Values) (q Query, err error) {
	known := q.parameters()
	for _, name := range slices.Sorted(maps.Keys(v)) {
		switch {
		case known[name] == nil:
			return Query{}, fmt.Errorf("%.100q is not a parameter; use %s", name, strings.Join(slices.Sorted(maps.Keys(known)), ", "))
		case len(v[name]) > 1:
			return Query{}, fmt.Errorf("%s: is given twice", name)
		}
		*known[name] = v.Get(name)
	}
	return q, nil
}

// Values returns the parameters of a request for the query.
func (q Query) Values() url.Values {
	v := url.Values{}
	for name, field := range q.parameters() {
		if *field != "" {
			v.Set(name, *field)
		}
	}
	return v
}

// Groupings returns the names by which the query groups, in the order of a report's columns.
func (q Query) Groupings() []string {
	return slices.DeleteFunc(slices.Clone(groupings), func(name string) bool { return !slices.Contains(q.by(), name) })
}

func (q Query) by() []string {
	if q.By == "" {
		return []string{"job", "customer"}
	}
	return strings.Split(strings.ReplaceAll(q.By, " ", ""), ",")
}

// Validate returns an error that begins with the name of the wrong parameter.
func (q Query) Validate() error {
	for _, name := range q.by() {
		if !slices.Contains(groupings, name) {
			return fmt.Errorf("by: %.40q is not one of %s", name, strings.Join(groupings, ", "))
		}
	}
	if q.Top != "" && q.top() < 1 {
		return fmt.Errorf("top: %.40q is not a number above zero", q.Top)
	}
	_, _, err := q.period(time.Now())
	return err
}

// top returns 0 if the query wants all items.
func (q Query) top() int {
	n, err := strconv.Atoi(q.Top)
	if err != nil {
		return 0
	}
	return n
}

func (q Query) selects(a Account) bool {
	matches := func(wanted, name string) bool { return wanted == "" || wanted == name }
	return matches(q.Queue, a.Queue) && matches(q.Job, a.Job) && matches(q.Customer, a.Customer) && (q.Visible == nil || q.Visible(a))
}

// period returns the period that the query names. A period that depends on now is widened to the hours or days for which there
// are sums.
func (q Query) period(now time.Time) (since, until time.Time, err error) {
	dated := false
	switch {
	case q.Since == "" && q.Until == "":
		since, err = parseMonth(q.Month, now)
		until = since.AddDate(0, 1, 0)
	case q.Month != "":
		err = errors.New("month: does not work with since or until; remove one of them")
	case q.Since == "":
		err = errors.New("until: needs since")
	default:
		from, fromErr := parseTime("since", q.Since, now)
		to, toErr := parseTime("until", cmp.Or(q.Until, "now"), now)
		since, until, err = from.Time, to.Time, cmp.Or(fromErr, toErr)
		dated = !from.FromNow && !to.FromNow
	}
	if err != nil {
		return since, until, err
	}
	if !since.Before(until) {
		return since, until, errors.New("since: is not before the end of the period; that ends where until begins, so for one day, name the next")
	}
	oldest := dayOf(now.Add(-keepDays))
	if !until.After(oldest) {
		return since, until, fmt.Errorf("since: usage is kept for %d days, and the period is older", keepDays/day)
	}
	if since.Before(oldest) {
		since = oldest
	}
	grain := func(t time.Time) time.Duration {
		if isKept(dayOf(t), keepHours, now) {
			return time.Hour
		}
		return day
	}
	// Bills follow each other. If their periods were widened, they would overlap.
	if dated {
		if err := cmp.Or(checkEdge("since", since, grain(since)), checkEdge("until", until, grain(until))); err != nil {
			return since, until, err
		}
	}
	return since.UTC().Truncate(grain(since)), until.UTC().Add(grain(until) - 1).Truncate(grain(until)), nil
}

// checkEdge refuses a time that lies within an hour or a day, whichever the sums of that time have as their grain.
func checkEdge(name string, t time.Time, grain time.Duration) error {
	before := t.UTC().Truncate(grain)
	if t.Equal(before) {
		return nil
	}
	return fmt.Errorf("%s: usage is kept by the hour for %d days, and then by the day in UTC, so no sum ends at %s; write %s or %s",
		name, keepHours/day, t.Format(time.RFC3339), before.Format(time.RFC3339), before.Add(grain).Format(time.RFC3339))
}

func parseMonth(text string, now time.Time) (time.Time, error) {
	first := dayOf(now).AddDate(0, 0, 1-now.UTC().Day())
	switch text {
	case "", "this":
		return first, nil
	case "last":
		return first.AddDate(0, -1, 0), nil
	}
	t, err := time.Parse("2006-01", text)
	if err != nil {
		return t, fmt.Errorf("month: %.40q is not a month; write 2026-01, this or last", text)
	}
	return t, nil
}

func parseTime(name, text string, now time.Time) (times.Time, error) {
	t, err := times.Read(text, now.UTC())
	if err != nil {
		return t, fmt.Errorf("%s: %w", name, err)
	}
	return t, nil
}
