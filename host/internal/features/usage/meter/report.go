package meter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
)

const (
	// maxItems is the most groups of a report.
	maxItems = 250_000
	// daysAtOnce is how many days are read at the same time.
	daysAtOnce = 8
)

// Report is the answer to a Query.
type Report struct {
	// Since and Until are the period that was added up. Widened is true if it begins earlier or ends later than the query says.
	Since   time.Time `json:"since"`
	Until   time.Time `json:"until"`
	Widened bool      `json:"widened,omitempty"`
	// Items has the groups in the order of their days. Within a day, the largest comes first.
	Items []Item `json:"items"`
	// More is how many groups Query.Top has left out. Total includes them.
	More  int `json:"more,omitempty"`
	Total Sum `json:"total"`
	// Silent names the hosts and brokers whose part may be missing.
	Silent []string `json:"silent,omitempty"`
	// CutShort names the hosts that have ended without writing their last seconds.
	CutShort []CutShort `json:"cut_short,omitempty"`
	// Unshared names the brokers whose other hosts are missing, because they have no store for their usage.
	Unshared []string `json:"unshared,omitempty"`
}

// Item is the usage of one group. It has only the names by which the query groups.
type Item struct {
	Group
	// Erased is true if the customer was erased, and its name has a new customer now.
	Erased bool `json:"erased,omitempty"`
	Sum
}

// Group names an Item.
type Group struct {
	Day string `json:"day,omitempty"`
	Account
}

// Sum is what was used.
type Sum struct {
	Runs  int64   `json:"runs"`
	CPUMS float64 `json:"cpu_ms"`
	// OutsideMS is the part of CPUMS that belongs to no run: the starts of loads, and work between messages.
	OutsideMS float64 `json:"outside_ms"`
	// HostStartsMS is the time for which hosts have started customers' handlers by their own choice. It is not part of CPUMS.
	HostStartsMS float64 `json:"host_starts_ms,omitempty"`
}

// CutShort is a host that has written nothing after some time.
type CutShort struct {
	Host  string    `json:"host"`
	After time.Time `json:"after"`
}

// exactSum is a Sum while it is added up.
type exactSum struct {
	Use
	outside time.Duration
}

func (s *exactSum) count(l line) {
	s.add(l.Use)
	if l.Queue == "" {
		s.outside += l.CPU
	}
}

