package sql

import (
	"bytes"
	"context"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// The connections of a guest take turns on the server. The host cannot block a single connection, because the whole
// guest is blocked during a call. So a guest with several connections asks before it sends, and does other work while a
// connection has to wait.

// turnOp asks whether a connection should send now. The call's body is the beginning of the bytes to be sent.
var turnOp = &capability.Op{Name: "sql_turn", Effect: capability.Relays}

// The answers to turnOp.
const (
	turnNow   = ""
	turnYield = "yield" // let the other connections go first, as long as they have something to send
	turnWait  = "wait"  // wait until another connection has ended its transaction
)

// turn answers turnOp. The answer depends only on the guest's bytes and their results, so a replay gets the same
// answer.
func (s *session) turn(c *client, head []byte) string {
	if c.changed || c.unsynced || len(c.in)+len(c.plan) > 0 || !runsStatement(head) {
		return turnNow
	}
	shared := s.grant.transaction || s.run.Durable() || (s.seat() != nil && s.seat().visit.RollBack)
	answer := turnNow
	for _, other := range s.clients {
		isolated := other.ran && c.status != idle && !c.ran && max(other.isolation, s.grant.isolation) > statement.ReadCommitted
		busy := (other.acted || isolated) && !other.waitedFor && !c.acted
		// Do not wait for a client that is reading rows, because its loop may itself be waiting for this statement.
		reading := other.declared || other.unsynced
		switch {
		case other == c:
		case shared && (other.changed || (busy && !reading)):
			return turnWait
		case busy, other == s.client && other.calledForEffect:
			answer = turnYield
		}
	}
	return answer
}

// takesTurn records that client c sends. If c was told to wait and sends anyway, the other open transactions must be
// waiting for c. They are marked, so that turn does not make a client wait for them again unless they have written.
func (s *session) takesTurn(c *client) {
	if !c.waiting {
		return
	}
	c.waiting = false
	for _, other := range s.clients {
		other.waitedFor = other != c && other.open()
	}
}

// runsStatement reports whether the guest's bytes begin with a protocol message that needs a transaction on the server.
// head may be only the beginning of that message.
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
	case statement.Begin: // A BEGIN in a Parse message may be part of a pipeline, in which other statements follow.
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

// interrupt checks whether another client may use the server's session in the middle of the owner's transaction. It
// returns errNoTurn unless the owner has written nothing that it could roll back.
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

// continuesCursor reports whether a command only continues a cursor, and can safely do so inside the transaction of
// another client. The cursor has its own snapshot, but it would see the other client's settings, so these must not
// differ.
func (t *transaction) continuesCursor(c *client, cmd *command) bool {
	if t.owner == nil || t.owner == c || t.owner.status == failed || cmd.refusal != nil || !(cmd.continues || usesCursor(cmd.Statement)) {
		return false
	}
	effects := t.last.effects
	if known := t.knownCatalog(); known != nil {
		effects = known.named(effects)
	}
	return !changesRows(effects.Local) && !changesRows(effects.Session) && slices.Equal(c.settings, t.owner.settings)
}

// fetchInOtherUnit runs a command for which continuesCursor is true. A failure of the command ends the run, because it
// has also aborted the other client's transaction.
func (t *transaction) fetchInOtherUnit(ctx context.Context, cmd *command, reserve func(int) error) error {
	pipe := pipeline{commands: []*command{cmd}, sync: true}
	if err := pipe.run(ctx, t.conn, reserve); err != nil || !pipe.failed {
		return err
	}
	return pgconn.ErrorResponseToPgError(cmd.result.err)
}

// overtaken reports whether a statement relies on an isolated snapshot, although another client of the run has written
// since that snapshot was taken.
func (t *transaction) overtaken(c *client, cmd *command) bool {
	if !c.ran || c.sawWrites == t.writes || cmd.controlsTransaction() {
		return false
	}
	if cmd.Selects {
		return c.isolation > statement.ReadCommitted && !cmd.continues && !usesCursor(cmd.Statement)
	}
	return max(c.isolation, t.grant.isolation) > statement.ReadCommitted
}
