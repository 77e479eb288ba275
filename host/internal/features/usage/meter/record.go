package meter

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/stored"
)

// format is the format of heads, pages and the lists of a day's records.
const format = 1

const (
	// pageLines is the most lines of a page. Even with the longest names, every broker takes a value of that size.
	pageLines = 1000
	// maxPage bounds the bytes of a page that is read.
	maxPage = 16 << 20

	headPart = "head"
	wholeDay = "day"
)

// hourName returns the name of the totals for the hour that contains t.
func hourName(t time.Time) string { return t.UTC().Format("15") }

// record identifies what one process has used on one day. Its parts are a head, and the pages of its totals.
type record struct {
	day time.Time
	id  string
}

// part is a file on the disk, or a value in the store.
type part struct {
	record
	name string
}

func (r record) head() part                   { return part{r, headPart} }
func (r record) page(name string, n int) part { return part{r, fmt.Sprintf("%s-%d", name, n)} }

// keep returns how long the part is kept after the end of its day.
func (p part) keep() time.Duration {
	if p.name == headPart || strings.HasPrefix(p.name, wholeDay) {
		return keepDays
	}
	return keepHours
}

// head describes a record. It is written after the pages that it counts.
type head struct {
	Process string         `json:"process"`
	Host    string         `json:"host"`
	Writes  int            `json:"writes"` // tells the newer of two copies
	Written time.Time      `json:"written"`
	Final   bool           `json:"final,omitempty"` // the process has stopped, or its day is over
	Pages   map[string]int `json:"pages"`           // by the name of their totals
}

// line is one account's part of the totals.
type line struct {
	Account
	Use
}

type page struct {
	Lines []line `json:"lines"`
}

// totals has the sums of an hour or a day. A line stays on its page, so that few pages change.
type totals struct {
	lines   []line
	index   map[Account]int
	changed map[int]bool // the numbers of pages
}

func newTotals() *totals { return &totals{index: map[Account]int{}, changed: map[int]bool{}} }

func (s *totals) add(a Account, u Use) {
	at, known := s.index[a]
	if !known {
		at = len(s.lines)
		s.index[a] = at
		s.lines = append(s.lines, line{Account: a})
	}
	s.lines[at].add(u)
	s.changed[at/pageLines] = true
}

// draft is the record that this process is adding to.
type draft struct {
	record
	head      head
	hour      string
	totals    map[string]*totals // of the day, and of hour
	customers map[string]int     // how many lines with a sender's customer the day has, by job
	named     int                // the same for all jobs
}

// setHour begins the totals of a later hour. The changes of the previous hour must have been taken.
func (d *draft) setHour(hour string) {
	if hour > d.hour {
		delete(d.totals, d.hour)
		d.hour = hour
		d.totals[hour] = newTotals()
	}
}

func (d *draft) add(e entry, u Use) {
	if _, known := d.totals[wholeDay].index[e.Account]; e.bySender && !known {
		if d.named < maxCustomers && d.customers[e.Job] < maxCustomersOfJob {
			d.named++
			d.customers[e.Job]++
		} else {
			e.Customer, e.Life = Others, ""
		}
	}
	for _, s := range d.totals {
		s.add(e.Account, u)
	}
}

// takeChanges returns the head, and the pages that have changed since the last call.
func (d *draft) takeChanges(now time.Time) (map[part][]byte, error) {
	parts := map[part][]byte{}
	var errs []error
	add := func(p part, v any) {
		data, err := encode(v)
		parts[p] = data
		errs = append(errs, err)
	}
	for name, s := range d.totals {
		for n := range s.changed {
			add(d.page(name, n), page{s.lines[n*pageLines : min((n+1)*pageLines, len(s.lines))]})
			d.head.Pages[name] = max(d.head.Pages[name], n+1)
		}
		clear(s.changed)
	}
	d.head.Writes++
	d.head.Written = now.UTC()
	add(d.record.head(), d.head)
	return parts, errors.Join(errs...)
}

// encode returns compressed JSON. The checksum of gzip also reveals a damaged part.
func encode(v any) ([]byte, error) {
	var b bytes.Buffer
	w, err := gzip.NewWriterLevel(&b, gzip.BestSpeed)
	if err != nil {
		return nil, err
	}
	err = errors.Join(json.NewEncoder(w).Encode(v), w.Close())
	return b.Bytes(), err
}

func decode(data []byte, v any) error {
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return err
	}
	text, err := io.ReadAll(io.LimitReader(r, maxPage))
	if err != nil {
		return err
	}
	if err := stored.Check("a part of the usage", text, format); err != nil {
		return err
	}
	return json.Unmarshal(text, v)
}
