package sql

import (
	"bytes"
	"context"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// The connections of a run take turns. The host cannot make one wait, because the whole guest stands still during a call. So
// a guest with several asks before it sends, and does something else meanwhile.

// turnOp asks whether a connection should send the bytes that begin with the body.
var turnOp = &capability.Op{Name: "sql_turn", Effect: capability.Relays}

// The answers to turnOp.
const (
	turnNow   = ""
	turnYield = "yield" // let the others go first, as long as they have something to send
	turnWait  = "wait"  // until another has ended its transaction
)

// turn answers turnOp. It uses only what follows from the guest's bytes and their results, so a replay gets the same answer.
func (s *session) turn(c *client, head []byte) string {
	if c.changed || c.unsynced || len(c.in)+len(c.plan) > 0 || !runsStatement(head) {
		return turnNow
	}
	shared := s.grant.transaction || s.run.Durable() || (s.seat() != nil && s.seat().visit.RollBack)
	answer := turnNow
	for _, other := range s.clients {
		isolated := other.ran && c.status != idle && !c.ran && max(other.isolation, s.grant.isolation) > statement.ReadCommitted
		busy := (other.acted || isolated) && !other.passed && !c.acted
		reading := other.declared || other.unsynced // its rows may wait for this very statement
		switch {
		case other == c:
		case shared && (other.changed || (busy && !reading)):
			return turnWait
		case busy, other == s.client && other.summoned:
			answer = turnYield
		}
	}
	return answer
}

// takesTurn notes that a client sends. If it was told to wait, the open units wait for it, and will do so again.
func (s *session) takesTurn(c *client) {
	if !c.waiting {
		return
	}
	c.waiting = false
	for _, other := range s.clients {
		other.passed = other != c && other.open()
	}
}

// runsStatement reports whether bytes of the guest begin with a message that needs a unit. They may be cut short.
func runsStatement(head []byte) bool {
	if len(head) < 5 {
		return false
	}
	body := head[5:]
	switch head[0] {
	case 'B', 'D':
		return true
	case 'P':
		_, body, _ = bytes.Cut(body, []byte{0})
	case 'Q':
	default:
		return false
	}
	text, _, whole := bytes.Cut(body, []byte{0})
	st := statement.Parse(string(text))
	switch st.Kind {
	case statement.Commit, statement.Rollback, statement.Empty:
		return !whole
	case statement.Begin: // in a pipeline, statements follow
		return head[0] == 'P'
	}
	return !usesCursor(st)
}

var errNoTurn = &refusal{retry: true, text: "another connection of this run has an open transaction, and with transaction = true " +
	"all share one; use that connection, or wait until it has committed"}

// endTurns fails a run that ends while a statement waits for its turn.
func (s *session) endTurns(end *abi.End) {
	for _, c := range s.clients {
		switch {
		case !c.waiting:
		case end.Cause == abi.Timeout, end.Cause == abi.Returned && end.Outcome.Kind == abi.Success:
			*end = errNoTurn.end("sql: a statement has waited until the run's end: " + errNoTurn.text)
		}
		c.waiting = false
	}
}

// interrupt lets another client have the session in the middle of the owner's unit, if that has nothing to roll back.
func (t *transaction) interrupt(ctx context.Context) error {
	busy := t.owner.changed
	if !busy && len(t.last.effects.Calls) > 0 {
		answers, err := t.conn.Query(ctx, anyVolatile(t.last.effects.Calls))
		if err != nil {
			return err
		}
		busy = isTrue(answers[0].Rows[0][0])
	}
	if busy {
		return errNoTurn
	}
	return nil
}

func usesCursor(st *statement.Statement) bool {
	return st.Verb == "FETCH" || st.Verb == "MOVE" || st.Verb == "CLOSE"
}

// readsOn reports whether a work only goes on with a cursor, and can do so inside the unit of another client. The cursor has its own
// snapshot, but would see that client's settings.
func (t *transaction) readsOn(c *client, w *work) bool {
	if t.owner == nil || t.owner == c || t.owner.status == failed || w.refusal != nil || !(w.continues || usesCursor(w.Statement)) {
		return false
	}
	effects := t.last.effects
	if known := t.knownCatalog(); known != nil {
		effects = known.named(effects)
	}
	return !changesRows(effects.Local) && !changesRows(effects.Session) && slices.Equal(c.settings, t.owner.settings)
}

// readAside runs such a work. An error would fail the other client's unit too.
func (t *transaction) readAside(ctx context.Context, w *work, room func(int) error) error {
	line := pipeline{works: []*work{w}, sync: true}
	if err := line.run(ctx, t.conn, room); err != nil || !line.failed {
		return err
	}
	return pgconn.ErrorResponseToPgError(w.result.err)
}

// overtaken reports whether a statement relies on a snapshot that another client of the run has changed.
func (t *transaction) overtaken(c *client, w *work) bool {
	if !c.ran || c.sawWrites == t.writes || w.alone() {
		return false
	}
	if w.Selects {
		return c.isolation > statement.ReadCommitted && !w.continues && !usesCursor(w.Statement)
	}
	return max(c.isolation, t.grant.isolation) > statement.ReadCommitted
}
