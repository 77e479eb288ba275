package sql

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// With transaction = true, each transaction of the guest (a unit) is only a savepoint. This file emulates what a real
// COMMIT does and releasing a savepoint does not. The host can fire deferred triggers and reset local settings without
// waiting for the server. For advisory locks, cursors and temporary tables it must first inspect the session. A cheap
// guard query finds out whether the session has any of these.

// unit is the name of the savepoint that stands for the guest's current transaction.
const unit = "guesthand_unit"

// runDeferred checks deferred constraints, and fires deferred triggers.
const runDeferred = "SET CONSTRAINTS ALL IMMEDIATE"

// lastUnit is what has happened in the guest's latest transaction.
type lastUnit struct {
	unitID
	effects  statement.Effects
	ran      bool // true if any statement has run
	acted    bool // true if a statement may have written or locked something
	calls    bool // true if such a statement was not a plain write, and so may have called or changed functions
	declares bool // true if a statement has declared a cursor
	leaves   bool // true if a statement's text shows that it leaves a cursor or a lock, so that a guard query would fail
}

// openUnit returns the statements that end the guest's previous transaction, and begin a savepoint for client c. Unless
// careful is true, these statements may include a guard query, which can fail.
func (t *transaction) openUnit(ctx context.Context, c *client, careful bool) (all []string, err error) {
	known := t.knownCatalog()
	_, inspected := t.db.inspected.Load(t.visit.Job)
	switch {
	case t.needsInspection(c, known), t.last.acted && (careful || inspected):
		if all, err = t.finishUnit(ctx, c); err != nil {
			return nil, err
		}
	case t.last.acted && !t.undo:
		all = []string{runDeferred, "SAVEPOINT guesthand_guard", t.db.guard(known, t.verifies(known))}
		all = slices.Concat(all, t.closeUnit(), t.resetFor(c, known.deferAgain()...))
	case t.last.ran, t.last.client != nil && t.last.client != c:
		all = append(t.closeUnit(), t.resetFor(c)...)
	default:
		all = append(t.closeUnit(), t.settingsOf(c)...)
	}
	all = append(all, "SAVEPOINT "+unit)
	if c.readOnly {
		all = append(all, "SET TRANSACTION READ ONLY") // the read-only mode ends with the savepoint
	}
	t.owner = c
	t.marked = true
	return all, nil
}

// verifyEvery is how often a guard query checks the catalog's version after plain writes. The check is rationed because
// it costs more than such a write.
const verifyEvery = 50 * time.Millisecond

// verifies reports whether the next guard query must check the version of the catalog known. If so, it records that the
// check is made.
func (t *transaction) verifies(known *catalog) bool {
	now := time.Now().UnixNano()
	recent := time.Duration(now-t.db.verified.Load()).Abs() < verifyEvery
	if t.catalog != nil || (recent && !t.last.calls) {
		return false
	}
	t.catalog = known
	t.db.verified.Store(now)
	return true
}

// knownCatalog returns the catalog that is probably current, or nil.
func (t *transaction) knownCatalog() *catalog {
	if t.catalog != nil {
		return t.catalog
	}
	return t.db.recentCatalog()
}

// needsInspection reports whether the host must inspect the session before the client next runs a statement, so that a
// guard query would be useless.
func (t *transaction) needsInspection(next *client, known *catalog) bool {
	if t.mustCount(next) || len(t.cursors)+len(t.tables) > 0 || t.opaque != nil {
		return true
	}
	if t.last.ran && (known == nil || known.readsSet) {
		return true
	}
	return t.last.acted && (t.last.leaves || known == nil || lasting(known.reach(t.last.effects)))
}

// stoppedByGuard reports whether an error comes from a guard query. It has to look at the error's text, because plain
// SQL cannot raise an error with a code of its own.
func stoppedByGuard(err error) bool {
	var e *pgconn.PgError
	return errors.As(err, &e) && strings.Contains(e.Message, guardText)
}

// undoGuard recovers the server's transaction after the guard query from openUnit has failed.
func (t *transaction) undoGuard(ctx context.Context) error {
	t.owner = nil
	_, err := t.conn.Query(ctx, "ROLLBACK TO guesthand_guard")
	return err
}

// finishUnit ends the guest's last transaction, and inspects what it has left in the session. It returns the statements
// that clean up these leftovers as a COMMIT would, and that apply the settings of the client next.
func (t *transaction) finishUnit(ctx context.Context, next *client) ([]string, error) {
	found, effects, err := t.inspect(ctx, next)
	if err != nil {
		return nil, err
	}
	if t.opaque != nil && (t.opaque != next || len(effects.Local) > 0) {
		return nil, refuse("a function makes a setting for the session under a name that it computes, so the host cannot keep it " +
			"apart from local settings and other connections; use SET, or write the name into the function")
	}
	if found.held && t.last.declares && changesRows(found.catalog.named(t.last.effects).Local) {
		return nil, refuse("a cursor WITH HOLD would compute its rows after the local settings of its transaction have ended, " +
			"because only the host commits; fetch them before COMMIT, or use SET")
	}
	tables, err := t.endTables(&found, effects.Tables)
	if err != nil {
		return nil, err
	}
	return t.resetFor(next, slices.Concat(t.pin(found.locks), found.catalog.deferAgain(), t.closeCursors(found.cursors), tables)...), nil
}

// changesRows reports whether one of these settings may change what a query returns.
func changesRows(settings statement.Names) bool {
	for name := range settings {
		if !strings.HasSuffix(name, "_timeout") && name != "work_mem" && name != "synchronous_commit" {
			return true
		}
	}
	return false
}

