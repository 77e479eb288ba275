package sql

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// catalog is what the server has said about a database's functions and constraints. Runs share it, and nobody changes it.
type catalog struct {
	version   string
	read      time.Time
	functions map[string]statement.Effects // those with one name count as one
	// unnamed is what any statement may do through triggers, views, policies and defaults.
	unnamed     statement.Effects
	readsSet    bool   // a view or policy may make a setting for the session
	immediate   string // the constraints that are DEFERRABLE INITIALLY IMMEDIATE, as a list in SQL
	synchronous string // the default of synchronous_commit
}

// catalogAge is how long a catalog is used. Its version misses a new view.
const catalogAge = time.Minute

// The objects that initdb has not made have numbers from 16384 on.
const (
	ownFunctions = "pg_catalog.pg_proc p WHERE p.oid >= 16384 AND NOT pg_catalog.pg_is_other_temp_schema(pronamespace)"
	ownImmediate = "pg_catalog.pg_constraint WHERE condeferrable AND NOT condeferred AND NOT pg_catalog.pg_is_other_temp_schema(connamespace)"

	// catalogVersion changes with each of these rows.
	catalogVersion = "pg_catalog.concat((SELECT pg_catalog.sum(pg_catalog.hashtid(ctid) # xmin::text::int8) FROM " + ownFunctions + "), ' ', " +
		"(SELECT pg_catalog.sum(xmin::text::int8) FROM " + ownImmediate + "))"

	catalogHead = "SELECT " + catalogVersion + `,
		(SELECT pg_catalog.string_agg(pg_catalog.format('%s.%I', connamespace::regnamespace, conname), ', ') FROM ` + ownImmediate + `
			AND connamespace <> pg_catalog.pg_my_temp_schema() AND pg_catalog.has_schema_privilege(session_user, connamespace, 'USAGE')),
		(SELECT reset_val FROM pg_catalog.pg_settings WHERE name = 'synchronous_commit')`

	// catalogFunctions has the name, the source, whether it runs without being named, whether it is part of an extension,
	// and whether it is a trigger's.
	catalogFunctions = `SELECT proname, pg_catalog.concat(prosrc, pg_catalog.pg_get_function_sqlbody(p.oid)),
		prorettype = 'trigger'::regtype OR EXISTS (SELECT FROM pg_catalog.pg_depend WHERE refclassid = p.tableoid AND refobjid = p.oid AND classid <> p.tableoid),
		EXISTS (SELECT FROM pg_catalog.pg_depend WHERE classid = p.tableoid AND objid = p.oid AND deptype = 'e'),
		prorettype = 'trigger'::regtype FROM ` + ownFunctions

	// catalogViews has the name and the source of each view that calls set_config, whose number is 2078. pg_depend does not
	// list the server's own functions.
	catalogViews = `SELECT ev_class::regclass::text, pg_catalog.pg_get_viewdef(ev_class) FROM pg_catalog.pg_rewrite
		WHERE CASE WHEN oid >= 16384 AND ev_type = '1' THEN ev_action::text LIKE '%:funcid 2078 %' END`
)

// recentCatalog returns the catalog that was read last, or nil if that is too old.
func (d *database) recentCatalog() *catalog {
	if c := d.catalog.Load(); c != nil && time.Since(c.read) < catalogAge {
		return c
	}
	return nil
}

// catalogAt returns the catalog of a connection that has just reported its version.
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
		name, effects := string(row[0]), statement.EffectsOf(string(row[1]))
		if isTrue(row[2]) {
			unnamed.Calls.Add(name)
		}
		if isTrue(row[2]) && !isTrue(row[4]) {
			inReads.Calls.Add(name)
		}
		if isTrue(row[3]) { // extensions put search_path back in this way
			delete(effects.Session, statement.Computed)
		}
		effects.Join(c.functions[name])
		c.functions[name] = effects
	}
	for _, row := range answers[2].Rows {
		if name, effects := "the view "+string(row[0]), statement.EffectsOf(string(row[1])); len(effects.Session) > 0 {
			c.functions[name] = effects
			unnamed.Calls.Add(name)
			inReads.Calls.Add(name)
		}
	}
	settings := c.named(inReads).Session
	delete(settings, statement.Computed)
	c.readsSet = len(settings) > 0
	c.unnamed = c.named(unnamed)
	// Most statements fire no such trigger, so it must not get all of them refused. Check names it.
	delete(c.unnamed.Session, statement.Computed)
	maps.DeleteFunc(c.unnamed.Calls, func(name string, _ bool) bool { return !strings.Contains(name, "_advisory_") })
	d.catalog.Store(c)
	return c, nil
}

func isTrue(value []byte) bool { return string(value) == "t" }

// reach returns the effects of statements together with those of all functions that they may run.
func (c *catalog) reach(own statement.Effects) statement.Effects {
	all := c.named(own)
	all.Join(c.unnamed)
	return all
}

// named is reach without the functions that run unnamed.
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

// lasting reports whether code with these effects may leave something in its session.
func lasting(e statement.Effects) bool { return len(e.Session) > 0 || len(e.Tables) > 0 || e.Locks() }

// trace adds what the text of a statement shows. The client itself follows the settings for the session among that.
func (w *work) trace(e *statement.Effects) {
	for _, name := range w.Calls {
		e.Calls.Add(name)
	}
	switch {
	case w.Verb == "DO", w.Verb == "PREPARE":
		e.Join(statement.EffectsOf(w.Text))
	case w.Temporary:
		e.Join(statement.Effects{Tables: statement.EffectsOf(w.Text).Tables})
	case w.Kind == statement.SetLocal:
		e.Local.Add(w.Name)
	}
	for _, c := range w.Configs {
		if _, _, local, _ := w.config(c); !local {
			continue
		}
		name := statement.Computed
		if n, known := w.argument(c.Name); known && n != nil {
			name = strings.ToLower(*n)
		}
		e.Local.Add(name)
	}
}

// anyVolatile returns a query that says whether a function with one of these names may change something.
func anyVolatile(names statement.Names) string {
	var quoted []string
	for name := range names {
		quoted = append(quoted, pool.Quote(name))
	}
	return "SELECT EXISTS (SELECT FROM pg_catalog.pg_proc WHERE provolatile = 'v' AND proname = ANY (ARRAY[" + strings.Join(quoted, ", ") + "]::name[]))"
}
