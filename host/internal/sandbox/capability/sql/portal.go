package sql

import (
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// An Execute with a row limit gets a named portal at the server, so that the server computes only the rows that the
// guest asks for. Each further Execute sends the same command again, and continues the portal. A portal would not
// survive the commit of a durable run's step, so in a durable run the host reads all rows at once and hands them out in
// parts. The host does the same in a replay whose record has all rows.

// portal is a named portal at the server.
type portal struct {
	name    string
	client  *client
	command *command
	closed  bool
}

// limit applies the row limit of the plan's next item, an Execute, to the item's command. If the command's portal is
// suspended, limit prepares the command to run again.
func (c *client) limit(s *session) {
	it := c.plan[0]
	cmd := it.command
	switch {
	case c.flow != nil, cmd.Kind != statement.Plain, s.run.Durable():
		return
	case cmd.asked && cmd.result.suspended && len(cmd.result.rows) == 0:
		cmd.result = nil
		cmd.asked = false
		cmd.reported = false
		cmd.continues = true
	case cmd.result != nil, it.maxRows <= 0:
		return
	}
	cmd.maxRows = max(it.maxRows, 0)
	next := slices.IndexFunc(c.plan[1:], func(it item) bool { return it.sync || it.command != nil })
	cmd.last = next >= 0 && c.plan[1+next].sync
}

// warnOfUnread logs a warning if the guest closes a portal early, although the host has already read all its rows, and
// the query may have had side effects for each of them.
func (s *session) warnOfUnread(cmd *command) {
	if cmd.sent > 0 && cmd.sent < len(cmd.result.rows) && !cmd.Reads && strings.HasPrefix(cmd.result.tag, "SELECT") {
		s.run.Log(slog.LevelWarn, "sql: a cursor was closed early, but a durable run has called its functions for all rows; add a LIMIT to: "+
			drivers.Abridge(cmd.Shape(nil), maxShown))
	}
}

// preparePortals gives a command with a row limit its named portal. It also lists in cmd.closes the portals that are no
// longer needed, which the server closes before it runs the command.
func (s *session) preparePortals(c *client, cmd *command) {
	s.portals = slices.DeleteFunc(s.portals, func(p *portal) bool { return p.closed })
	cmd.closes = nil
	for _, p := range s.portals {
		if (p.client == c || s.seat().transaction != nil) && !p.wanted() {
			cmd.closes = append(cmd.closes, p)
		}
	}
	if cmd.maxRows > 0 && cmd.portal == "" {
		s.portalCount++
		cmd.portal = "guesthand_portal_" + strconv.Itoa(s.portalCount)
		s.portals = append(s.portals, &portal{name: cmd.portal, client: c, command: cmd})
	}
}

// wanted reports whether the guest can still ask for rows of the portal.
func (p *portal) wanted() bool {
	c := p.client
	return !c.closed && (c.portals[p.command.boundAs] == p.command || slices.ContainsFunc(c.plan, func(it item) bool { return it.command == p.command }))
}

// queueCloses queues a Close message for each portal in cmd.closes. The responses need no check, because closing a portal
// that has already ended with its transaction is not an error.
func queueCloses(c *pool.Conn, cmd *command) {
	for _, p := range cmd.closes {
		c.Queue(&pgproto3.Close{ObjectType: 'P', Name: p.name})
		p.closed = true
	}
	cmd.closes = nil
}
