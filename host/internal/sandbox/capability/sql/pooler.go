package sql

import (
	"context"
	"slices"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// pooler is the mode in which the guest's transactions are real transactions on the server. A client, which is a
// connection of the guest, keeps a server connection to itself only while it has an open transaction, or has left state
// in the server's session.
type pooler struct {
	*seat
	conns []*serverConn
	// lostConn has the clients that have written on a server connection, and have since had to give that connection up.
	lostConn map[*client]bool

	forWorker      bool // true if the pooler serves a worker instance; see lasting.go
	limitsLockWait bool // true if the transaction of the instance's current message may hold locks
}

// serverConn is a server connection that a run has borrowed from the pool.
type serverConn struct {
	*pool.Conn
	client *client  // the client that used the connection last
	setup  []string // statements of the host that must run before the client's next statement
	writer *client  // the last client that ran anything but a plain read on the connection
	spared bool     // true if database.spared counts this connection
	// unsure is true if the client may have changed the session since the host last inspected it. effects has the
	// effects of the client's statements.
	unsure  bool
	effects statement.Effects
	// pinned caches the result of pooler.pinned. It is valid only if inspected is true.
	pinned, inspected bool
	limited           bool // true while shortLockWait is set for the session
}

func (sc *serverConn) acted() bool { return sc.writer == sc.client }

// taken reports whether the connection's client needs this very connection, for an open transaction or for known
// session state.
func (sc *serverConn) taken() bool {
	return sc.Status != idle || sc.Unsynced || sc.client.hasSessionState
}

func (p *pooler) execute(ctx context.Context, c *client, commands []*command, reserve func(int) error) error {
	sc, err := p.connOf(ctx, c)
	if err == nil {
		commands, err = admitted(commands, func(cmd *command) error { return p.check(sc, cmd) })
	}
	if err != nil {
		return err
	}
	commands, after := c.untilReset(commands)
	first := commands[0]
	last := commands[len(commands)-1]
	runs := sc.Unsynced || slices.ContainsFunc(commands, func(cmd *command) bool { return !cmd.describe })
	turns := first.controlsTransaction() && first.Kind != statement.SetTransaction && first.Kind != statement.SetCharacteristics
	if p.forWorker {
		sc.setup = append(sc.setup, p.limitLockWait(sc)...)
	}
	pipe := pipeline{before: sc.setup, commands: commands, after: after, sync: last.last || turns || c.status != idle || !runs}
	if turns && (first.Kind == statement.Begin || first.Chain) {
		pipe.after = append(repeating(c.pending), p.idleLimit())
	}
	if err := pipe.run(ctx, sc.Conn, reserve); err != nil {
		return err
	}
	sc.setup = nil
	c.introduce(sc.Conn, &p.grant, first.result)
	for _, cmd := range commands {
		if !cmd.describe && !cmd.Reads && !cmd.controlsTransaction() {
			sc.note(cmd)
		}
	}
	if e := pipe.latest.result.err; e != nil && e.Code == codeNotYet && p.lostConn[c] && slices.Contains(sequenceRoutines, e.Routine) {
		return p.sequenceLost()
	}
	return nil
}

// codeNotYet is the SQLSTATE with which currval and lastval say that the session has not used a sequence yet.
// sequenceRoutines are the server's routines that raise this error.
const codeNotYet = "55000"

var sequenceRoutines = []string{"currval_oid", "lastval"}

func (p *pooler) sequenceLost() error {
	p.db.sequenced.Store(p.visit.Job, true)
	return refuseForNow("currval and lastval need the connection that this run has had to give up; " +
		"the host keeps it for this job from here on, but RETURNING is safer")
}

// check refuses a statement that would give a wrong result because clients share server connections.
func (p *pooler) check(sc *serverConn, cmd *command) error {
	if cmd.AsksSequence() && sc.writer != sc.client && p.lostConn[sc.client] {
		return p.sequenceLost()
	}
	if cmd.AsksSequence() && !sc.client.open() {
		p.db.sequenced.LoadOrStore(p.visit.Job, false)
	}
	return checkAnyMode(cmd)
}

func (sc *serverConn) note(cmd *command) {
	sc.writer = sc.client
	sc.unsure = true
	sc.inspected = false
	if sc.effects.Len() <= statement.MaxNames {
		cmd.trace(&sc.effects)
	}
	if sc.effects.Len() > statement.MaxNames {
		sc.client.hasSessionState = true
		sc.client.unrepeatable = true
	}
}

// needed reports whether the client of sc needs this very connection, including for state that functions and triggers
// have left in the session. leaves is true if the connection would go back to the pool. If leaves is false, and a
// recent catalog shows that none of the functions leaves state, needed does not ask the server.
func (p *pooler) needed(ctx context.Context, sc *serverConn, leaves bool) bool {
	lost, sequenced := p.db.sequenced.Load(p.visit.Job)
	if sc.taken() || (sc.acted() && sequenced && (leaves || lost == true)) {
		return true
	}
	if known := p.db.recentCatalog(); !sc.unsure || (!leaves && known != nil && !lasting(known.reach(sc.effects))) {
		return false
	}
	sc.unsure = false
	found, err := p.db.inspectSession(ctx, sc.Conn)
	// After an error the session's state is unknown, so keep the connection. If it is lost, the client's next statement
	// reports that.
	sc.client.hasSessionState = err != nil || len(found.locks)+found.temporary > 0 || len(found.catalog.reach(sc.effects).Session) > 0
	return sc.client.hasSessionState
}

// spare reports whether a run that waits may keep a server connection, in case it calls currval later. The server
// cannot move that value to another session. Up to half of the pool may be kept in this way, and only while nobody
// waits for a connection.
func (p *pooler) spare(sc *serverConn) bool {
	s := p.db.pool.State()
	if !sc.acted() || sc.client.closed || s.Waiting > 0 {
		return false
	}
	if !sc.spared {
		sc.spared = true
		return p.db.spared.Add(1) <= int64(s.Size/2)
	}
	return true
}

// detach records that the client of sc loses this server connection.
func (p *pooler) detach(sc *serverConn) {
	if sc.acted() && !sc.client.closed {
		if p.lostConn == nil {
			p.lostConn = map[*client]bool{}
		}
		p.lostConn[sc.client] = true
	}
	if sc.spared {
		p.db.spared.Add(-1)
	}
}

// connOf returns a server connection for a client. It prefers the connection that the client used last, because that
// session has the client's value of lastval.
func (p *pooler) connOf(ctx context.Context, c *client) (*serverConn, error) {
	if i := slices.IndexFunc(p.conns, func(sc *serverConn) bool { return sc.client == c }); i >= 0 {
		return p.conns[i], nil
	}
	free := func(sc *serverConn) bool { return !p.needed(ctx, sc, false) }
	for _, sc := range p.conns {
		if !p.forWorker && free(sc) && slices.Equal(sc.client.initial, c.initial) {
			p.detach(sc)
			*sc = serverConn{Conn: sc.Conn, client: c, writer: sc.writer}
			return sc, nil
		}
	}
	p.giveBack(free)
	conn, err := p.borrow(ctx, len(p.conns))
	if err != nil {
		return nil, err
	}
	sc := &serverConn{Conn: conn, client: c, setup: committed(append(p.grant.restoreTimeZone(conn), repeating(c.initial)...)...)}
	if p.forWorker {
		sc.setup = append(sc.setup, p.sessionOf(c)...)
	}
	p.conns = append(p.conns, sc)
	return sc, nil
}

// committed wraps statements in a transaction of their own, so that a later failure in the same round trip does not
// undo them.
func committed(statements ...string) []string {
	if len(statements) == 0 {
		return nil
	}
	return slices.Concat([]string{"BEGIN"}, statements, []string{"COMMIT"})
}

func (p *pooler) drop(c *client) {
	delete(p.lostConn, c)
	p.giveBack(func(sc *serverConn) bool { return sc.client == c && (sc.taken() || sc.acted()) })
}

func (p *pooler) waits() {
	ctx, cancel := context.WithTimeout(context.Background(), resetTimeout)
	defer cancel()
	p.giveBack(func(sc *serverConn) bool { return !sc.taken() && !p.spare(sc) && !p.needed(ctx, sc, true) })
	p.keepPlaces(len(p.conns))
	if slices.ContainsFunc(p.conns, func(sc *serverConn) bool { return sc.Status != idle }) {
		p.db.warnOfWait(p.visit.Job)
	}
}

func (p *pooler) leave() { p.giveBack(func(*serverConn) bool { return true }) }

func (p *pooler) giveBack(which func(*serverConn) bool) {
	p.conns = slices.DeleteFunc(p.conns, func(sc *serverConn) bool {
		gone := which(sc)
		if gone {
			p.detach(sc)
			p.reset(sc.Conn)
		}
		return gone
	})
}
