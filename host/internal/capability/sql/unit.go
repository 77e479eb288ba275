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

	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// This file does between two units what a COMMIT does and the end of a savepoint does not. Deferred triggers and local settings
// need no answer of the server. Locks, cursors and temporary tables need a survey. A guard finds out whether there are any.

// unit is the name of the savepoint.
const unit = "guesthand_unit"

// runDeferred checks deferred constraints, and fires deferred triggers.
const runDeferred = "SET CONSTRAINTS ALL IMMEDIATE"

// lastUnit is what has happened in the latest savepoint.
type lastUnit struct {
	cursor
	effects  statement.Effects
	ran      bool // a statement
	acted    bool // one that may have done more than to read
	calls    bool // one that is not a plain write, and so may call or change functions
	declares bool // one that makes a cursor
	leaves   bool // one whose text shows that a guard would fail
}

// openUnit returns the statements that must precede one of a client. Unless careful is true, they may have a guard.
func (t *transaction) openUnit(ctx context.Context, c *client, careful bool) (all []string, err error) {
	known := t.knownCatalog()
	_, surveyed := t.db.surveyed.Load(t.visit.Job)
	switch {
	case t.needsSurvey(c, known), t.last.acted && (careful || surveyed):
		if all, err = t.settle(ctx, c); err != nil {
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
	if all = append(all, "SAVEPOINT "+unit); c.readOnly {
		all = append(all, "SET TRANSACTION READ ONLY") // ends with the savepoint
	}
	t.owner, t.marked = c, true
	return all, nil
}

// verifyEvery is how often plain writes make the server compare the catalog's version. That costs more than such a write.
const verifyEvery = 50 * time.Millisecond

// verifies reports whether the next guard must confirm a catalog, and notes that it does.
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

// knownCatalog returns the catalog that probably holds, or nil.
func (t *transaction) knownCatalog() *catalog {
	if t.catalog != nil {
		return t.catalog
	}
	return t.db.recentCatalog()
}

// needsSurvey reports whether the host knows without a guard that it has to ask the server before next runs a statement.
func (t *transaction) needsSurvey(next *client, known *catalog) bool {
	if t.mustCount(next) || len(t.cursors)+len(t.tables) > 0 || t.opaque != nil {
		return true
	}
	if t.last.ran && (known == nil || known.readsSet) {
		return true
	}
	return t.last.acted && (t.last.leaves || known == nil || lasting(known.reach(t.last.effects)))
}

// stoppedByGuard reports whether an error is that of a guard. It has no code of its own, because SQL cannot raise one.
func stoppedByGuard(err error) bool {
	var e *pgconn.PgError
	return errors.As(err, &e) && strings.Contains(e.Message, guardText)
}

// retreat takes back an openUnit whose guard has failed.
func (t *transaction) retreat(ctx context.Context) error {
	t.owner = nil
	_, err := t.conn.Query(ctx, "ROLLBACK TO guesthand_guard")
	return err
}

// settle ends the last unit with a survey. It returns the statements that finish this, and give next its settings.
func (t *transaction) settle(ctx context.Context, next *client) ([]string, error) {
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

// inspect removes the savepoint, and learns what the last unit has left. next is nil before a commit.
func (t *transaction) inspect(ctx context.Context, next *client) (found leftovers, effects statement.Effects, err error) {
	if found, err = t.db.survey(ctx, t.conn, append(t.closeUnit(), runDeferred)...); err != nil {
		return found, effects, fmt.Errorf("COMMIT: %w", err)
	}
	if !found.none() { // each guard that fails is a line in the server's log
		t.db.surveyed.Store(t.visit.Job, true)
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

// deferAgain returns the statements that take runDeferred back. SQL has none that returns to the defaults.
func (c *catalog) deferAgain() []string {
	all := []string{"SET CONSTRAINTS ALL DEFERRED"}
	if c.immediate != "" {
		all = append(all, "SET CONSTRAINTS "+c.immediate+" IMMEDIATE")
	}
	return all
}

// resetFor returns the statements that end local settings, and give the session those of a client. The host's own run in
// between, with the role that it has connected as.
func (t *transaction) resetFor(c *client, own ...string) []string {
	if t.opaque != nil { // settle has refused local settings
		return own
	}
	return slices.Concat([]string{"SET SESSION AUTHORIZATION DEFAULT", "RESET ALL"}, t.conn.Restore, own, t.settingsOf(c), []string{t.idleLimit()})
}

func (t *transaction) settingsOf(c *client) []string {
	return append(t.grant.keepWord(t.conn), repeating(c.settings)...)
}

// adoptSettings adds the settings that functions have made for the session to those of the last unit's client. They are the ones
// that a reset changes.
func (t *transaction) adoptSettings(ctx context.Context, effects statement.Effects) error {
	c := t.last.client
	if effects.Session[statement.Computed] {
		t.opaque = c
		t.adopted, c.stays = true, true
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
		case named.Local[name] && !named.Session[name]: // and no trigger is known to have run
		case effects.Local[name], effects.Local[statement.Computed]:
			return refuse("the host cannot tell whether the setting %s ends with its transaction, because the code makes it both "+
				"locally and for the session; keep to one of the two, or use SET", name)
		default:
			c.set(name, setConfig(name, value, false))
			c.before = len(c.settings)
			t.adopted, c.stays = true, true
		}
	}
	return nil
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

// durabilities are the values of synchronous_commit, weakest first.
var durabilities = []string{"off", "local", "remote_write", "on", "remote_apply"}

// strongestCommit returns the statement that makes the one commit as safe as the default, and as any unit has asked for.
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
