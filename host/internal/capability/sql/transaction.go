package sql

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/host/internal/capability"
	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// transaction is the mode in which a run has one transaction, or a durable run one for each step. Each unit of the guest is a
// savepoint in it. What ends a unit is sent with the statements of the next, so BEGIN, COMMIT and ROLLBACK cost no round trip.
// unit.go has that.
type transaction struct {
	*seat
	conn   *pool.Conn // nil between two steps
	step   string     // the last one that the inbox has for this run
	writes int        // counts the statements that have surely changed something
	// impatient is true while background work of the same worker may hold locks.
	impatient bool
	begun
}

// begun is what the host knows about the server's transaction.
type begun struct {
	level statement.Level // never Unnamed once it has begun
	used  bool            // a statement of the guest has run
	acted bool            // and not only read

	changed bool            // or left something that a new transaction would lack
	carries bool            // a unit before the last one has acted
	writer  *client         // has acted last
	called  statement.Names // the functions of all statements, until changed is true

	owner  *client // whose unit the savepoint is for; nil if that has ended
	marked bool    // the savepoint exists
	undo   bool    // its unit was rolled back
	last   lastUnit

	catalog    *catalog          // nil until the server has confirmed one
	planned    statement.Effects // of all statements after PREPARE
	cursors    map[string]cursor
	tables     map[string]table // by their OIDs
	durability int              // the strongest of durabilities that a unit has had
	adopted    bool             // a function has made a setting for the session
	opaque     *client          // has such settings whose names are unknown, so that nothing can be reset
	locks
}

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
		e, err = t.db.inbox.claim(ctx, t.conn, start, &t.visit, t.step)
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
	works, err := admitted(works, func(w *work) error { return t.check(c, w) })
	if err != nil {
		return err
	}
	for _, w := range works {
		if c.status == idle && w.needsBlock() {
			w.refusal = failure(codeNoTransaction, "%s can only be used in transaction blocks", w.Shape(nil))
		}
	}
	if first.alone() && first.Kind != statement.RollbackTo && first.refusal == nil {
		return t.setModes(ctx, c, first)
	}
	if t.readsOn(c, first) {
		return t.readAside(ctx, first, room)
	}
	if err := t.makeWay(ctx, c); err != nil {
		return err
	}
	line, err := t.send(ctx, c, works, room)
	if err != nil {
		return err
	}
	c.introduce(t.conn, &t.grant, first.result)
	if t.conn.Status == idle { // no statement is known that does this
		return errors.New("the handler has ended the host's transaction")
	}
	ran := c.unsynced
	for _, w := range line.works {
		if !w.describe {
			ran = true
			t.noteWork(c, w)
		}
	}
	if max(t.last.effects.Len(), t.planned.Len(), len(t.called)) > statement.MaxNames {
		return refuse("a transaction names over %d different functions, tables and settings; divide the work", statement.MaxNames)
	}
	if c.status == idle && (line.failed || line.latest.last || !ran) {
		t.endUnit(line.failed)
	}
	return t.blame(c, line.latest)
}

func (w *work) needsBlock() bool {
	return !w.describe && w.refusal == nil &&
		(w.Kind == statement.Savepoint || w.Kind == statement.Release || w.Kind == statement.RollbackTo || w.Chain)
}

// makeWay makes sure that the server has a transaction in which a client can run a statement.
func (t *transaction) makeWay(ctx context.Context, c *client) error {
	if t.owner != nil && t.owner != c {
		if err := t.interrupt(ctx); err != nil {
			return err
		}
	}
	if t.conn != nil && c.isolation > t.level {
		if err := t.mayRestart(ctx, c); err != nil {
			return err
		}
		t.leave()
	}
	return t.ensure(ctx, c.isolation)
}

// hasWritten asks whether the transaction has a lock that reading does not take, other than on the inbox in the given schema.
const hasWritten = `SELECT EXISTS (SELECT FROM pg_catalog.pg_lock_status() l LEFT JOIN pg_catalog.pg_class c ON c.oid = l.relation
	WHERE pid = pg_catalog.pg_backend_pid() AND (locktype = 'advisory' OR locktype = 'relation' AND mode <> 'AccessShareLock'
	AND (relname IN ('inbox', 'inbox_pkey', 'inbox_at') AND relnamespace = pg_catalog.to_regnamespace('%s')) IS NOT TRUE))`

// mayRestart refuses a higher isolation level, unless the run has only read so far. Libraries ask the server about itself first.
func (t *transaction) mayRestart(ctx context.Context, c *client) error {
	if !t.used {
		return nil
	}
	if !t.changed && !c.ran && (t.owner == nil || !t.owner.unsynced) {
		all := append(t.closeUnit(), anyVolatile(t.called), fmt.Sprintf(hasWritten, t.db.inbox.schema))
		answers, err := t.conn.Query(ctx, all...)
		if err != nil || !slices.ContainsFunc(answers[len(all)-2:], func(a pool.Answer) bool { return isTrue(a.Rows[0][0]) }) {
			return err
		}
	}
	return refuse("the run's transaction has begun as %s; add isolation = %q to the handler's sql in config.toml",
		statement.Levels[t.level], statement.Levels[c.isolation])
}