// inspect removes the savepoint, and learns what the guest's last transaction has left in the session. next is the
// client that runs the next statement; it is nil before the server's commit.
func (t *transaction) inspect(ctx context.Context, next *client) (found leftovers, effects statement.Effects, err error) {
	if found, err = t.db.inspectSession(ctx, t.conn, append(t.closeUnit(), runDeferred)...); err != nil {
		return found, effects, fmt.Errorf("COMMIT: %w", err)
	}
	if !found.none() { // Use no more guard queries for this job, because each one that fails writes a line to the server's log.
		t.db.inspected.Store(t.visit.Job, true)
	}
	t.catalog = found.catalog
	if found.synchronous != found.catalog.synchronous {
		t.durability = max(t.durability, slices.Index(durabilities, found.synchronous))
	}
	effects = found.catalog.reach(t.last.effects)
	if effects.Locks() {
		t.uncounted = t.last.client
	}
	if t.mustCount(next) {
		if err := t.countLocks(ctx, found.locks); err != nil {
			return found, effects, err
		}
	}
	return found, effects, t.adoptSettings(ctx, effects)
}

// deferAgain returns the statements that undo runDeferred. They name the constraints, because SQL has no statement that
// returns all constraints to their default modes.
func (c *catalog) deferAgain() []string {
	all := []string{"SET CONSTRAINTS ALL DEFERRED"}
	if c.immediate != "" {
		all = append(all, "SET CONSTRAINTS "+c.immediate+" IMMEDIATE")
	}
	return all
}

// resetFor returns the statements that reset all settings, and then apply the session settings of client c. The host's
// statements in own run in between, with the role as which the host has connected.
func (t *transaction) resetFor(c *client, own ...string) []string {
	if t.opaque != nil {
		// Settings with unknown names could not be restored. No reset is needed either, because finishUnit has refused
		// local settings.
		return own
	}
	return slices.Concat([]string{"SET SESSION AUTHORIZATION DEFAULT", "RESET ALL"}, t.conn.Restore, own, t.settingsOf(c), []string{t.idleLimit()})
}

func (t *transaction) settingsOf(c *client) []string {
	return append(t.grant.restoreTimeZone(t.conn), repeating(c.settings)...)
}

// adoptSettings finds the session settings that functions have changed, and adds them to the settings of the client
// whose transaction has just ended. It finds them by comparing their values before and after a reset.
func (t *transaction) adoptSettings(ctx context.Context, effects statement.Effects) error {
	c := t.last.client
	if effects.Session[statement.Computed] {
		t.opaque = c
		t.adopted = true
		c.hasSessionState = true
	}
	if len(effects.Session) == 0 || t.opaque != nil {
		return nil
	}
	names := slices.Sorted(maps.Keys(effects.Session))
	var values []string
	for _, name := range names {
		values = append(values, "pg_catalog.current_setting("+pool.Quote(name)+", true)")
	}
	read := []string{"SELECT " + strings.Join(values, ", ")}
	answers, err := t.conn.Query(ctx, slices.Concat(read, t.resetFor(c), read)...)
	if err != nil {
		return err
	}
	named := t.catalog.named(t.last.effects)
	for i, name := range names {
		switch value := string(answers[0].Rows[0][i]); {
		case value == string(answers[len(answers)-1].Rows[0][i]):
		case named.Local[name] && !named.Session[name]:
			// The statements set it only locally, and no trigger is known to have run, so the change ends with the
			// transaction.
		case effects.Local[name], effects.Local[statement.Computed]:
			return refuse("the host cannot tell whether the setting %s ends with its transaction, because the code makes it both "+
				"locally and for the session; keep to one of the two, or use SET", name)
		default:
			c.set(name, setConfig(name, value, false))
			c.before = len(c.settings)
			t.adopted = true
			c.hasSessionState = true
		}
	}
	return nil
}

func (t *transaction) endUnit(undo bool) {
	t.owner = nil
	t.undo = undo
}

// closeUnit returns the statements that remove the savepoint, after a rollback to it if the guest has asked for one. If
// the guest's transaction is still open, it has only read, so nothing is lost.
func (t *transaction) closeUnit() (all []string) {
	if t.undo {
		all = append(all, "ROLLBACK TO "+unit)
	}
	if t.marked {
		all = append(all, "RELEASE "+unit)
	}
	t.owner = nil
	t.marked = false
	t.undo = false
	return all
}

// durabilities are the values of synchronous_commit, weakest first.
var durabilities = []string{"off", "local", "remote_write", "on", "remote_apply"}

// strongestCommit returns the statement that sets synchronous_commit for the server's single commit. The value is the
// strongest among the server's default and the values that the guest's transactions have used.
func (t *transaction) strongestCommit() string {
	const name = "synchronous_commit"
	effects := t.last.effects
	if known := t.knownCatalog(); known != nil {
		effects = known.reach(effects)
	}
	inSession := slices.ContainsFunc(t.last.client.settings, func(s setting) bool { return s.name == name })
	if t.durability == 0 && !inSession && !t.last.calls && !effects.Local[name] && !effects.Session[name] {
		return "SET LOCAL synchronous_commit = DEFAULT"
	}
	all := "'{" + strings.Join(durabilities, ",") + "}'::text[]"
	return fmt.Sprintf("SELECT pg_catalog.set_config('synchronous_commit', (%[1]s)[GREATEST(%[2]d, pg_catalog.array_position(%[1]s, %[3]s), "+
		"pg_catalog.array_position(%[1]s, pg_catalog.set_config('synchronous_commit', NULL, true)))], true)", all, t.durability+1, synchronous)
}
