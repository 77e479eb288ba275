package sql

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// transaction is the mode in which a run has one transaction, or a durable run one for each step. Each unit of the guest is a
// savepoint in it. What ends a unit is sent with the statements of the next, so BEGIN, COMMIT and ROLLBACK cost no round trip.
type transaction struct {
	*seat
	conn *pool.Conn // nil between two steps
	step string     // the last one that the inbox has for this run
	begun
}

// begun is what the host knows about the server's transaction.
type begun struct {
	level statement.Level // never Unnamed once it has begun
	used  bool            // a statement of the guest has run
	acted bool            // and not only read

	owner  *client // whose unit the savepoint is for; nil if that has ended
	marked bool    // the savepoint exists
	undo   bool    // its unit was rolled back
	// settingsOf is the client whose settings the session has. stale is true if it may have others too.
	settingsOf *client
	stale      bool
}

// unit is the name of the savepoint.
const unit = "guesthand_unit"

// errTaken means that the message's row in the inbox has changed since the run began.
var errTaken = errors.New("another run has the message")

// begin opens the server's transaction, and claims the message. If another run has it, there is no transaction afterwards.
func (t *transaction) begin(ctx context.Context, level statement.Level) (e capability.Entry, err error) {
	if t.conn == nil {
		if t.conn, err = t.borrow(ctx, 0); err != nil {
			return e, err
		}
	}
	level = max(level, t.grant.isolation)
	start := []string{"BEGIN", t.idleLimit()}
	if level != statement.Unnamed {
		start[0] += " ISOLATION LEVEL " + statement.Levels[level]
	}
	if t.visit.Key == nil {
		_, err = t.conn.Query(ctx, start...)
	} else {
		e, err = t.db.inbox.claim(ctx, t.conn, start, &t.visit)
	}
	if t.begun = (begun{level: max(level, statement.ReadCommitted)}); err != nil || e.Found != capability.Open {
		t.leave()
	}
	return e, err
}

// ensure begins in the middle of a run.
func (t *transaction) ensure(ctx context.Context, level statement.Level) error {
	if t.conn != nil {
		return nil
	}
	e, err := t.begin(ctx, level)
	if err == nil && (e.Found != capability.Open || e.Step != t.step) {
		t.leave()
		return errTaken
	}
	return err
}

func (t *transaction) execute(ctx context.Context, c *client, works []*work, room func(int) error) error {
	first := works[0]
	if first.result = t.answer(c, first); first.result != nil {
		return nil
	}
	for _, w := range works {
		if w.refusal == nil && !w.describe {
			w.refusal = t.refusal(c, w)
		}
	}
	if first.alone() && first.Kind != statement.RollbackTo && first.refusal == nil {
		return t.setModes(ctx, c, first)
	}
	if t.owner != nil && t.owner != c && t.owner.acted {
		first.result = &result{err: failure(codeActive, "another connection of this run has an open transaction, and with "+
			"transaction = true all share one; use that connection, or wait until it has committed")}
		return nil
	}
	if t.conn != nil && c.isolation > t.level { // another connection has begun since this one's BEGIN
		if t.used {
			first.result = &result{err: t.lateIsolation(c.isolation)}
			return nil
		}
		t.leave()
	}
	if err := t.ensure(ctx, c.isolation); err != nil {
		return err
	}
	line := pipeline{before: t.openUnit(c), works: works, sync: true}
	if err := line.run(ctx, t.conn, room); err != nil {
		return err
	}
	c.introduce(t.conn, first.result)
	if t.conn.Status == idle { // no statement is known that does this
		return errors.New("the handler has ended the host's transaction")
	}
	ran := c.unsynced
	for _, w := range works {
		if !w.describe {
			// A setting for the unit alone is of use only if a statement follows.
			t.stale = t.stale || ran || c.status != idle || w.Verb == "SET" || w.Verb == "RESET" || len(w.Configs) > 0 || w.Verb == "DO"
			t.used, t.acted, ran = t.used || w.refusal == nil, t.acted || !w.Reads && w.Kind == statement.Plain || w.Kind == statement.CopyIn, true
		}
	}
	last := line.latest
	if e := last.result.err; e != nil && e.Code == codeSerialization { // the guest would try again with the same snapshot
		return pgconn.ErrorResponseToPgError(e)
	}
	if c.status == idle && (line.failed || last.last || !ran) {
		t.endUnit(line.failed)
	}
	return nil
}

