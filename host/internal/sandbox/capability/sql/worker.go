package sql

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// worker is the state of the sql capability for a worker instance, which lives on across messages like a worker
// process. It has one session for the instance itself, and a second session for the transaction of the current message.
// A connection of the guest can move between the two sessions while it has no open transaction that has written.
type worker struct {
	run     capability.Worker
	own     *session
	message *session // nil unless a message with a transaction has used the database
	current *session // the session that handles the call in progress
	failed  *abi.End // how the current message must end, after a database error that was passed to the guest; or nil
	// committed is closed when the previous message has committed and left its seat. Until then, that commit still uses
	// the clients. committed is nil before the first such message.
	committed chan struct{}
}

var _ interface {
	capability.Holder
	capability.Renewer
	capability.Settler
	capability.Conversation
} = (*worker)(nil)

// ownRun wraps a capability.Worker so that Seat returns the instance's own seat, not that of the current message.
type ownRun struct{ capability.Worker }

func (r ownRun) Seat() capability.Seat { return r.OwnSeat() }

// newWorker returns a worker that uses s as the instance's own session.
func newWorker(run capability.Worker, s *session) *worker {
	w := &worker{run: run, own: s, current: s}
	s.run = ownRun{run}
	s.worker = w
	s.clients = map[uint64]*client{}
	s.grant.transaction = false
	return w
}

// messageSeat returns the current message's access to the database, or nil between messages.
func (w *worker) messageSeat() *seat {
	s, _ := w.run.Seat().(*seat)
	return s
}

// pooler returns the mode of the instance's own session. It returns nil if the instance has no seat, and in a trial
// run, where the instance's own statements run in a transaction that is rolled back.
func (w *worker) pooler() *pooler {
	if w.own.seat() == nil {
		return nil
	}
	p, _ := w.own.seat().mode.(*pooler)
	return p
}

// Admit implements capability.Session.
func (w *worker) Admit(x *capability.Exchange) error { return w.current.Admit(x) }

// Answered implements capability.Session.
func (*worker) Answered(*capability.Exchange) {}

// Do implements capability.Session.
func (w *worker) Do(ctx context.Context, x *capability.Exchange) (capability.Answer, error) {
	if x.Op == sendOp || x.Op == turnOp {
		w.awaitCommit()
		if n, err := numberOf(x.Target); err == nil { // If the target is malformed, session.relay reports that.
			w.current = w.route(n, x.Body)
		}
	}
	return w.current.Do(ctx, x)
}

func (w *worker) awaitCommit() {
	if w.committed != nil {
		<-w.committed
	}
}

// route returns the session that must handle bytes on connection n: that of the message, or the instance's own. It
// moves the connection's client to that session if necessary.
func (w *worker) route(n uint64, body []byte) *session {
	seat := w.messageSeat()
	side := w.run.Side()
	if seat == nil {
		return w.own
	}
	if seat.transaction == nil {
		seat.borrowed = true // so that the seat's Commit waits for the standby to have the writes of earlier attempts
		return w.own
	}
	if w.message == nil {
		w.beginMessage(seat)
	}
	to := w.message
	from := w.own
	if p := w.pooler(); p != nil && side == capability.InBackground {
		to, from = from, to
		p.limitsLockWait = seat.transaction.acted
	}
	c := from.clients[n]
	switch {
	case c == nil:
		c = to.clients[n]
		if c != nil {
			c.mixedUse = false
		}
		return to
	case c.midCall() || len(body) == 0 || bytes.Equal(body, terminate):
		return from
	case !w.detach(from, c):
		c.mixedUse = side != capability.UnknownSide
		return from
	}
	delete(from.clients, n)
	to.clients[n] = c
	return to
}

func (w *worker) beginMessage(seat *seat) {
	w.message = &session{kind: w.own.kind, run: w.run, worker: w, granted: true, grant: seat.grant,
		clients: map[uint64]*client{}}
	if own := w.own.seat(); own != nil && own.transaction != nil {
		// In a trial run, roll back the instance's own transaction, whose locks would block the message.
		own.mode.leave()
	}
}

// detach prepares a client to move from one session to the other. It reports whether the client can move.
func (w *worker) detach(from *session, c *client) bool {
	if !c.movable() {
		return false
	}
	if p := w.pooler(); from == w.own && p != nil {
		p.releaseMovable()
		return !c.open() || !p.has(c)
	}
	if seat := from.seat(); seat != nil {
		seat.mode.drop(c)
	}
	return true
}

// midCall reports whether a client is in the middle of a request, or has not read the whole response.
func (c *client) midCall() bool {
	return c.unsynced || c.skipping || c.flow != nil || c.copying != nil || len(c.in)+len(c.plan) > 0 || !c.unread.empty()
}

// movable reports whether the client's open transaction, if any, can continue in another server transaction. That is
// needed because Python's drivers leave a transaction open after each query.
func (c *client) movable() bool {
	return !c.midCall() && !c.acted && !c.declared && !c.readOnly && len(c.savepoints) == 0 &&
		c.isolation <= statement.ReadCommitted && (c.status == idle || !c.hasRowsAtServer())
}

func (c *client) hasRowsAtServer() bool {
	for _, cmd := range c.portals {
		if cmd.result != nil && cmd.result.suspended {
			return true
		}
	}
	return false
}

var errMixed = refuseForNow("a message and background work share a connection while it has an open transaction; " +
	"commit first, or give each its own connection")

