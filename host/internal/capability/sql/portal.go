package sql

import (
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// An Execute with a limit gets a named portal at the server, which then computes only the rows that the guest asks for. Each
// further Execute runs the same work again. A portal would not outlast a step of a durable run, so there the host reads all rows
// and hands them out. It does the same if a record has all rows.

// portal is a named portal at the server.
type portal struct {
	name   string
	client *client
	work   *work
	closed bool
}

// limit prepares the work of the plan's next item, which is an Execute.
func (c *client) limit(s *session) {
	it := c.plan[0]
	w := it.work
	switch {
	case c.flow != nil, w.Kind != statement.Plain, s.run.Durable():
		return
	case w.asked && w.result.suspended && len(w.result.rows) == 0:
		w.result, w.asked, w.reported = nil, false, false
		w.continues = true
	case w.result != nil, it.most <= 0:
		return
	}
	w.most = max(it.most, 0)
	next := slices.IndexFunc(c.plan[1:], func(it item) bool { return it.sync || it.work != nil })
	w.last = next >= 0 && c.plan[1+next].sync
}

// warnOfUnread precedes the end of a portal whose rows the host has read ahead.
func (s *session) warnOfUnread(w *work) {
	if w.sent > 0 && w.sent < len(w.result.rows) && !w.Reads && strings.HasPrefix(w.result.tag, "SELECT") {
		s.run.Log(slog.LevelWarn, "sql: a cursor was closed early, but a durable run has called its functions for all rows; add a LIMIT to: "+
			drivers.Abridge(w.Shape(nil), maxShown))
	}
}

// preparePortals gives a work its portal, and those that the server can close first.
func (s *session) preparePortals(c *client, w *work) {
	s.portals = slices.DeleteFunc(s.portals, func(p *portal) bool { return p.closed })
	w.closes = nil
	for _, p := range s.portals {
		if (p.client == c || s.seat().transaction != nil) && !p.wanted() {
			w.closes = append(w.closes, p)
		}
	}
	if w.most > 0 && w.portal == "" {
		s.named++
		w.portal = "guesthand_portal_" + strconv.Itoa(s.named)
		s.portals = append(s.portals, &portal{name: w.portal, client: c, work: w})
	}
}

// wanted reports whether the guest can still ask for rows.
func (p *portal) wanted() bool {
	c := p.client
	return !c.closed && (c.portals[p.work.boundAs] == p.work || slices.ContainsFunc(c.plan, func(it item) bool { return it.work == p.work }))
}

// queueCloses needs no answer. To close a portal that has ended with its transaction is no error.
func queueCloses(c *pool.Conn, w *work) {
	for _, p := range w.closes {
		c.Queue(&pgproto3.Close{ObjectType: 'P', Name: p.name})
		p.closed = true
	}
	w.closes = nil
}
