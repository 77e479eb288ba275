package sql

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// catalog caches what the server's system catalogs say about a database's functions and constraints. Runs share a
// catalog, and never change it.
type catalog struct {
	version   string
	read      time.Time
	functions map[string]statement.Effects // the effects of each function, by name; overloads are merged
	// unnamed has the effects that any statement may have indirectly, through triggers, views, policies and defaults.
	unnamed     statement.Effects
	readsSet    bool   // true if even a read may change a session setting, through a view or a policy
	immediate   string // the constraints that are DEFERRABLE INITIALLY IMMEDIATE, as a comma-separated list in SQL
	synchronous string // the default of synchronous_commit
}

// catalogAge is how long a cached catalog is used. The cache must expire, because a new view does not change the
// catalog's version.
const catalogAge = time.Minute

// The queries that read a catalog. They select objects with an OID of 16384 or more, because lower OIDs belong to
// PostgreSQL's built-in objects.
const (
	ownFunctions = "pg_catalog.pg_proc p WHERE p.oid >= 16384 AND NOT pg_catalog.pg_is_other_temp_schema(pronamespace)"
	ownImmediate = "pg_catalog.pg_constraint WHERE condeferrable AND NOT condeferred AND NOT pg_catalog.pg_is_other_temp_schema(connamespace)"

	// catalogVersion is an expression whose value changes whenever a row of ownFunctions or ownImmediate changes.
	catalogVersion = "pg_catalog.concat((SELECT pg_catalog.sum(pg_catalog.hashtid(ctid) # xmin::text::int8) FROM " + ownFunctions + "), ' ', " +
		"(SELECT pg_catalog.sum(xmin::text::int8) FROM " + ownImmediate + "))"

	catalogHead = "SELECT " + catalogVersion + `,
		(SELECT pg_catalog.string_agg(pg_catalog.format('%s.%I', connamespace::regnamespace, conname), ', ') FROM ` + ownImmediate + `
			AND connamespace <> pg_catalog.pg_my_temp_schema() AND pg_catalog.has_schema_privilege(session_user, connamespace, 'USAGE')),
		(SELECT reset_val FROM pg_catalog.pg_settings WHERE name = 'synchronous_commit')`

	// catalogFunctions returns for each function: its name, its source, whether it can run without a statement naming
	// it, whether it belongs to an extension, and whether it is a trigger function.
	catalogFunctions = `SELECT proname, pg_catalog.concat(prosrc, pg_catalog.pg_get_function_sqlbody(p.oid)),
		prorettype = 'trigger'::regtype OR EXISTS (SELECT FROM pg_catalog.pg_depend WHERE refclassid = p.tableoid AND refobjid = p.oid AND classid <> p.tableoid),
		EXISTS (SELECT FROM pg_catalog.pg_depend WHERE classid = p.tableoid AND objid = p.oid AND deptype = 'e'),
		prorettype = 'trigger'::regtype FROM ` + ownFunctions

	// catalogViews returns the name and the source of each view that calls set_config, whose OID is 2078. The query
	// searches the parse tree, because pg_depend does not list uses of built-in functions.
	catalogViews = `SELECT ev_class::regclass::text, pg_catalog.pg_get_viewdef(ev_class) FROM pg_catalog.pg_rewrite
		WHERE CASE WHEN oid >= 16384 AND ev_type = '1' THEN ev_action::text LIKE '%:funcid 2078 %' END`
)

// recentCatalog returns the catalog that was read last, or nil if there is none or it is older than catalogAge.
func (d *database) recentCatalog() *catalog {
	if c := d.catalog.Load(); c != nil && time.Since(c.read) < catalogAge {
		return c
	}
	return nil
}

