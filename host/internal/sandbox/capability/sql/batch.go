package sql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// run carries out the client's plan, and appends the responses to out. It stops early at a COPY FROM that has no data
// yet, and at a statement whose streamed result pauses.
func (c *client) run(out []byte, s *session) ([]byte, error) {
	for ; len(c.plan) > 0; c.plan = c.plan[1:] {
		switch it := c.plan[0]; {
		case it.sync:
			out = c.sync(out, s)
		case c.skipping:
		case it.command == nil:
			out = append(out, it.reply...)
			c.skipping = it.fails
		case it.execute && it.command.waitsForData():
			return c.beginCopy(out), nil
		default:
			var done bool
			if out, done = c.answer(out, it, s); !done {
				return c.appendPart(out), nil
			}
		}
		if err := s.fits(c, len(out)); err != nil {
			return nil, err
		}
	}
	c.plan = nil
	c.planned = 0
	return out, nil
}

func (cmd *command) waitsForData() bool {
	return cmd.Kind == statement.CopyIn && !cmd.describe && !cmd.copy.ended
}

// ahead returns cmd, which is the plan's next command, and the following commands that can go to the server in the same
// round trip.
func (c *client) ahead(cmd *command) []*command {
	all := []*command{cmd}
	if len(c.plan) == 0 || c.plan[0].command != cmd || cmd.maxRows > 0 || cmd.continues || cmd.copy.large {
		return all
	}
	listed := map[*command]bool{cmd: true}
	for _, it := range c.plan[1:] {
		next := it.command
		switch {
		case it.sync, it.fails, cmd.controlsTransaction():
			return all
		case next != nil && (it.maxRows > 0 || next.portal != ""):
			return all
		case next == nil, next.result != nil, listed[next]:
		case next.controlsTransaction(), next.waitsForData(), !it.execute && !next.describe:
			return all
		case next.Kind != statement.Plain && slices.ContainsFunc(all, (*command).reliesOnDescription):
			// An earlier command may have to be undone because its columns have changed, and a savepoint would prevent
			// that.
			return all
		default:
			all = append(all, next)
			listed[next] = true
		}
	}
	return all
}

// sync answers a Sync message. If statements have run after a Flush and are not committed yet, sync commits them.
func (c *client) sync(out []byte, s *session) []byte {
	if c.unsynced && c.status == idle {
		cmd := commandOf("")
		cmd.last = true
		r := s.ask(c, cmd)
		out = c.conclude(append(out, r.notices...), r)
	}
	c.skipping = false
	c.unsynced = false
	if c.status == idle {
		clear(c.portals)
		c.bound = 0
		c.suspended = 0
	}
	return put(out, &pgproto3.ReadyForQuery{TxStatus: c.status})
}

// beginCopy asks the guest for the data of a COPY FROM, before the server is involved. See copy.go.
func (c *client) beginCopy(out []byte) []byte {
	it := &c.plan[0]
	if !it.simple { // In the extended protocol, a server ignores a Sync during COPY, so drop the rest of the plan.
		if it.describe {
			out = put(out, &pgproto3.NoData{})
		}
		it.describe = false
		c.plan = c.plan[:1]
		it.command.last = true // drivers send a Sync after the data
	}
	c.copying = it.command
	m := &pgproto3.CopyInResponse{}
	if it.command.Binary {
		m.OverallFormat = asBinary
	}
	return put(out, m)
}

// answer appends the response to a Describe, an Execute or both. done is false if the streamed result has paused, and
// the response is not complete.
func (c *client) answer(out []byte, it item, s *session) (_ []byte, done bool) {
	if it.execute {
		c.limit(s)
	}
	cmd := it.command
	if !it.execute && !cmd.describe && !cmd.asked {
		// The guest describes a portal, whose statement must not run yet. Describe the statement instead.
		cmd = description(cmd.prepared)
	}
	r := cmd.result
	if !cmd.asked {
		r = s.ask(c, cmd)
	}
	if r == nil {
		return out, false
	}
	out = append(out, r.notices...)
	r.notices = nil
	if it.describe && (r.err == nil || r.table) {
		out = it.appendDescription(out, r)
	}
	switch {
	case !it.execute, r.err != nil && r.tag == "" && len(r.rows) == 0:
		return c.conclude(out, r), true
	case r.err == nil && cmd.Kind == statement.Empty:
		return put(out, &pgproto3.EmptyQueryResponse{}), true
	}
	return c.appendRows(out, it, r), true
}

// appendRows appends the response to an Execute. If the Execute has a row limit, appendRows appends only that many
// rows, and the portal keeps the rest.
func (c *client) appendRows(out []byte, it item, r *result) []byte {
	cmd := it.command
	rows := r.rows[cmd.sent:]
	n := 0
	if r.table && (it.maxRows > 0 || cmd.sent > 0) {
		rows, n = firstRows(rows, it.maxRows)
	}
	out = append(out, rows...)
	more := r.suspended || (cmd.portal == "" && it.maxRows > 0 && n == it.maxRows)
	if more && r.err == nil {
		// Suspend the portal only without an error: the driver may never ask for the remaining rows, but must learn of
		// the error.
		if r.suspended && cmd.sent+len(rows) == len(r.rows) {
			c.dropRows(cmd)
			return put(out, &pgproto3.PortalSuspended{})
		}
		if cmd.sent == 0 {
			c.suspended += len(r.rows)
		}
		cmd.sent += len(rows)
		return put(out, &pgproto3.PortalSuspended{})
	}
	tag := r.tag
	if cmd.sent > 0 && strings.HasPrefix(tag, "SELECT ") { // As on a real server, the tag counts only the rows of the last Execute.
		tag = "SELECT " + strconv.Itoa(n)
	}
	if c.dropRows(cmd); tag != "" {
		out = frame(out, 'C', append([]byte(tag), 0))
	}
	return c.conclude(out, r)
}

// dropRows frees the rows that a portal still holds of its result.
func (c *client) dropRows(cmd *command) {
	if cmd.sent > 0 {
		c.suspended = max(0, c.suspended-len(cmd.result.rows))
	}
	cmd.sent = 0
	if cmd.result != nil {
		cmd.result.rows = nil
	}
}

// conclude appends the result's error, if it has one. The client then skips all messages until the next Sync.
func (c *client) conclude(out []byte, r *result) []byte {
	if r.err == nil {
		return out
	}
	c.skipping = true
	return put(out, r.err)
}

func (it item) appendDescription(out []byte, r *result) []byte {
	if it.command.describe {
		out = put(out, &pgproto3.ParameterDescription{ParameterOIDs: r.params})
	}
	switch {
	case r.table:
		it.command.describedColumns = digestOf(r.fields)
		fields := slices.Clone(r.fields)
		for i := range fields {
			fields[i].Format = formatOf(it.command.bind.ResultFormatCodes, i)
		}
		return put(out, &pgproto3.RowDescription{Fields: fields})
	case it.simple:
		return out
	}
	return put(out, &pgproto3.NoData{})
}

// firstRows returns the first rows of a result, and their number n, which is at most maxRows. If maxRows is not
// positive, it returns all rows.
func firstRows(rows []byte, maxRows int) (first []byte, n int) {
	rest := rows
	for ; (maxRows <= 0 || n < maxRows) && len(rest) > 0; n++ {
		_, _, rest = split(rest)
	}
	return rows[:len(rows)-len(rest)], n
}