// send runs works, or the first of them, in the unit of their client.
func (t *transaction) send(ctx context.Context, c *client, works []*work, room func(int) error) (line *pipeline, err error) {
	works, after := c.untilReset(works)
	opens := t.owner != c
	try := func(careful bool) (err error) {
		line = &pipeline{works: works, after: after, sync: true}
		if opens {
			if line.before, err = t.openUnit(ctx, c, careful); err != nil {
				return err
			}
		}
		if t.impatient && c.status != failed {
			line.before = append(line.before, "SET LOCAL "+shortLockWait)
		}
		return line.run(ctx, t.conn, room)
	}
	err = try(slices.ContainsFunc(works, func(w *work) bool { return w.Kind == statement.CopyIn })) // its data is sent only once
	if stoppedByGuard(err) {
		if err = t.retreat(ctx); err == nil {
			err = try(true)
		}
	}
	if err != nil && line.own != nil && opens && t.last.acted { // such as a deferred constraint
		err = fmt.Errorf("COMMIT of the previous transaction: %w", err)
	}
	if opens {
		t.carries = t.acted
		t.last = lastUnit{cursor: cursor{c, c.units}}
	}
	return line, err
}

// noteWork follows a statement that the server has got.
func (t *transaction) noteWork(c *client, w *work) {
	acts := (!w.Reads && w.Kind == statement.Plain) || w.Kind == statement.CopyIn
	t.used = t.used || w.refusal == nil
	t.last.ran = true
	if !c.ran {
		c.sawWrites = t.writes
	}
	w.trace(&t.last.effects)
	if !acts {
		return
	}
	t.acted, t.last.acted, t.writer = true, true, c
	t.last.calls = t.last.calls || (w.Verb != "INSERT" && w.Verb != "UPDATE" && w.Verb != "DELETE")
	t.last.leaves = t.last.leaves || w.Advisory()
	if !w.Selects {
		t.changed = true
		t.writes++
		c.sawWrites++
	}
	if !t.changed {
		t.called.Join(t.last.effects.Calls)
	}
	switch w.Verb {
	case "DECLARE":
		t.changed, t.last.leaves, t.last.declares = true, true, true
	case "PREPARE":
		w.trace(&t.planned)
	case "EXECUTE":
		t.last.effects.Join(t.planned)
	case "CREATE", "ALTER", "DROP", "DO", "CALL":
		t.catalog = nil
	}
}

// answer returns the result of a work that needs no server, or nil.
func (t *transaction) answer(c *client, w *work) *result {
	ends := !w.describe && (w.Kind == statement.Commit || w.Kind == statement.Rollback)
	switch {
	case ends && w.Chain && c.status == idle:
		return nil // see needsBlock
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
	if t.needsSurvey(nil, t.knownCatalog()) {
		if _, _, err := t.inspect(ctx, nil); err != nil {
			return err
		}
	}
	switch {
	case slices.ContainsFunc(t.holds, func(h hold) bool { return !h.client.closed }):
		return errLockInStep
	case t.adopted: // a later run gets the function's answer from the journal, without its setting
		return refuse("a setting that a function has made for the session would end with the step of a durable run; use SET, or a local one")
	}
	t.step = name
	return t.commit(ctx, t.db.inbox.step(t.visit.Key, name))
}

// commitRun commits the end of a run, and marks the message as done.
func (t *transaction) commitRun(ctx context.Context, outcome []byte) error {
	if t.visit.Key == nil && t.conn == nil {
		return nil
	}
	if t.mayHaveClashed() {
		if _, err := t.settle(ctx, t.last.client); err != nil {
			return err
		}
	}
	if t.visit.RollBack { // a trial fails where a commit would
		_, err := t.conn.Query(ctx, append(t.closeUnit(), runDeferred)...)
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

// mayHaveClashed reports whether the last unit may have used a lock or a temporary table of another client.
func (t *transaction) mayHaveClashed() bool {
	for _, one := range t.tables {
		if one.client != t.last.client {
			return true
		}
	}
	return slices.ContainsFunc(t.holds, func(h hold) bool { return h.client != t.last.client })
}

// commit ends the server's transaction, after an update of the inbox unless that is "".
func (t *transaction) commit(ctx context.Context, update string) error {
	all := t.closeUnit()
	if t.last.client != nil { // deferred triggers need the guest's role and settings
		all = append(all, runDeferred, t.strongestCommit())
	}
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
