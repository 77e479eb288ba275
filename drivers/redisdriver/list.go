package redisdriver

import (
	"context"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/finding"
	"github.com/guesthand/guesthand/drivers/internal/listing"
)

var _ drivers.Lister = (*queue)(nil)

var (
	listSetScript    = load(drains, "common", "listed", "list_set")
	listReadyScript  = load(drains, "common", "listed", "list_ready")
	listTasksScript  = load(drains, "common", "listed", "celery_list")
	listIntakeScript = load(drains, "common", "listed", "celery_list_intake")
)

// One call of a script reads at most listStep messages and about listBytes, so that it does not hold up other clients.
const (
	listStep  = 128
	listBytes = 1 << 20
)

// lister reads the waiting messages of a queue, page by page.
type lister struct {
	*scope
	celery    *celeryLists // nil unless the queue has that format
	delivery  func(fields []any, lease string, begun time.Time) *drivers.Delivery
	subqueues func(context.Context) ([]string, error)
}

// place is a key, or a range of one, in which messages wait.
type place struct {
	name   string // a list reads its places in the order of their names
	script *script
	args   []any // the script's arguments before those of a cursor
	// start has the cursor's values for the first message. numbers is how many of a cursor's values, from the first on, are numbers.
	start    []any
	numbers  int
	priority uint8 // only for one of Celery's lists
}

// position is where a list goes on: in the first place whose name is not before Place. Values count only for that very place.
type position struct {
	Place  string   `json:"p"`
	Values [][]byte `json:"v,omitempty"` // not strings, because a producer's key need not be UTF-8
}

// inSet returns the place of a sorted set's messages with scores after before, and up to last.
func (ls *lister) inSet(name, key, before, last string) place {
	return place{name: name, script: listSetScript, args: []any{ls.prefix + key, before, last}, start: []any{"", ""}, numbers: 1}
}

// places returns the places of the delayed or of the ready messages, in order. lua/levels.lua explains the scores.
func (ls *lister) places(ctx context.Context, delayed bool) ([]place, error) {
	if delayed {
		return []place{ls.inSet("delayed", ":delayed", "now", "+inf")}, nil
	}
	const lastHigh = "(-2e15"
	all := []place{
		ls.inSet("1", ":delayed", "", lastHigh),
		{name: "2", script: listReadyScript, start: []any{0, 0, "", "", "", ""}, numbers: 2},
		ls.inSet("3", ":delayed", lastHigh, "now"),
	}
	subqueues, err := ls.subqueues(ctx)
	for _, name := range subqueues {
		all = append(all, ls.inSet("4"+name, ":sub:"+name, "", "+inf"))
	}
	if ls.celery != nil {
		all = append(all, place{name: "5", script: listIntakeScript, start: []any{0}, numbers: 1})
		for priority, key := range ls.celery.keys {
			all = append(all, place{name: "6" + strconv.Itoa(priority), script: listTasksScript, args: []any{key},
				start: []any{0, 0, "", ""}, numbers: 2, priority: uint8(priority)})
		}
	}
	slices.SortFunc(all, func(a, b place) int { return strings.Compare(a.name, b.name) })
	return all, err
}

// ListWaiting implements drivers.Lister.
func (q *queue) ListWaiting(ctx context.Context, o drivers.ListOptions) (drivers.Page, error) {
	return q.lister.list(ctx, o)
}

func (ls *lister) list(ctx context.Context, o drivers.ListOptions) (drivers.Page, error) {
	if ls.isDone() {
		return drivers.Page{}, drivers.ErrClosed
	}
	page, err := listing.Begin[position](o)
	if err != nil {
		return drivers.Page{}, err
	}
	places, err := ls.places(ctx, o.Delayed)
	if err != nil {
		return drivers.Page{}, err
	}
	for _, p := range places {
		for page.At.Place <= p.name && page.Room() > 0 {
			if err := ls.listStep(ctx, page, p, o.Delayed); err != nil {
				return drivers.Page{}, err
			}
		}
	}
	return page.Result(), nil
}