// answer returns the result of a work that needs no server, or nil.
func (t *transaction) answer(c *client, w *work) *result {
	ends := !w.describe && (w.Kind == statement.Commit || w.Kind == statement.Rollback)
	switch {
	case ends && w.Chain && c.status == idle:
		return nil // see refusal
	case ends, w.Kind == statement.Empty:
		undo := w.Kind == statement.Rollback || c.status == failed
		if t.owner == c {
			t.endUnit(undo)
		}
		switch {
		case w.Kind == statement.Empty:
			return &result{}
		case undo:
			return &result{tag: "ROLLBACK"}
		}
		return &result{tag: "COMMIT"}
	case c.status == failed && (w.Kind != statement.RollbackTo || t.owner != c):
		return &result{err: &pgproto3.ErrorResponse{Severity: "ERROR", SeverityUnlocalized: "ERROR", Code: codeFailed,
			Message: "current transaction is aborted, commands ignored until end of transaction block"}}
	}
	return nil
}

// refusal returns the error for a statement that would mean something else in the run's transaction, or nil.
func (t *transaction) refusal(c *client, w *work) *pgproto3.ErrorResponse {
	level := max(t.grant.isolation, statement.ReadCommitted)
	switch k := w.Kind; {
	case c.status == idle && (k == statement.Savepoint || k == statement.Release || k == statement.RollbackTo || w.Chain):
		return failure(codeNoTransaction, "%s can only be used in transaction blocks", w.Shape(nil))
	case w.Name == unit:
		return failure(codeUnsupported, "the name %s is the host's", unit)
	case k == statement.SetCharacteristics && (w.Isolation > level || w.ReadOnly),
		k == statement.Set && w.Verb == "SET" && strings.HasPrefix(w.Name, "default_transaction_"):
		return failure(codeActive, "the defaults for transactions cannot change, because the run has only one; "+
			"set sql.isolation in config.toml, or name the modes in BEGIN")
	case k != statement.SetCharacteristics && w.Isolation > max(level, t.level) && t.used:
		return t.lateIsolation(w.Isolation)
	case w.Empties:
		return failure(codeUnsupported, "the table would keep its rows, because only the host commits; use TRUNCATE or DROP TABLE")
	case w.Locks && t.visit.Durable:
		return failure(codeUnsupported, "a session's advisory lock would end with the step of a durable run; use pg_advisory_xact_lock")
	}
	for _, config := range w.Configs {
		if _, _, _, known := w.config(config); !known {
			return failure(codeUnsupported, "the host must repeat a set_config that outlasts its transaction, so it needs "+
				"constants or parameters, and no FROM, WHERE or CASE; pass true as the third one, or use SET")
		}
	}
	return nil
}

func (t *transaction) lateIsolation(wanted statement.Level) *pgproto3.ErrorResponse {
	return failure(codeActive, "the run's transaction has begun as %s; add isolation = %q to the handler's sql in config.toml",
		statement.Levels[t.level], statement.Levels[wanted])
}

// setModes stands in for BEGIN and SET TRANSACTION. The client remembers the modes for the unit's first statement.
func (t *transaction) setModes(ctx context.Context, c *client, w *work) error {
	w.result = &result{tag: "SET"}
	switch {
	case w.Kind == statement.Begin && w.Verb == "START":
		w.result.tag = "START TRANSACTION"
	case w.Kind == statement.Begin:
		w.result.tag = "BEGIN"
	case c.status == idle && w.last:
		if t.owner == c {
			t.endUnit(false)
		}
		return nil
	}
	if t.owner != c || !w.ReadOnly {
		return nil
	}
	_, err := t.conn.Query(ctx, "SET TRANSACTION READ ONLY")
	return err
}

