package sql

import (
	"context"
	"slices"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// A worker instance lives for days, and there may be more instances than server connections. So the instance's pooler
// returns a server connection to the pool whenever it can recreate the client's session on another connection.

// WorkerSeat implements capability.Resource.
func (d *database) WorkerSeat(v capability.Visit) capability.Seat {
	s := &seat{db: d.forWorkers, visit: v, grant: grantOf(v.Grant)}
	if v.RollBack {
		s.transaction = &transaction{seat: s}
		s.mode = s.transaction
	} else {
		s.mode = &pooler{seat: s, forWorker: true}
	}
	return s
}

// shortLockWait limits how long a statement waits for a lock. The whole guest is blocked during a statement, so a lock
// that another connection of the same guest holds would never be released.
const shortLockWait = "lock_timeout = '2s'"

// locksBeside reports whether another client than c has an open transaction that may hold locks.
func (p *pooler) locksBeside(c *client) bool {
	return slices.ContainsFunc(p.conns, func(sc *serverConn) bool { return sc.client != c && sc.Status != idle && sc.client.acted })
}

// limitLockWait returns the statements that apply shortLockWait while the instance could deadlock with itself. Once
// that danger is over, it returns the statements that restore the client's own lock_timeout.
func (p *pooler) limitLockWait(sc *serverConn) []string {
	c := sc.client
	switch needed := p.limitsLockWait || p.locksBeside(c); {
	case c.status == failed || sc.Unsynced:
	case needed && c.status == active:
		return []string{"SET LOCAL " + shortLockWait}
	case needed:
		sc.limited = true
		return committed("SET " + shortLockWait)
	case sc.limited && c.status == idle:
		sc.limited = false
		own := slices.DeleteFunc(slices.Clone(c.settings), func(s setting) bool { return s.name != "lock_timeout" })
		return committed(append([]string{"RESET lock_timeout"}, repeating(own)...)...)
	}
	return nil
}

// sessionOf returns the statements that recreate a client's session on a new server connection. They must run after the
// settings of the client's handshake.
func (p *pooler) sessionOf(c *client) (all []string) {
	all = committed(repeating(c.settings)...)
	if c.status == active {
		all = append(all, "BEGIN", p.idleLimit())
	}
	return all
}

// noteLasting records what a statement leaves in the server's session apart from settings, such as advisory locks.
func (s *state) noteLasting(cmd *command) {
	switch {
	case cmd.Kind == statement.SetCharacteristics, cmd.Verb == "PREPARE", cmd.Verb == "LOAD":
		s.unrepeatable = true
	case cmd.Locks:
		s.sessionLocks++
	case slices.Contains(cmd.Calls, "pg_advisory_unlock_all"):
		s.sessionLocks = 0
	case slices.Contains(cmd.Calls, "pg_advisory_unlock"), slices.Contains(cmd.Calls, "pg_advisory_unlock_shared"):
		s.sessionLocks = max(0, s.sessionLocks-1)
	}
}

func (p *pooler) has(c *client) bool {
	return slices.ContainsFunc(p.conns, func(sc *serverConn) bool { return sc.client == c })
}

// releaseMovable returns to the pool each server connection whose client can continue on another connection.
func (p *pooler) releaseMovable() {
	p.giveBack(func(sc *serverConn) bool { return sc.client.movable() && !p.pinned(sc) })
	p.keepPlaces(len(p.conns))
}

// pinned reports whether a server connection has session state that sessionOf cannot recreate.
func (p *pooler) pinned(sc *serverConn) bool {
	c := sc.client
	if c.unrepeatable {
		return true
	}
	if sc.inspected { // The session was inspected, and no statement has changed it since.
		return sc.pinned
	}
	known := p.db.recentCatalog()
	if sc.writer == nil || (!c.hasSessionState && known != nil && !lasting(known.reach(sc.effects))) {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), resetTimeout)
	defer cancel()
	found, err := p.db.inspectSession(ctx, sc.Conn)
	// After an error the session's state is unknown, so keep the connection. If it is lost, the client's next statement
	// reports that.
	sc.pinned = err != nil || found.held || len(found.locks)+found.temporary > 0 || len(found.catalog.reach(sc.effects).Session) > 0
	sc.inspected = true
	if !sc.pinned {
		c.sessionLocks = 0
	}
	c.hasSessionState = sc.pinned
	return sc.pinned
}

// leavesNothing reports whether a client that may have session state in fact has none that the next message of a reused
// instance would miss. The check costs a round trip, but can save the instance from being discarded.
func (s *seat) leavesNothing(c *client) bool {
	sameText := func(a, b setting) bool { return a.text == b.text }
	if c.open() || c.midCall() || c.unrepeatable || !slices.EqualFunc(c.settings, c.initial, sameText) {
		return false
	}
	if p, ok := s.mode.(*pooler); ok {
		return !slices.ContainsFunc(p.conns, func(sc *serverConn) bool { return sc.client == c && p.pinned(sc) })
	}
	t := s.transaction
	if t.conn == nil || t.conn.Status != active || t.conn.Unsynced || t.adopted || len(t.holds)+c.sessionLocks > 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(context.Background(), resetTimeout)
	defer cancel()
	found, err := s.db.inspectSession(ctx, t.conn)
	if err != nil { // The commit that follows reports the error.
		return false
	}
	effects := found.catalog.reach(t.last.effects)
	return !found.held && found.temporary == 0 && len(effects.Session) == 0 && (len(found.locks) == 0 || c.locksForUnit())
}

// locksForUnit reports whether a client has asked for an advisory lock that ends with its transaction.
func (c *client) locksForUnit() bool {
	return c.stateStatement != nil && c.stateStatement.Advisory() && !c.stateStatement.Locks
}
