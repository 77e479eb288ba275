package sql

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// pipeline sends commands of a guest to the server in one round trip, with statements of the host before and after
// them, and reads the results. After an error the server skips the rest, so the later commands have no result.
type pipeline struct {
	before, after []string
	commands      []*command
	// sync says whether the round trip ends with a Sync. It is false if the server's implicit transaction must stay
	// open.
	sync bool

	left    []*command // the commands whose results are still to come; nil stands for a statement of the host
	next    result     // the result of left[0], as far as it has been read
	latest  *command   // the last command that has got a result
	changed *command   // the first command whose columns differ from what the guest expects, or nil
	conn    *pool.Conn
	failed  bool
	own     error // the error of a statement of the host
}

// These protocol messages are always the same, so they are shared.
var (
	bindNothing    = &pgproto3.Bind{}
	describePortal = &pgproto3.Describe{ObjectType: 'P'}
	executeAll     = &pgproto3.Execute{}
	// syntaxError makes the server's transaction fail. It is sent when the host has given the guest an error, so that
	// both transactions are in the same state.
	syntaxError = &pgproto3.Parse{Query: "refused by guesthand"}
)

func (p *pipeline) run(ctx context.Context, c *pool.Conn, reserve func(int) error) error {
	p.left = make([]*command, 0, len(p.before)+len(p.commands)+len(p.after))
	p.conn = c
	sync := p.sync
	if c.Status == idle && p.mayUndo(c.Unsynced) { // Hold back the Sync, which would commit writes that may have to be undone.
		p.sync = false
	}
	queueCloses(c, p.commands[0])
	p.queueOwn(c, p.before)
	for _, cmd := range p.commands {
		p.left = append(p.left, cmd)
		if queue(c, cmd); cmd.refusal != nil {
			break
		}
		if cmd.Kind == statement.CopyIn && !cmd.describe {
			if err := sendCopy(ctx, c, cmd); err != nil {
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
	err := c.Exchange(ctx, reserve, p.read)
	undo := p.changed != nil && !p.failed && (c.Status != idle || c.Unsynced)
	if undo {
		c.Queue(syntaxError)
	}
	if err == nil && (undo || (!p.sync && (sync || p.failed))) {
		p.sync = true
		c.Queue(&pgproto3.Sync{})
		err = c.Exchange(ctx, reserve, p.read)
	}
	if cmd := p.latest; cmd != nil && cmd.result.err != nil {
		cmd.demoted = cmd.result.err.Code == pool.CodeReadOnly && c.Demoted()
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

func queue(c *pool.Conn, cmd *command) {
	switch {
	case cmd.refusal != nil:
		c.Queue(syntaxError)
		return
	case cmd.describe:
		c.Queue(&pgproto3.Parse{Query: cmd.Text, ParameterOIDs: cmd.types}, &pgproto3.Describe{ObjectType: 'S'})
		return
	}
	types := cmd.types
	if len(cmd.known) >= len(types) && cmd.known != nil {
		// Use the parameter types that the server described earlier. The guest has encoded its values for these types,
		// even if a table has changed since.
		types = cmd.known
	}
	if !cmd.continues {
		cmd.bind.DestinationPortal = cmd.portal
		c.Queue(&pgproto3.Parse{Query: cmd.Text, ParameterOIDs: types}, &cmd.bind)
	}
	if cmd.portal == "" {
		c.Queue(describePortal, executeAll)
		return
	}
	c.Queue(&pgproto3.Describe{ObjectType: 'P', Name: cmd.portal}, &pgproto3.Execute{Portal: cmd.portal, MaxRows: uint32(cmd.maxRows)})
}

// read handles one message from the server, and reports whether the message ends the round trip.
func (p *pipeline) read(kind byte, body []byte) (last bool, err error) {
	var cmd *command
	if len(p.left) > 0 {
		cmd = p.left[0]
	}
	r := &p.next
	done := false
	switch kind {
	case 'Z':
		if p.latest != nil { // The server reports changed settings just before ReadyForQuery. Add them to the last result.
			p.latest.result.notices = append(p.latest.result.notices, r.notices...)
		}
		return true, nil
	case 'E':
		err = p.fail(cmd, body)
		return !p.sync, err
	case 'N', 'S':
		r.notices = frame(r.notices, kind, body)
	case 't':
		var m pgproto3.ParameterDescription
		err = m.Decode(body)
		r.params = append([]uint32{}, m.ParameterOIDs...)
	case 'T':
		var m pgproto3.RowDescription
		err = m.Decode(slices.Clone(body))
		r.fields = m.Fields
		r.table = true
		done = cmd != nil && cmd.describe
		if p.changed == nil && cmd != nil && cmd.columnsChanged(m.Fields) {
			p.changed = cmd
		}
	case 'n':
		done = cmd != nil && cmd.describe
	case 'D', 'H', 'd', 'c':
		if len(r.rows)+len(body)+5 > cap(r.rows) {
			// Double the capacity. append would grow it by only a quarter, and leave much garbage.
			r.rows = slices.Grow(r.rows, len(r.rows)+len(body)+5)
		}
		r.rows = frame(r.rows, kind, body)
		if cmd != nil && cmd.flow != nil {
			err = cmd.flow.offer(p.conn, r, p.changed != nil)
		}
	case 's':
		r.suspended = true
		done = true
	case 'C':
		var m pgproto3.CommandComplete
		err = m.Decode(body)
		r.tag = string(m.CommandTag)
		done = true
	case 'I':
		done = true
	case 'G', 'W':
		if cmd == nil || cmd.Kind != statement.CopyIn {
			err = errors.New("the server waits for data, but the statement does not look like COPY FROM STDIN")
		}
	}
	if done && len(p.left) > 0 {
		p.finish(cmd)
	}
	return !p.sync && len(p.left) == 0, err
}

func (p *pipeline) finish(cmd *command) {
	p.left = p.left[1:]
	if cmd == nil {
		p.next = result{notices: p.next.notices}
		return
	}
	cmd.result = new(p.next)
	p.latest = cmd
	p.next = result{}
}

func (p *pipeline) fail(cmd *command, body []byte) error {
	e := new(pgproto3.ErrorResponse)
	if err := e.Decode(body); err != nil {
		return err
	}
	p.failed = true
	switch {
	case cmd != nil && cmd.refusal != nil:
		p.next.err = cmd.refusal
		p.finish(cmd)
	case cmd != nil:
		p.next.err = e
		p.finish(cmd)
	case len(p.left) == 0 && p.latest != nil: // All statements have succeeded, but the implicit commit at the Sync has failed.
		p.latest.result.err = e
	default:
		p.own = fmt.Errorf("a statement of the host failed: %w", pgconn.ErrorResponseToPgError(e))
	}
	return nil
}