// openUnit returns the statements that must precede one of a client.
func (t *transaction) openUnit(c *client) []string {
	if t.owner == c {
		return nil
	}
	all := t.closeUnit()
	// The end of a savepoint does not end SET LOCAL, and functions can set what the host does not see. So all is reset.
	if other := t.settingsOf; t.stale || other != c && (len(c.settings) > 0 || other != nil && len(other.settings) > 0) {
		all = slices.Concat(all, []string{"SET SESSION AUTHORIZATION DEFAULT", "RESET ALL"}, t.conn.Restore, repeating(c.settings),
			[]string{t.idleLimit()})
	}
	if all = append(all, "SAVEPOINT "+unit); c.readOnly {
		all = append(all, "SET TRANSACTION READ ONLY") // ends with the savepoint
	}
	t.owner, t.settingsOf, t.marked, t.stale = c, c, true, false
	return all
}

func (t *transaction) endUnit(undo bool) { t.owner, t.undo = nil, undo }

// closeUnit returns the statements that remove the savepoint. A unit that is still open has only read.
func (t *transaction) closeUnit() (all []string) {
	if t.undo {
		all = append(all, "ROLLBACK TO "+unit)
	}
	if t.marked {
		all = append(all, "RELEASE "+unit)
	}
	t.owner, t.marked, t.undo = nil, false, false
	return all
}

func (t *transaction) drop(c *client) {
	if t.owner == c {
		t.endUnit(true)
	}
}

func (t *transaction) waits() {
	if t.conn != nil && t.used {
		t.db.warnOfWait(t.visit.Job)
	}
}

// commitStep commits a step of a durable run, and notes its name in the inbox.
func (t *transaction) commitStep(ctx context.Context, name string) error {
	if t.visit.Key == nil {
		return nil
	}
	if err := t.ensure(ctx, statement.Unnamed); err != nil {
		return err
	}
	t.step = name
	return t.commit(ctx, t.db.inbox.step(t.visit.Key, name))
}

// commitRun commits the end of a run, and marks the message as done.
func (t *transaction) commitRun(ctx context.Context, outcome []byte) error {
	if t.visit.Key == nil && t.conn == nil {
		return nil
	}
	if t.visit.RollBack { // a trial fails where a commit would
		_, err := t.conn.Query(ctx, append(t.closeUnit(), "SET CONSTRAINTS ALL IMMEDIATE")...)
		return err
	}
	if err := t.ensure(ctx, statement.Unnamed); err != nil {
		return err
	}
	if t.visit.Key == nil || outcome == nil && !t.visit.Durable { // the claim says it all
		return t.commit(ctx, "")
	}
	return t.commit(ctx, t.db.inbox.done(t.visit.Key, outcome))
}

// commit ends the server's transaction, after an update of the inbox unless that is "".
func (t *transaction) commit(ctx context.Context, update string) error {
	all := t.closeUnit()
	if update != "" {
		all = append(all, "SET SESSION AUTHORIZATION DEFAULT", update) // the guest may have taken another role
	}
	all = append(all, "COMMIT")
	conn := t.conn
	t.conn, t.begun = nil, begun{}
	defer t.db.pool.Put(conn)
	began := time.Now()
	answers, err := conn.End(ctx, all...)
	t.db.slow.note(time.Since(began))
	if err == nil && answers[len(all)-1].Tag != "COMMIT" {
		return errors.New("a statement has failed, so the server has rolled back")
	}
	if err != nil {
		return fmt.Errorf("COMMIT: %w", err)
	}
	return nil
}

func (t *transaction) leave() {
	if t.conn != nil {
		t.reset(t.conn)
	}
	t.conn, t.begun = nil, begun{}
}
