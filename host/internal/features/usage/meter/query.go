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

	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/config/times"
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
	// Lives tells the usage of erased customers from that of their successors, and Present leaves out the former.
	Lives   ownership.Lives
	Present bool
}

var groupings = []string{"day", "queue", "job", "customer", "plan"}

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
	_, err := q.period(time.Now())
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
	return matches(q.Queue, a.Queue) && matches(q.Job, a.Job) && matches(q.Customer, a.Customer) && (q.Visible == nil || q.Visible(a)) &&
		!(q.Present && q.erased(a))
}

func (q Query) erased(a Account) bool {
	customer := cmp.Or(a.Customer, q.Customer)
	_, former := ownership.CutFormer(customer)
	return former || a.Life < q.Lives.Of(customer).ID()
}

// period is a time for which there are sums.
type period struct {
	since, until time.Time
	widened      bool // it begins earlier or ends later than the query says
}

// period returns the period that the query names, widened to the hours or days for which there are sums.
func (q Query) period(now time.Time) (_ period, err error) {
	var since, until time.Time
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
		since, until, err = from, to, cmp.Or(fromErr, toErr)
	}
	if err != nil {
		return period{}, err
	}
	if !since.Before(until) {
		return period{}, errors.New("since: is not before the end of the period; that ends where until begins, so for one day, name the next")
	}
	oldest := dayOf(now.Add(-keepDays))
	if !until.After(oldest) {
		return period{}, fmt.Errorf("since: usage is kept for %d days, and the period is older", keepDays/day)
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
	p := period{since: since.UTC().Truncate(grain(since)), until: until.UTC().Add(grain(until) - 1).Truncate(grain(until))}
	p.widened = p.since.Before(since) || (q.Until != "" && p.until.After(until))
	return p, nil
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

func parseTime(name, text string, now time.Time) (time.Time, error) {
	t, err := times.Read(text, now.UTC())
	if err == nil {
		return t, nil
	}
	// Release 0.5.0 read a number with a sign or a space, such as +90, as seconds.
	if d, bad := config.ParseDuration(text); bad == nil && d > 0 && strings.ContainsAny(text, "+ ") {
		return now.Add(-d), nil
	}
	return now, fmt.Errorf("%s: %w", name, err)
}
