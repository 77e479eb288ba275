package sql

import (
	"context"
	"slices"

	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// The seat of a worker instance lasts for days, and there may be more instances than connections. So its pooler gives a line
// back whenever it can make the same session again on another one.

// WorkerSeat implements capability.Resource.
func (d *database) WorkerSeat(v capability.Visit) capability.Seat {
	s := &seat{db: d.forWorkers, visit: v, grant: grantOf(v.Grant)}
	if v.RollBack {
		s.transaction = &transaction{seat: s}
		s.mode = s.transaction
	} else {
		s.mode = &pooler{seat: s, lasts: true}
	}
	return s
}

// The guest stands still during a statement, so a lock of another of its connections would never be released.
const shortLockWait = "lock_timeout = '2s'"

// locksBeside reports whether another client has an open unit that may hold locks.
func (p *pooler) locksBeside(c *client) bool {
	return slices.ContainsFunc(p.lines, func(l *line) bool { return l.client != c && l.Status != idle && l.client.acted })
}

// limitLockWait returns the statements that set shortLockWait while the instance may block itself, and that take it back later.
func (p *pooler) limitLockWait(l *line) []string {
	c := l.client
	switch needed := p.impatient || p.locksBeside(c); {
	case c.status == failed || l.Unsynced:
	case needed && c.status == active:
		return []string{"SET LOCAL " + shortLockWait}
	case needed:
		l.limited = true
		return committed("SET " + shortLockWait)
	case l.limited && c.status == idle:
		l.limited = false
		own := slices.DeleteFunc(slices.Clone(c.settings), func(s setting) bool { return s.name != "lock_timeout" })
		return committed(append([]string{"RESET lock_timeout"}, repeating(own)...)...)
	}
	return nil
}

// sessionOf returns the statements that make a client's session again, after the settings of its handshake.
func (p *pooler) sessionOf(c *client) (all []string) {
	all = committed(repeating(c.settings)...)
	if c.status == active {
		all = append(all, "BEGIN", p.idleLimit())
	}
	return all
}

// noteLasting follows what a statement leaves in the session, beside settings.
func (s *state) noteLasting(w *work) {
	switch {
	case w.Kind == statement.SetCharacteristics, w.Verb == "PREPARE", w.Verb == "LOAD":
		s.unrepeatable = true
	case w.Locks:
		s.sessionLocks++
	case slices.Contains(w.Calls, "pg_advisory_unlock_all"):
		s.sessionLocks = 0
	case slices.Contains(w.Calls, "pg_advisory_unlock"), slices.Contains(w.Calls, "pg_advisory_unlock_shared"):
		s.sessionLocks = max(0, s.sessionLocks-1)
	}
}

func (p *pooler) has(c *client) bool {
	return slices.ContainsFunc(p.lines, func(l *line) bool { return l.client == c })
}

// loosen gives back the lines that their clients will not miss.
func (p *pooler) loosen() {
	p.giveBack(func(l *line) bool { return l.client.movable() && !p.pinned(l) })
	p.keepPlaces(len(p.lines))
}

// pinned reports whether a line has something that sessionOf cannot make again.
func (p *pooler) pinned(l *line) bool {
	c := l.client
	if c.unrepeatable {
		return true
	}
	if l.surveyed { // and nothing has acted since
		return l.pinned
	}
	known := p.db.recentCatalog()
	if l.writer == nil || (!c.stays && known != nil && !lasting(known.reach(l.effects))) {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), resetTime)
	defer cancel()
	found, err := p.db.survey(ctx, l.Conn)
	// After an error nobody knows. The client's next statement reports a connection that is lost.
	l.pinned = err != nil || found.held || len(found.locks)+found.temporary > 0 || len(found.catalog.reach(l.effects).Session) > 0
	l.surveyed = true
	if !l.pinned {
		c.sessionLocks = 0
	}
	c.stays = l.pinned
	return l.pinned
}

// leavesNothing reports whether a client that is marked with stays would in fact miss nothing in the next message of a reused
// instance. That costs a round trip, and saves the instance.
func (s *seat) leavesNothing(c *client) bool {
	sameText := func(a, b setting) bool { return a.text == b.text }
	if c.open() || c.midCall() || c.unrepeatable || !slices.EqualFunc(c.settings, c.initial, sameText) {
		return false
	}
	if p, ok := s.mode.(*pooler); ok {
		return !slices.ContainsFunc(p.lines, func(l *line) bool { return l.client == c && p.pinned(l) })
	}
	t := s.transaction
	if t.conn == nil || t.conn.Status != active || t.conn.Unsynced || t.adopted || len(t.holds)+c.sessionLocks > 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), resetTime)
	defer cancel()
	found, err := s.db.survey(ctx, t.conn)
	if err != nil { // the commit reports it
		return false
	}
	effects := found.catalog.reach(t.last.effects)
	return !found.held && found.temporary == 0 && len(effects.Session) == 0 && (len(found.locks) == 0 || c.locksForUnit())
}

// locksForUnit reports whether a client has asked for an advisory lock that ends with its transaction.
func (c *client) locksForUnit() bool {
	return c.stayer != nil && c.stayer.Advisory() && !c.stayer.Locks
}
