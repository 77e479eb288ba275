package sql

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// worker is the capability's part in an instance that lives like a worker process. It has a session of its own, and a second
// one for the transaction of each message. A guest's connection moves between the two, whenever it is between its units.
type worker struct {
	run     capability.Worker
	own     *session
	message *session // nil unless a message with a transaction has used the database
	current *session // has the call in progress
	failed  *abi.End // how the message ends, after a fault that the guest has got as an error
	// committed is closed when the last message has left its seat. Until then its commit uses the clients. It may be nil.
	committed chan struct{}
}

var _ interface {
	capability.Holder
	capability.Renewer
	capability.Settler
	capability.Conversation
} = (*worker)(nil)

// ownRun is a Worker whose Seat is its own.
type ownRun struct{ capability.Worker }

func (r ownRun) Seat() capability.Seat { return r.OwnSeat() }

// newWorker makes s the worker's own session.
func newWorker(run capability.Worker, s *session) *worker {
	w := &worker{run: run, own: s, current: s}
	s.run, s.worker = ownRun{run}, w
	s.clients = map[uint64]*client{}
	s.grant.transaction = false
	return w
}

// messageSeat returns nil between messages.
func (w *worker) messageSeat() *seat {
	s, _ := w.run.Seat().(*seat)
	return s
}

// pooler returns nil in a trial, whose own statements are rolled back too.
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
		if n, err := numberOf(x.Target); err == nil { // the session reports a wrong one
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

// route returns the session for bytes on a connection, and moves the connection there.
func (w *worker) route(n uint64, body []byte) *session {
	seat, side := w.messageSeat(), w.run.Side()
	if seat == nil {
		return w.own
	}
	if seat.transaction == nil {
		seat.borrowed = true // so that its Commit looks after earlier attempts
		return w.own
	}
	if w.message == nil {
		w.beginMessage(seat)
	}
	to, from := w.message, w.own
	if p := w.pooler(); p != nil && side == capability.InBackground {
		to, from = from, to
		p.impatient = seat.transaction.acted
	}
	c := from.clients[n]
	switch {
	case c == nil:
		if c = to.clients[n]; c != nil {
			c.intruded = false
		}
		return to
	case c.midCall() || len(body) == 0 || bytes.Equal(body, terminate):
		return from
	case !w.detach(from, c):
		c.intruded = side != capability.UnknownSide
		return from
	}
	delete(from.clients, n)
	to.clients[n] = c
	return to
}

func (w *worker) beginMessage(seat *seat) {
	w.message = &session{kind: w.own.kind, run: w.run, worker: w, granted: true, grant: seat.grant,
		clients: map[uint64]*client{}}
	if own := w.own.seat(); own != nil && own.transaction != nil { // a trial's locks would block its message
		own.mode.leave()
	}
}

// detach prepares a client for the other session. It reports whether that is possible.
func (w *worker) detach(from *session, c *client) bool {
	if !c.movable() {
		return false
	}
	if p := w.pooler(); from == w.own && p != nil {
		p.loosen()
		return !c.open() || !p.has(c)
	}
	if seat := from.seat(); seat != nil {
		seat.mode.drop(c)
	}
	return true
}

// midCall reports whether a client has not finished what it has last asked for.
func (c *client) midCall() bool {
	return c.unsynced || c.skipping || c.flow != nil || c.copying != nil || len(c.in)+len(c.plan) > 0 || !c.unread.empty()
}

// movable reports whether a client's unit can go on in another transaction. Python's drivers leave one open after a query.
func (c *client) movable() bool {
	return !c.midCall() && !c.acted && !c.declared && !c.readOnly && len(c.savepoints) == 0 &&
		c.isolation <= statement.ReadCommitted && (c.status == idle || !c.hasRowsAtServer())
}

func (c *client) hasRowsAtServer() bool {
	for _, w := range c.portals {
		if w.result != nil && w.result.suspended {
			return true
		}
	}
	return false
}

var errMixed = clash("a message and background work share a connection while it has an open transaction; " +
	"commit first, or give each its own connection")

// execute is session.execute for a guest that must live on, because it may hold the buffers of earlier messages. So it gets
// a fault as an error. If the statement was a message's, that fails whatever the guest returns.
func (w *worker) execute(ctx context.Context, s *session, c *client, works []*work) error {
	first := works[0]
	if c.cutOff = c.cutOff && c.status == failed; c.cutOff {
		first.result = answerCutOff(first)
		return nil
	}
	side := w.run.Side()
	c.ofMessage = c.ofMessage || side == capability.ForMessage || (side == capability.UnknownSide && !c.open())
	if p := w.pooler(); p != nil && s == w.message {
		s.seat().transaction.impatient = p.locksBeside(c)
	}
	fault := errMixed
	if !c.intruded {
		fault = s.execute(ctx, c, works)
	}
	if c.intruded = false; fault == nil || ctx.Err() != nil {
		return fault
	}
	s.fault, s.faultedAt = fault, first.Shape(nil)
	end := s.faultEnd()
	s.fault = nil
	if s != w.message && side == capability.InBackground {
		w.run.Log(slog.LevelWarn, "background work has failed: "+end.Text)
	} else if w.failed == nil {
		w.failed = &end
	}
	if p, ok := s.seat().mode.(*pooler); ok {
		p.giveBack(func(l *line) bool { return l.client == c })
	} else {
		s.seat().mode.leave()
	}
	s.portals = slices.DeleteFunc(s.portals, func(p *portal) bool { return p.client == c || s == w.message })
	c.cutOff = true
	first.result = &result{err: failure(codeConnectionFailure, "%s", end.Text)}
	return nil
}

const codeConnectionFailure = "08006"

// answerCutOff answers in a unit that the server has rolled back, until the guest ends it too.
func answerCutOff(w *work) *result {
	if !w.describe && (w.Kind == statement.Commit || w.Kind == statement.Rollback) {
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
		p.loosen()
	}
}

// Renew implements capability.Renewer.
func (w *worker) Renew() {
	if p := w.pooler(); p != nil {
		p.waited = 0
		p.impatient = false
		p.loosen()
	}
}

// Midway implements capability.Conversation. A message could wait for a lock of such a unit, and the whole guest with it.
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
	if w.failed != nil && end.Cause == abi.Returned {
		*end = *w.failed
	}
	s := w.message
	w.failed, w.message, w.current = nil, nil, w.own
	if s == nil {
		if seat, own := w.messageSeat(), w.own.seat(); seat != nil && own != nil {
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
			c.cutOff = true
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
		if c.cutOff && c.status == active {
			c.status = failed
		}
	}
	if len(w.own.clients) > maxClients {
		return fmt.Sprintf("it has over %d connections to its database", maxClients)
	}
	return spoiled
}

// settleOwn looks after the units that a message has left open outside its transaction. After a success, its background work may
// still commit one. After a failure nobody may, because the message comes again.
func (w *worker) settleOwn(end *abi.End) (spoiled string) {
	for _, c := range w.own.clients {
		left := c.ofMessage && c.status != idle && c.acted
		c.ofMessage = false
		switch {
		case !left:
		case end.Cause != abi.Returned || end.Outcome.Kind != abi.Success:
			w.own.drop(c)
			c.cutOff, c.status = true, failed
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
