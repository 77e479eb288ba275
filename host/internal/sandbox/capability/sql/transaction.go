package sql

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// transaction is the mode in which a whole run has one server transaction, or a durable run has one for each step. Each
// transaction of the guest, called a unit, is a savepoint in the server's transaction. The statements that end a unit
// are sent together with those of the next unit, so the guest's BEGIN, COMMIT and ROLLBACK cost no round trip. unit.go
// builds these statements.
type transaction struct {
	*seat
	conn   *pool.Conn // nil between two steps of a durable run
	step   string     // the name of the last step that the inbox table has for this message
	writes int        // counts the guest's statements that have certainly changed something
	// limitsLockWait is true while background work of the same worker instance may hold locks. Statements then run with
	// shortLockWait.
	limitsLockWait bool
	begun
}

// begun is what the host knows about the server's transaction.
type begun struct {
	level statement.Level // the isolation level; never Unnamed once the transaction has begun
	used  bool            // true if a statement of the guest has run
	acted bool            // true if a statement of the guest may have written or locked something

	changed bool            // true if a statement has certainly written, or has declared a cursor
	carries bool            // true if an earlier transaction of the guest than the latest may have written or locked something
	writer  *client         // the last client that may have written
	called  statement.Names // the functions that the statements have called; not updated once changed is true

	owner  *client // the client whose transaction the savepoint stands for; nil if that transaction has ended
	marked bool    // true while the savepoint exists at the server
	undo   bool    // true if the guest has rolled back, and the host has not yet sent ROLLBACK TO
	last   lastUnit

	catalog    *catalog          // nil until the server has confirmed the catalog's version in this transaction
	planned    statement.Effects // the effects of all statements that were prepared with PREPARE
	cursors    map[string]unitID
	tables     map[string]tempTable // the temporary tables, by their OIDs
	durability int                  // the strongest synchronous_commit that the guest has used, as an index into durabilities
	adopted    bool                 // true if a function has changed a session setting
	// opaque is the client that has session settings with unknown names, or nil; the host cannot reset settings then.
	opaque *client
	locks
}

// errTaken means that the message's row in the inbox has changed since the run began.
var errTaken = errors.New("another run has the message")

// begin opens the server's transaction, and claims the message in the inbox table. If the message is done, or another
// run has it, no transaction is open afterwards.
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
	t.begun = (begun{level: max(level, statement.ReadCommitted)})
	if err != nil || e.Found != capability.Open {
		t.leave()
	}
	return e, err
}

// ensure begins a server transaction in the middle of a run, unless one is open. It returns errTaken if another run has
// worked on the message meanwhile.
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

func (t *transaction) execute(ctx context.Context, c *client, commands []*command, reserve func(int) error) error {
	first := commands[0]
	first.result = t.answer(c, first)
	if first.result != nil {
		return nil
	}
	commands, err := admitted(commands, func(cmd *command) error { return t.check(c, cmd) })
	if err != nil {
		return err
	}
	for _, cmd := range commands {
		if c.status == idle && cmd.needsBlock() {
			cmd.refusal = failure(codeNoTransaction, "%s can only be used in transaction blocks", cmd.Shape(nil))
		}
	}
	if first.controlsTransaction() && first.Kind != statement.RollbackTo && first.refusal == nil {
		return t.setModes(ctx, c, first)
	}
	if t.continuesCursor(c, first) {
		return t.fetchInOtherUnit(ctx, first, reserve)
	}
	if err := t.prepareFor(ctx, c); err != nil {
		return err
	}
	pipe, err := t.send(ctx, c, commands, reserve)
	if err != nil {
		return err
	}
	c.introduce(t.conn, &t.grant, first.result)
	if t.conn.Status == idle { // This is a safety check: no statement is known that can end the transaction here.
		return errors.New("the handler has ended the host's transaction")
	}
	ran := c.unsynced
	for _, cmd := range pipe.commands {
		if !cmd.describe {
			ran = true
			t.noteCommand(c, cmd)
		}
	}
	if max(t.last.effects.Len(), t.planned.Len(), len(t.called)) > statement.MaxNames {
		return refuse("a transaction names over %d different functions, tables and settings; divide the work", statement.MaxNames)
	}
	if c.status == idle && (pipe.failed || pipe.latest.last || !ran) {
		t.endUnit(pipe.failed)
	}
	return t.blame(c, pipe.latest)
}