// execute is session.execute for a worker instance. A database error must not kill the instance, because it may hold
// buffered data of earlier messages. So the guest gets the error as a failed statement. If the statement belongs to a
// message, that message fails whatever the guest returns.
func (w *worker) execute(ctx context.Context, s *session, c *client, commands []*command) error {
	first := commands[0]
	c.rolledBack = c.rolledBack && c.status == failed
	if c.rolledBack {
		first.result = answerRolledBack(first)
		return nil
	}
	side := w.run.Side()
	c.ofMessage = c.ofMessage || side == capability.ForMessage || (side == capability.UnknownSide && !c.open())
	if p := w.pooler(); p != nil && s == w.message {
		s.seat().transaction.limitsLockWait = p.locksBeside(c)
	}
	fault := errMixed
	if !c.mixedUse {
		fault = s.execute(ctx, c, commands)
	}
	c.mixedUse = false
	if fault == nil || ctx.Err() != nil {
		return fault
	}
	s.fault = fault
	s.faultedAt = first.Shape(nil)
	end := s.faultEnd()
	s.fault = nil
	if s != w.message && side == capability.InBackground {
		w.run.Log(slog.LevelWarn, "background work has failed: "+end.Text)
	} else if w.failed == nil {
		w.failed = &end
	}
	if p, ok := s.seat().mode.(*pooler); ok {
		p.giveBack(func(sc *serverConn) bool { return sc.client == c })
	} else {
		s.seat().mode.leave()
	}
	s.portals = slices.DeleteFunc(s.portals, func(p *portal) bool { return p.client == c || s == w.message })
	c.rolledBack = true
	first.result = &result{err: failure(codeConnectionFailure, "%s", end.Text)}
	return nil
}

const codeConnectionFailure = "08006"

// answerRolledBack answers a statement in a transaction that the server has already rolled back. All statements fail
// until the guest ends the transaction too.
func answerRolledBack(cmd *command) *result {
	if !cmd.describe && (cmd.Kind == statement.Commit || cmd.Kind == statement.Rollback) {
		return &result{tag: "ROLLBACK"}
	}
	return &result{err: failure(codeFailed, "the transaction was rolled back; statements are ignored until its end")}
}

// Waits implements capability.Holder.
func (w *worker) Waits() {
	if seat := w.messageSeat(); seat != nil {
		seat.mode.waits()
		if seat.transaction == nil {
			w.own.Waits()
			return
		}
	}
	if p := w.pooler(); p != nil {
		p.releaseMovable()
	}
}

// Renew implements capability.Renewer.
func (w *worker) Renew() {
	if p := w.pooler(); p != nil {
		p.waited = 0
		p.limitsLockWait = false
		p.releaseMovable()
	}
}

// Midway implements capability.Conversation. It reports whether background work has an open transaction that has
// written. A message could wait for a lock of that transaction, and would block the whole guest.
func (w *worker) Midway(bool) bool {
	for _, c := range w.own.clients {
		if c.status == active && (c.changed || (c.acted && w.own.seat().grant.transaction)) {
			return true
		}
	}
	return false
}

// Settle implements capability.Settler.
func (w *worker) Settle(end *abi.End) (spoiled string) {
	defer w.own.measureHoldings()
	if w.failed != nil && end.Cause == abi.Returned {
		*end = *w.failed
	}
	s := w.message
	w.failed = nil
	w.message = nil
	w.current = w.own
	if s == nil {
		seat := w.messageSeat()
		own := w.own.seat()
		if seat != nil && own != nil {
			own.visit.Tally = seat.visit.Tally
			w.own.explainTimeout(end)
		}
		return w.settleOwn(end)
	}
	spoiled = w.settleOwn(end)
	for n, c := range s.clients {
		c.ofMessage = false
		if !c.movable() {
			spoiled = "a message has left a transaction open, or rows unread"
			c.rolledBack = true
		}
		if p := w.pooler(); c.sessionLocks > 0 && p != nil && !p.has(c) {
			spoiled = "a message has kept an advisory lock, which has ended with its transaction"
		}
		w.own.clients[n] = c
	}
	s.Ends(end)
	w.Renew()
	w.committed = make(chan struct{})
	s.seat().left = w.committed
	for _, c := range s.clients {
		if c.rolledBack && c.status == active {
			c.status = failed
		}
	}
	if len(w.own.clients) > maxClients {
		return fmt.Sprintf("it has over %d connections to its database", maxClients)
	}
	return spoiled
}

// settleOwn handles the transactions that a message has left open in the instance's own session. After a success, the
// message's background work may still commit such a transaction. After a failure, the transaction is rolled back,
// because the message will be delivered again.
func (w *worker) settleOwn(end *abi.End) (spoiled string) {
	for _, c := range w.own.clients {
		left := c.ofMessage && c.status != idle && c.acted
		c.ofMessage = false
		switch {
		case !left:
		case end.Cause != abi.Returned || end.Outcome.Kind != abi.Success:
			w.own.drop(c)
			c.rolledBack = true
			c.status = failed
			spoiled = "a message has failed, and has left a transaction open"
		case c.wrote:
			w.run.Log(slog.LevelWarn, "sql: a transaction has written, but was not committed before the end of its message; "+
				"it keeps its locks, and its writes are lost unless a commit follows")
		}
	}
	return spoiled
}

// Ends implements capability.Holder.
func (w *worker) Ends(end *abi.End) (reusable bool) {
	w.awaitCommit()
	return w.own.Ends(end)
}