// cursorArgs returns the arguments with which the place's script goes on from a position.
func (p place) cursorArgs(at position) (args []any, err error) {
	if at.Place != p.name {
		return p.start, nil
	}
	if len(at.Values) != len(p.start) {
		return nil, listing.ErrCursor
	}
	for i, value := range at.Values {
		if n, err := strconv.ParseFloat(string(value), 64); i < p.numbers && (err != nil || math.IsNaN(n)) {
			return nil, listing.ErrCursor
		}
		args = append(args, value)
	}
	return args, nil
}

// listStep adds the next messages of a place to a page.
func (ls *lister) listStep(ctx context.Context, page *listing.Page[position], p place, delayed bool) error {
	cursor, err := p.cursorArgs(page.At)
	if err != nil {
		return err
	}
	c := ls.call(p.script, slices.Concat([]any{min(page.Room(), listStep), listBytes, drivers.MaxListedPayload}, p.args, cursor)...)
	ls.d.run(ctx, c)
	answer, err := c.cmd.Slice()
	if err == nil && len(answer) == 0 {
		err = errAnswer
	}
	if err != nil {
		return ls.d.wrap("list "+ls.o.Name, err)
	}
	rows := answer[1:]
	end := position{Place: p.name + " "} // between this place and the next
	if len(rows) == 0 {
		page.At = end
	}
	for i := 0; i < len(rows) && page.Room() > 0; i++ {
		row, ok := rows[i].([]any)
		if !ok || len(row) != 2+len(p.start) {
			return ls.d.wrap("list "+ls.o.Name, errAnswer)
		}
		at := positionIn(p, row[2:])
		if i == len(rows)-1 && number(answer[0]) == 0 {
			at = end
		}
		if m := ls.listed(p, row, delayed); m != nil {
			page.Add(at, *m)
		} else {
			page.Skip(at, int(number(row[1])))
		}
	}
	return nil
}

func positionIn(p place, values []any) position {
	at := position{Place: p.name}
	for _, value := range values {
		if n, ok := value.(int64); ok {
			value = strconv.FormatInt(n, 10)
		}
		at.Values = append(at.Values, []byte(text(value)))
	}
	return at
}

// listed decodes a row that lua/listed.lua describes. It returns nil if the row has no message.
func (ls *lister) listed(p place, row []any, delayed bool) *drivers.Listed {
	var m drivers.Listed
	switch read := row[0].(type) {
	case []any:
		m.Delivery = *ls.delivery(read, "", time.Now())
		m.Redelivered = number(read[1]) > 0
		m.NotBefore = ifFuture(m.Token.(*token).notBefore)
		m.Entry = text(read[0])
		m.Size = int(number(row[1]))
	case string:
		m.Delivery = *ls.celery.describeTask(read)
		m.Entry = text(row[2]) // a task in the intake keeps its number as a message
		if p.script == listTasksScript {
			m.Entry = taskEntry{p.priority, uint64(number(row[2])), uint64(number(row[3])), text(row[4])}.String()
		}
	default:
		return nil
	}
	if delayed {
		score, _ := strconv.ParseFloat(text(row[2]), 64) // the server has written it
		m.NotBefore = time.UnixMilli(int64(min(score, 1<<53)))
	}
	return &m
}

// ifFuture returns t, or zero if t is over.
func ifFuture(t time.Time) time.Time {
	if t.After(time.Now()) {
		return t
	}
	return time.Time{}
}

// At implements drivers.Lister.
func (q *queue) At(entry string, match func(*drivers.Delivery) bool) drivers.Finder {
	return finding.Func(func(ctx context.Context, action finding.Action, id string) (ds []*drivers.Delivery, err error) {
		if task, ok := q.celery.parseTaskEntry(entry); ok {
			ds, err = q.finder.actOnTask(ctx, action, task, func(d *drivers.Delivery) bool { return d.ID == id && match(d) })
		} else {
			ds, err = q.finder.actOn(ctx, action, id, []string{entry}, match, nil)
		}
		if err == nil && len(ds) == 0 {
			return nil, drivers.ErrNotFound
		}
		return ds, q.d.wrap(string(action)+" "+id, err)
	})
}