func (cmd *command) needsBlock() bool {
	return !cmd.describe && cmd.refusal == nil &&
		(cmd.Kind == statement.Savepoint || cmd.Kind == statement.Release || cmd.Kind == statement.RollbackTo || cmd.Chain)
}

// prepareFor makes sure that the server has a transaction in which client c can run a statement.
func (t *transaction) prepareFor(ctx context.Context, c *client) error {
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

// hasWritten is a query that says whether the transaction holds a lock that plain reading does not take. It ignores
// locks on the inbox table, whose schema replaces %s.
const hasWritten = `SELECT EXISTS (SELECT FROM pg_catalog.pg_lock_status() l LEFT JOIN pg_catalog.pg_class c ON c.oid = l.relation
	WHERE pid = pg_catalog.pg_backend_pid() AND (locktype = 'advisory' OR locktype = 'relation' AND mode <> 'AccessShareLock'
	AND (relname IN ('inbox', 'inbox_pkey', 'inbox_at') AND relnamespace = pg_catalog.to_regnamespace('%s')) IS NOT TRUE))`

// mayRestart checks whether the server's transaction can be restarted with a higher isolation level. It returns a
// refusal unless the run has only read so far. Reads are allowed because libraries query the server's properties before
// their first transaction.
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

// send runs commands inside the savepoint of their client's transaction. It may run only the first few of them; see
// untilReset.
func (t *transaction) send(ctx context.Context, c *client, commands []*command, reserve func(int) error) (pipe *pipeline, err error) {
	commands, after := c.untilReset(commands)
	opens := t.owner != c
	try := func(careful bool) (err error) {
		pipe = &pipeline{commands: commands, after: after, sync: true}
		if opens {
			if pipe.before, err = t.openUnit(ctx, c, careful); err != nil {
				return err
			}
		}
		if t.limitsLockWait && c.status != failed {
			pipe.before = append(pipe.before, "SET LOCAL "+shortLockWait)
		}
		return pipe.run(ctx, t.conn, reserve)
	}
	// A COPY gets no guard query, because its data could not be sent again after the guard has failed.
	err = try(slices.ContainsFunc(commands, func(cmd *command) bool { return cmd.Kind == statement.CopyIn }))
	if stoppedByGuard(err) {
		if err = t.undoGuard(ctx); err == nil {
			err = try(true)
		}
	}
	if err != nil && pipe.own != nil && opens && t.last.acted {
		// The host's statements that end the previous transaction have failed, for example on a deferred constraint.
		err = fmt.Errorf("COMMIT of the previous transaction: %w", err)
	}
	if opens {
		t.carries = t.acted
		t.last = lastUnit{unitID: unitID{c, c.units}}
	}
	return pipe, err
}

// noteCommand records the effects of a statement that was sent to the server.
func (t *transaction) noteCommand(c *client, cmd *command) {
	acts := (!cmd.Reads && cmd.Kind == statement.Plain) || cmd.Kind == statement.CopyIn
	t.used = t.used || cmd.refusal == nil
	t.last.ran = true
	if !c.ran {
		c.sawWrites = t.writes
	}
	cmd.trace(&t.last.effects)
	if !acts {
		return
	}
	t.acted = true
	t.last.acted = true
	t.writer = c
	t.last.calls = t.last.calls || (cmd.Verb != "INSERT" && cmd.Verb != "UPDATE" && cmd.Verb != "DELETE")
	t.last.leaves = t.last.leaves || cmd.Advisory()
	if !cmd.Selects {
		t.changed = true
		t.writes++
		c.sawWrites++
	}
	if !t.changed {
		t.called.Join(t.last.effects.Calls)
	}
	switch cmd.Verb {
	case "DECLARE":
		t.changed = true
		t.last.leaves = true
		t.last.declares = true
	case "PREPARE":
		cmd.trace(&t.planned)
	case "EXECUTE":
		t.last.effects.Join(t.planned)
	case "CREATE", "ALTER", "DROP", "DO", "CALL":
		t.catalog = nil
	}
}

// answer returns the result of a command that the host can answer without the server, or nil.
func (t *transaction) answer(c *client, cmd *command) *result {
	ends := !cmd.describe && (cmd.Kind == statement.Commit || cmd.Kind == statement.Rollback)
	switch {
	case ends && cmd.Chain && c.status == idle:
		return nil // AND CHAIN outside a transaction is an error, which execute produces; see needsBlock
	case ends, cmd.Kind == statement.Empty:
		undo := cmd.Kind == statement.Rollback || c.status == failed
		if t.owner == c {
			t.endUnit(undo)
		}
		switch {
		case cmd.Kind == statement.Empty:
			return &result{}
		case undo:
			return &result{tag: "ROLLBACK"}
		}
		return &result{tag: "COMMIT"}
	case c.status == failed && (cmd.Kind != statement.RollbackTo || t.owner != c):
		return &result{err: &pgproto3.ErrorResponse{Severity: "ERROR", SeverityUnlocalized: "ERROR", Code: codeFailed,
			Message: "current transaction is aborted, commands ignored until end of transaction block"}}
	}
	return nil
}

// setModes emulates BEGIN and SET TRANSACTION. The client's state remembers the isolation level and the read-only mode,
// which are applied with the transaction's first statement.
func (t *transaction) setModes(ctx context.Context, c *client, cmd *command) error {
	cmd.result = &result{tag: "SET"}
	switch {
	case cmd.Kind == statement.Begin && cmd.Verb == "START":
		cmd.result.tag = "START TRANSACTION"
	case cmd.Kind == statement.Begin:
		cmd.result.tag = "BEGIN"
	case c.status == idle && cmd.last:
		if t.owner == c {
			t.endUnit(false)
		}
		return nil
	}
	if t.owner != c || !cmd.ReadOnly {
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
	if t.needsInspection(nil, t.knownCatalog()) {
		if _, _, err := t.inspect(ctx, nil); err != nil {
			return err
		}
	}
	switch {
	case slices.ContainsFunc(t.holds, func(h hold) bool { return !h.client.closed }):
		return errLockInStep
	case t.adopted:
		// A later run would get the function's result from the journal, but not the setting that the function has made.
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
		if _, err := t.finishUnit(ctx, t.last.client); err != nil {
			return err
		}
	}
	if t.visit.RollBack { // A trial run is never committed. But run the deferred checks, so that it fails where a commit would.
		_, err := t.conn.Query(ctx, append(t.closeUnit(), runDeferred)...)
		return err
	}
	if err := t.ensure(ctx, statement.Unnamed); err != nil {
		return err
	}
	if t.visit.Key == nil || outcome == nil && !t.visit.Durable {
		// There is no inbox row, or the row from the claim already marks the message as done.
		return t.commit(ctx, "")
	}
	return t.commit(ctx, t.db.inbox.done(&t.visit, outcome))
}

// mayHaveClashed reports whether the guest's last transaction may have used an advisory lock or a temporary table of
// another client.
func (t *transaction) mayHaveClashed() bool {
	for _, one := range t.tables {
		if one.client != t.last.client {
			return true
		}
	}
	return slices.ContainsFunc(t.holds, func(h hold) bool { return h.client != t.last.client })
}

// commit commits the server's transaction. Unless update is "", commit first runs that statement, which updates the
// inbox table.
func (t *transaction) commit(ctx context.Context, update string) error {
	all := t.closeUnit()
	if t.last.client != nil { // Run deferred triggers now, while the guest's role and settings are still in effect.
		all = append(all, runDeferred, t.strongestCommit())
	}
	if update != "" {
		// The guest may have switched to a role that cannot write the inbox table.
		all = append(all, "SET SESSION AUTHORIZATION DEFAULT", update)
	}
	all = append(all, "COMMIT")
	conn := t.conn
	t.conn = nil
	t.begun = begun{}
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
	t.conn = nil
	t.begun = begun{}
}
