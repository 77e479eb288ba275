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

	left   []*work // nil stands for a statement of the host
	next   result  // of left[0]
	latest *work   // the last one with a result
	failed bool
	own    error // of a statement of the host
}

// copyPart is the size of the messages with the data of a COPY, in bytes.
const copyPart = 64 << 10

// The messages that never differ.
var (
	bindNothing    = &pgproto3.Bind{}
	describePortal = &pgproto3.Describe{ObjectType: 'P'}
	executeAll     = &pgproto3.Execute{}
)

func (p *pipeline) run(ctx context.Context, c *pool.Conn, room func(int) error) error {
	p.left = make([]*work, 0, len(p.before)+len(p.works)+len(p.after))
	p.queueOwn(c, p.before)
	for _, w := range p.works {
		p.left = append(p.left, w)
		if queue(c, w); w.refusal != nil {
			break
		}
	}
	p.queueOwn(c, p.after)
	if p.sync {
		c.Queue(&pgproto3.Sync{})
	} else {
		c.Queue(&pgproto3.Flush{})
	}
	err := c.Exchange(ctx, room, p.read)
	if err == nil && p.failed && !p.sync {
		p.sync = true
		c.Queue(&pgproto3.Sync{})
		err = c.Exchange(ctx, room, p.read)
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
	case w.refusal != nil: // a syntax error, so that the server's transaction fails as the guest's does
		c.Queue(&pgproto3.Parse{Query: "refused by guesthand"})
		return
	case w.describe:
		c.Queue(&pgproto3.Parse{Query: w.Text, ParameterOIDs: w.types}, &pgproto3.Describe{ObjectType: 'S'})
		return
	}
	types := w.types
	if len(w.known) >= len(types) && w.known != nil { // the guest has encoded its values for these, also if a table has changed since
		types = w.known
	}
	c.Queue(&pgproto3.Parse{Query: w.Text, ParameterOIDs: types}, &w.bind, describePortal, executeAll)
	if w.Kind != statement.CopyIn {
		return
	}
	if w.copyFail != nil {
		c.Queue(w.copyFail)
		return
	}
	for part := range slices.Chunk(w.copied, copyPart) {
		c.Queue(&pgproto3.CopyData{Data: part})
	}
	c.Queue(&pgproto3.CopyDone{})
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
	case 'n':
		done = w != nil && w.describe
	case 'D', 'H', 'd', 'c':
		r.rows = frame(r.rows, kind, body)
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
