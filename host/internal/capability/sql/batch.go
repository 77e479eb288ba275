package sql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// run carries out the plan, and appends the answers. It stops at a COPY that has no data yet, and where a flow pauses.
func (c *client) run(out []byte, s *session) ([]byte, error) {
	for ; len(c.plan) > 0; c.plan = c.plan[1:] {
		switch it := c.plan[0]; {
		case it.sync:
			out = c.sync(out, s)
		case c.skipping:
		case it.work == nil:
			out, c.skipping = append(out, it.reply...), it.fails
		case it.execute && it.work.waitsForData():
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
	c.plan, c.planned = nil, 0
	return out, nil
}

func (w *work) waitsForData() bool { return w.Kind == statement.CopyIn && !w.describe && !w.copy.ended }

// ahead returns the works that can go to the server in one round trip with w, which is the plan's next one.
func (c *client) ahead(w *work) []*work {
	all := []*work{w}
	if len(c.plan) == 0 || c.plan[0].work != w || w.most > 0 || w.continues || w.copy.large {
		return all
	}
	listed := map[*work]bool{w: true}
	for _, it := range c.plan[1:] {
		next := it.work
		switch {
		case it.sync, it.fails, w.alone():
			return all
		case next != nil && (it.most > 0 || next.portal != ""):
			return all
		case next == nil, next.result != nil, listed[next]:
		case next.alone(), next.waitsForData(), !it.execute && !next.describe:
			return all
		case next.Kind != statement.Plain && slices.ContainsFunc(all, (*work).trusts): // a savepoint would be in the way of undoing
			return all
		default:
			all, listed[next] = append(all, next), true
		}
	}
	return all
}

// sync answers a Sync. If a Flush has left statements without one, they are committed now.
func (c *client) sync(out []byte, s *session) []byte {
	if c.unsynced && c.status == idle {
		w := workOf("")
		w.last = true
		r := s.ask(c, w)
		out = c.conclude(append(out, r.aside...), r)
	}
	if c.skipping, c.unsynced = false, false; c.status == idle {
		clear(c.portals)
		c.bound, c.suspended = 0, 0
	}
	return put(out, &pgproto3.ReadyForQuery{TxStatus: c.status})
}

// beginCopy asks for the data without the server. See copy.go.
func (c *client) beginCopy(out []byte) []byte {
	it := &c.plan[0]
	if !it.simple { // during COPY a Sync does not count
		if it.describe {
			out = put(out, &pgproto3.NoData{})
		}
		it.describe, c.plan = false, c.plan[:1]
		it.work.last = true // drivers send one behind the data
	}
	c.copying = it.work
	m := &pgproto3.CopyInResponse{}
	if it.work.Binary {
		m.OverallFormat = asBinary
	}
	return put(out, m)
}

// answer appends the answer to a Describe, an Execute or both, unless a flow pauses in it.
func (c *client) answer(out []byte, it item, s *session) (_ []byte, done bool) {
	if it.execute {
		c.limit(s)
	}
	w := it.work
	if !it.execute && !w.describe && !w.asked { // a portal, whose statement must not run yet
		w = description(w.prepared)
	}
	r := w.result
	if !w.asked {
		r = s.ask(c, w)
	}
	if r == nil {
		return out, false
	}
	out, r.aside = append(out, r.aside...), nil
	if it.describe && (r.err == nil || r.table) {
		out = it.appendDescription(out, r)
	}
	switch {
	case !it.execute, r.err != nil && r.tag == "" && len(r.rows) == 0:
		return c.conclude(out, r), true
	case r.err == nil && w.Kind == statement.Empty:
		return put(out, &pgproto3.EmptyQueryResponse{}), true
	}
	return c.appendRows(out, it, r), true
}

// appendRows answers an Execute. With a limit it gives a part of the rows, and the portal keeps the others.
func (c *client) appendRows(out []byte, it item, r *result) []byte {
	w := it.work
	rows, n := r.rows[w.sent:], 0
	if r.table && (it.most > 0 || w.sent > 0) {
		rows, n = firstRows(rows, it.most)
	}
	out = append(out, rows...)
	more := r.suspended || (w.portal == "" && it.most > 0 && n == it.most)
	if more && r.err == nil { // the driver may never ask for the rest, but must learn of an error
		if r.suspended && w.sent+len(rows) == len(r.rows) {
			c.dropRows(w)
			return put(out, &pgproto3.PortalSuspended{})
		}
		if w.sent == 0 {
			c.suspended += len(r.rows)
		}
		w.sent += len(rows)
		return put(out, &pgproto3.PortalSuspended{})
	}
	tag := r.tag
	if w.sent > 0 && strings.HasPrefix(tag, "SELECT ") { // it counts the last part
		tag = "SELECT " + strconv.Itoa(n)
	}
	if c.dropRows(w); tag != "" {
		out = frame(out, 'C', append([]byte(tag), 0))
	}
	return c.conclude(out, r)
}

// dropRows lets go of what a portal has left of its result.
func (c *client) dropRows(w *work) {
	if w.sent > 0 {
		c.suspended = max(0, c.suspended-len(w.result.rows))
	}
	if w.sent = 0; w.result != nil {
		w.result.rows = nil
	}
}

// conclude appends a result's error, if it has one.
func (c *client) conclude(out []byte, r *result) []byte {
	if r.err == nil {
		return out
	}
	c.skipping = true
	return put(out, r.err)
}

func (it item) appendDescription(out []byte, r *result) []byte {
	if it.work.describe {
		out = put(out, &pgproto3.ParameterDescription{ParameterOIDs: r.params})
	}
	switch {
	case r.table:
		it.work.told = digestOf(r.fields)
		fields := slices.Clone(r.fields)
		for i := range fields {
			fields[i].Format = formatOf(it.work.bind.ResultFormatCodes, i)
		}
		return put(out, &pgproto3.RowDescription{Fields: fields})
	case it.simple:
		return out
	}
	return put(out, &pgproto3.NoData{})
}

// firstRows returns some rows, and their number. If most is not positive, it returns all.
func firstRows(rows []byte, most int) (first []byte, n int) {
	rest := rows
	for ; (most <= 0 || n < most) && len(rest) > 0; n++ {
		_, _, rest = split(rest)
	}
	return rows[:len(rows)-len(rest)], n
}