// catalogAt returns the catalog with the version that the server has just reported. It reads the catalog through conn
// unless the cached catalog has that version.
func (d *database) catalogAt(ctx context.Context, conn *pool.Conn, version string) (*catalog, error) {
	if c := d.recentCatalog(); c != nil && c.version == version {
		return c, nil
	}
	answers, err := conn.Query(ctx, catalogHead, catalogFunctions, catalogViews)
	if err != nil {
		return nil, err
	}
	head := answers[0].Rows[0]
	c := &catalog{version: string(head[0]), immediate: string(head[1]), synchronous: string(head[2]), read: time.Now(),
		functions: map[string]statement.Effects{}}
	var unnamed, inReads statement.Effects
	for _, row := range answers[1].Rows {
		name := string(row[0])
		effects := statement.EffectsOf(string(row[1]))
		if isTrue(row[2]) {
			unnamed.Calls.Add(name)
		}
		if isTrue(row[2]) && !isTrue(row[4]) {
			inReads.Calls.Add(name)
		}
		if isTrue(row[3]) { // Extensions restore search_path with a computed SET, which leaves nothing in the session.
			delete(effects.Session, statement.Computed)
		}
		effects.Join(c.functions[name])
		c.functions[name] = effects
	}
	for _, row := range answers[2].Rows {
		name := "the view " + string(row[0])
		effects := statement.EffectsOf(string(row[1]))
		if len(effects.Session) > 0 {
			c.functions[name] = effects
			unnamed.Calls.Add(name)
			inReads.Calls.Add(name)
		}
	}
	settings := c.named(inReads).Session
	delete(settings, statement.Computed)
	c.readsSet = len(settings) > 0
	c.unnamed = c.named(unnamed)
	// Ignore triggers that compute the name of a setting. Most statements fire no such trigger, and all of them would
	// be refused otherwise. The method Check warns of these triggers.
	delete(c.unnamed.Session, statement.Computed)
	maps.DeleteFunc(c.unnamed.Calls, func(name string, _ bool) bool { return !strings.Contains(name, "_advisory_") })
	d.catalog.Store(c)
	return c, nil
}

func isTrue(value []byte) bool { return string(value) == "t" }

// reach returns the effects of statements, joined with the effects of all functions that the statements may run.
func (c *catalog) reach(own statement.Effects) statement.Effects {
	all := c.named(own)
	all.Join(c.unnamed)
	return all
}

// named is like reach, but follows only the functions that the statements name. It leaves out triggers, views, policies
// and defaults.
func (c *catalog) named(own statement.Effects) (all statement.Effects) {
	all.Join(own)
	for left := slices.Collect(maps.Keys(own.Calls)); len(left) > 0; left = left[1:] {
		function := c.functions[left[0]]
		for name := range function.Calls {
			if !all.Calls[name] {
				left = append(left, name)
			}
		}
		all.Join(function)
	}
	return all
}

// lasting reports whether code with these effects may leave a setting, a temporary table or an advisory lock in the
// server's session.
func lasting(e statement.Effects) bool { return len(e.Session) > 0 || len(e.Tables) > 0 || e.Locks() }

// trace adds to e the effects that the text of a statement shows. It leaves out plain session settings, because the
// client's state tracks those.
func (cmd *command) trace(e *statement.Effects) {
	for _, name := range cmd.Calls {
		e.Calls.Add(name)
	}
	switch {
	case cmd.Verb == "DO", cmd.Verb == "PREPARE":
		e.Join(statement.EffectsOf(cmd.Text))
	case cmd.Temporary:
		e.Join(statement.Effects{Tables: statement.EffectsOf(cmd.Text).Tables})
	case cmd.Kind == statement.SetLocal:
		e.Local.Add(cmd.Name)
	}
	for _, c := range cmd.Configs {
		if _, _, local, _ := cmd.config(c); !local {
			continue
		}
		name := statement.Computed
		if n, known := cmd.argument(c.Name); known && n != nil {
			name = strings.ToLower(*n)
		}
		e.Local.Add(name)
	}
}

// anyVolatile returns a query that says whether any function with one of these names is volatile, and so may write.
func anyVolatile(names statement.Names) string {
	var quoted []string
	for name := range names {
		quoted = append(quoted, pool.Quote(name))
	}
	return "SELECT EXISTS (SELECT FROM pg_catalog.pg_proc WHERE provolatile = 'v' AND proname = ANY (ARRAY[" + strings.Join(quoted, ", ") + "]::name[]))"
}