func (s exactSum) sum() Sum {
	millis := func(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
	return Sum{Runs: s.Runs, CPUMS: millis(s.CPU), OutsideMS: millis(s.outside), HostStartsMS: millis(s.HostStarts)}
}

// Sources is what a report is made from.
type Sources struct {
	Storages []Storage
	// Running has the processes that are known to run. They have just written their books, or Silent names them.
	Running []string
	Silent  []string
}

// reading is a report in the making.
type reading struct {
	Sources
	period
	query Query
	by    []string

	mu       sync.Mutex
	groups   map[Group]*exactSum
	total    exactSum
	tooMany  bool
	troubles map[string]error // the first one of each host or storage
	cutShort []CutShort
}

// Read adds up the records in the storages. A record that several storages have counts once.
func Read(ctx context.Context, from Sources, q Query) (Report, error) {
	if err := q.Validate(); err != nil {
		return Report{}, fmt.Errorf("%w: %w", drivers.ErrInvalid, err)
	}
	now := time.Now()
	p, err := q.period(now)
	if err != nil {
		return Report{}, err
	}
	r := &reading{Sources: from, query: q, by: q.by(), period: p,
		groups: map[Group]*exactSum{}, troubles: map[string]error{}}
	var days sync.WaitGroup
	free := make(chan struct{}, daysAtOnce)
	for date := dayOf(p.since); date.Before(p.until) && date.Before(now.Add(day)); date = date.Add(day) { // a clock may be ahead
		free <- struct{}{}
		days.Go(func() {
			r.readDay(ctx, date)
			<-free
		})
	}
	days.Wait()
	if r.tooMany {
		return Report{}, fmt.Errorf("%w: the report has over %d groups; choose a shorter period, a job or fewer groupings", drivers.ErrInvalid, maxItems)
	}
	return r.report(), nil
}

// recordCopy is a record in one storage.
type recordCopy struct {
	storage Storage
	head    head
}

func (r *reading) readDay(ctx context.Context, date time.Time) {
	newest := map[string]recordCopy{}
	for _, s := range r.Storages {
		if r.hasFailed(s) {
			continue
		}
		ids, err := s.records(ctx, date)
		if errors.Is(err, errDropped) { // the storage's other days can be read
			r.note(date.Format(time.DateOnly)+" at "+s.String(), err)
			continue
		}
		r.note(s.String(), err)
		for _, id := range ids {
			h, err := readHead(ctx, s, record{date, id})
			r.note("a record at "+s.String(), err)
			if h.Writes > newest[id].head.Writes {
				newest[id] = recordCopy{s, h}
			}
		}
	}
	for id, c := range newest {
		r.note(c.head.Host, r.readRecord(ctx, record{date, id}, c))
	}
}

func (r *reading) readRecord(ctx context.Context, of record, c recordCopy) error {
	if !c.head.Final && !slices.Contains(r.Running, c.head.Process) && c.head.Written.Before(r.until) {
		r.mu.Lock()
		r.cutShort = append(r.cutShort, CutShort{c.head.Host, c.head.Written})
		r.mu.Unlock()
	}
	for _, name := range r.totalsNames(of.day) {
		for n := range c.head.Pages[name] {
			var p page
			data, err := c.storage.get(ctx, of.page(name, n))
			if err == nil {
				err = decode(data, &p)
			}
			if err != nil {
				return fmt.Errorf("its usage of %s at %s: %w", of.day.Format(time.DateOnly), c.storage, err)
			}
			r.count(of.day, p.Lines)
		}
	}
	return nil
}

// totalsNames returns the names of the totals that cover the period's part of a day.
func (r *reading) totalsNames(date time.Time) (names []string) {
	for hour := date; hour.Before(date.Add(day)); hour = hour.Add(time.Hour) {
		if !hour.Before(r.since) && hour.Before(r.until) {
			names = append(names, hourName(hour))
		}
	}
	if len(names) == int(day/time.Hour) {
		return []string{wholeDay}
	}
	return names
}

func (r *reading) count(date time.Time, lines []line) {
	only := func(grouping, name string) string {
		if slices.Contains(r.by, grouping) {
			return name
		}
		return ""
	}
	dayName := only("day", date.Format(time.DateOnly))
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range lines {
		if !r.query.selects(l.Account) {
			continue
		}
		g := Group{dayName, Account{only("queue", l.Queue), only("job", l.Job), only("customer", l.Customer), only("plan", l.Plan),
			only("customer", l.Life)}}
		if r.query.Customer != "" { // a bill for the name must not add up its lives
			g.Life = l.Life
		}
		if r.groups[g] == nil {
			if r.tooMany = len(r.groups) >= maxItems; r.tooMany {
				return
			}
			r.groups[g] = new(exactSum)
		}
		r.groups[g].count(l)
		r.total.count(l)
	}
}

// note remembers that the part of a host or a storage is missing, unless err is nil.
func (r *reading) note(name string, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err != nil && r.troubles[name] == nil {
		r.troubles[name] = err
	}
}

// hasFailed saves the other days from waiting for a broker that is away.
func (r *reading) hasFailed(s Storage) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.troubles[s.String()] != nil
}

func (r *reading) report() Report {
	all := Report{Since: r.since, Until: r.until, Widened: r.widened, Items: []Item{}, Total: r.total.sum(),
		Silent: slices.Clone(r.Silent), CutShort: r.cutShort}
	for g, sum := range r.groups {
		all.Items = append(all.Items, Item{g, r.query.erased(g.Account), sum.sum()})
	}
	slices.SortFunc(all.Items, func(a, b Item) int {
		return cmp.Or(strings.Compare(a.Day, b.Day), cmp.Compare(b.CPUMS, a.CPUMS),
			strings.Compare(a.Job, b.Job), strings.Compare(a.Customer, b.Customer), strings.Compare(a.Queue, b.Queue), strings.Compare(a.Plan, b.Plan),
			strings.Compare(a.Life, b.Life))
	})
	if top := r.query.top(); top > 0 && len(all.Items) > top {
		all.More = len(all.Items) - top
		all.Items = all.Items[:top]
	}
	for name, err := range r.troubles {
		all.Silent = append(all.Silent, fmt.Sprintf("%s (%v)", name, err))
	}
	slices.Sort(all.Silent)
	slices.SortFunc(all.CutShort, func(a, b CutShort) int { return a.After.Compare(b.After) })
	return all
}
