package sql

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// pipeline sends works of a guest in one round trip, between statements of the host, and reads their results. After an error
// the server skips the rest, so the later works have no result.
type pipeline struct {
	before, after []string
	works         []*work
	// sync is false if the server's implicit transaction must stay open.
	sync bool

	left    []*work // nil stands for a statement of the host
	next    result  // of left[0]
	latest  *work   // the last one with a result
	changed *work   // has other columns than the guest expects
	conn    *pool.Conn
	failed  bool
	own     error // of a statement of the host
}

// The messages that never differ.
var (
	bindNothing    = &pgproto3.Bind{}
	describePortal = &pgproto3.Describe{ObjectType: 'P'}
	executeAll     = &pgproto3.Execute{}
	// provoke is a syntax error, so that the server's transaction fails as the guest's does.
	provoke = &pgproto3.Parse{Query: "refused by guesthand"}
)

func (p *pipeline) run(ctx context.Context, c *pool.Conn, room func(int) error) error {
	p.left = make([]*work, 0, len(p.before)+len(p.works)+len(p.after))
	p.conn = c
	sync := p.sync
	if c.Status == idle && p.mayUndo(c.Unsynced) { // the Sync would commit
		p.sync = false
	}
	queueCloses(c, p.works[0])
	p.queueOwn(c, p.before)
	for _, w := range p.works {
		p.left = append(p.left, w)
		if queue(c, w); w.refusal != nil {
			break
		}
		if w.Kind == statement.CopyIn && !w.describe {
			if err := sendCopy(ctx, c, w); err != nil {
				return err
			}
		}
	}
	p.queueOwn(c, p.after)
	if p.sync {
		c.Queue(&pgproto3.Sync{})
	} else {
		c.Queue(&pgproto3.Flush{})
	}
	err := c.Exchange(ctx, room, p.read)
	undo := p.changed != nil && !p.failed && (c.Status != idle || c.Unsynced)
	if undo {
		c.Queue(provoke)
	}
	if err == nil && (undo || (!p.sync && (sync || p.failed))) {
		p.sync = true
		c.Queue(&pgproto3.Sync{})
		err = c.Exchange(ctx, room, p.read)
	}
	if w := p.latest; w != nil && w.result.err != nil {
		w.demoted = w.result.err.Code == pool.CodeReadOnly && c.Demoted()
	}
	if p.changed != nil {
		p.refuseChanged()
	}
	if err == nil && p.latest == nil && p.own == nil {
		err = errors.New("the server has not answered a statement")
	}
	return errors.Join(err, p.own)
}

func (p *pipeline) queueOwn(c *pool.Conn, statements []string) {
	for _, text := range statements {
		p.left = append(p.left, nil)
		c.Queue(&pgproto3.Parse{Query: text}, bindNothing, executeAll)
	}
}

func queue(c *pool.Conn, w *work) {
	switch {
	case w.refusal != nil:
		c.Queue(provoke)
		return
	case w.describe:
		c.Queue(&pgproto3.Parse{Query: w.Text, ParameterOIDs: w.types}, &pgproto3.Describe{ObjectType: 'S'})
		return
	}
	types := w.types
	if len(w.known) >= len(types) && w.known != nil { // the guest has encoded its values for these, also if a table has changed since
		types = w.known
	}
	if !w.continues {
		w.bind.DestinationPortal = w.portal
		c.Queue(&pgproto3.Parse{Query: w.Text, ParameterOIDs: types}, &w.bind)
	}
	if w.portal == "" {
		c.Queue(describePortal, executeAll)
		return
	}
	c.Queue(&pgproto3.Describe{ObjectType: 'P', Name: w.portal}, &pgproto3.Execute{Portal: w.portal, MaxRows: uint32(w.most)})
}

// read takes a message of the server, and reports whether it is the last.
func (p *pipeline) read(kind byte, body []byte) (last bool, err error) {
	var w *work
	if len(p.left) > 0 {
		w = p.left[0]
	}
	r, done := &p.next, false
	switch kind {
	case 'Z':
		if p.latest != nil { // the server reports changed settings last
			p.latest.result.aside = append(p.latest.result.aside, r.aside...)
		}
		return true, nil
	case 'E':
		err = p.fail(w, body)
		return !p.sync, err
	case 'N', 'S':
		r.aside = frame(r.aside, kind, body)
	case 't':
		var m pgproto3.ParameterDescription
		err = m.Decode(body)
		r.params = append([]uint32{}, m.ParameterOIDs...)
	case 'T':
		var m pgproto3.RowDescription
		err = m.Decode(slices.Clone(body))
		r.fields, r.table, done = m.Fields, true, w != nil && w.describe
		if p.changed == nil && w != nil && w.misleads(m.Fields) {
			p.changed = w
		}
	case 'n':
		done = w != nil && w.describe
	case 'D', 'H', 'd', 'c':
		if len(r.rows)+len(body)+5 > cap(r.rows) { // append grows by a quarter, and would leave much garbage
			r.rows = slices.Grow(r.rows, len(r.rows)+len(body)+5)
		}
		r.rows = frame(r.rows, kind, body)
		if w != nil && w.flow != nil {
			err = w.flow.offer(p.conn, r, p.changed != nil)
		}
	case 's':
		r.suspended, done = true, true
	case 'C':
		var m pgproto3.CommandComplete
		err = m.Decode(body)
		r.tag, done = string(m.CommandTag), true
	case 'I':
		done = true
	case 'G', 'W':
		if w == nil || w.Kind != statement.CopyIn {
			err = errors.New("the server waits for data, but the statement does not look like COPY FROM STDIN")
		}
	}
	if done && len(p.left) > 0 {
		p.finish(w)
	}
	return !p.sync && len(p.left) == 0, err
}

func (p *pipeline) finish(w *work) {
	p.left = p.left[1:]
	if w == nil {
		p.next = result{aside: p.next.aside}
		return
	}
	w.result = new(p.next)
	p.latest = w
	p.next = result{}
}

func (p *pipeline) fail(w *work, body []byte) error {
	e := new(pgproto3.ErrorResponse)
	if err := e.Decode(body); err != nil {
		return err
	}
	switch p.failed = true; {
	case w != nil && w.refusal != nil:
		p.next.err = w.refusal
		p.finish(w)
	case w != nil:
		p.next.err = e
		p.finish(w)
	case len(p.left) == 0 && p.latest != nil: // the commit at the Sync has failed
		p.latest.result.err = e
	default:
		p.own = fmt.Errorf("a statement of the host failed: %w", pgconn.ErrorResponseToPgError(e))
	}
	return nil
}
