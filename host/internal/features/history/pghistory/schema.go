package pghistory

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
)

// Version is the format of the tables.
const Version = 1

//go:embed schema.sql
var schema string

const createSchema = "CREATE SCHEMA IF NOT EXISTS {schema};\n\n"

// Migration returns the SQL that makes the tables.
func (s *Store) Migration() string {
	return s.sql("BEGIN;\n" + createSchema + schema + textsTable + sharesTables + "COMMIT;\n")
}

// Migrate makes the tables, unless they are there.
func (s *Store) Migrate(ctx context.Context) (applied bool, err error) {
	err = s.write(ctx, func(ctx context.Context, tx pgx.Tx) error {
		if err := s.lockSchema(ctx, tx); err != nil {
			return err
		}
		var hasSchema, hasTables bool
		err := tx.QueryRow(ctx, `SELECT count(*) > 0, count(relname) > 0 FROM pg_namespace AS n
			LEFT JOIN pg_class ON relnamespace = n.oid AND relname = 'stored_runs' WHERE nspname = $1`, s.o.Schema).Scan(&hasSchema, &hasTables)
		if err != nil {
			return err
		}
		if hasTables {
			return s.checkFormat(ctx, tx)
		}
		if err := checkEncoding(tx); err != nil {
			return err
		}
		script := schema + textsTable + sharesTables
		if !hasSchema { // even with IF NOT EXISTS, this needs a right on the database
			script = createSchema + script
		}
		_, err = tx.Exec(ctx, s.sql(script), pgx.QueryExecModeSimpleProtocol)
		applied = true
		return err
	})
	return applied && err == nil, err
}

// lockSchema lets one process at a time make tables.
func (s *Store) lockSchema(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, "SELECT pg_advisory_xact_lock(hashtext('guesthand history'), hashtext($1))", s.o.Schema)
	return err
}

func (s *Store) hasTable(ctx context.Context, tx pgx.Tx, table string) (has bool, err error) {
	err = tx.QueryRow(ctx, s.sql("SELECT to_regclass('{schema}."+table+"') IS NOT NULL")).Scan(&has)
	return has, err
}

// makeTable runs a script that makes a table, if an older host has made the schema without it.
func (s *Store) makeTable(ctx context.Context, tx pgx.Tx, table, script string) error {
	if has, err := s.hasTable(ctx, tx, table); has || err != nil {
		return err
	}
	if err := s.lockSchema(ctx, tx); err != nil {
		return err
	}
	_, err := tx.Exec(ctx, s.sql(script), pgx.QueryExecModeSimpleProtocol)
	return err
}

func (s *Store) checkFormat(ctx context.Context, tx pgx.Tx) error {
	var version int
	if err := tx.QueryRow(ctx, s.sql("SELECT version FROM {schema}.format")).Scan(&version); err != nil {
		return err
	}
	return s.knows(version)
}

func (s *Store) knows(version int) error {
	if version > Version {
		return &stored.NewerError{What: "the schema " + s.o.Schema, Format: version, Known: Version}
	}
	return nil
}

func checkEncoding(tx pgx.Tx) error {
	if encoding := tx.Conn().PgConn().ParameterStatus("server_encoding"); encoding != "UTF8" && encoding != "SQL_ASCII" {
		return fmt.Errorf("the database has the encoding %s, which cannot store every text; use one with UTF8", encoding)
	}
	return nil
}

// Check returns an error unless a host can write the history. With ErrReadOnly and ErrSomeColumns, the tables are right.
func (s *Store) Check(ctx context.Context) error {
	return s.write(ctx, func(ctx context.Context, tx pgx.Tx) error {
		if err := errors.Join(checkEncoding(tx), s.checkFormat(ctx, tx)); err != nil {
			return err
		}
		var owns, standby, refuses, partly bool
		err := tx.QueryRow(ctx, s.sql(`SELECT pg_has_role(relowner, 'USAGE') AND has_schema_privilege(relnamespace, 'CREATE'), pg_is_in_recovery(),
			current_setting('transaction_read_only')::boolean,
			EXISTS (SELECT FROM pg_publication_rel AS r JOIN pg_publication AS p ON p.oid = prpubid
				WHERE prrelid = c.oid AND pubdelete AND to_jsonb(r) ->> 'prattrs' IS NOT NULL) -- older servers lack that column
			FROM pg_class AS c WHERE oid = '{schema}.stored_runs'::regclass`)).Scan(&owns, &standby, &refuses, &partly)
		switch {
		case err != nil:
			return err
		case !owns:
			return fmt.Errorf("the role must own the schema %s and its tables, because hosts add and drop a partition for each day", s.o.Schema)
		case standby:
			return errors.New("the server is a standby, which takes no writes; name the primary in url under [history]")
		case refuses:
			return ErrReadOnly
		case partly:
			return ErrSomeColumns
		}
		return nil
	})
}

// SameLogin reports whether two URLs name the same role at the same address.
func SameLogin(a, b Options) bool {
	one, err := pool.Config(a.URL, "")
	other, otherErr := pool.Config(b.URL, "")
	return err == nil && otherErr == nil && one.User == other.User && one.Host == other.Host && one.Port == other.Port
}

// CompareRole reports whether another login has this store's role, and whether it can read the runs. A server can have several
// addresses, so CompareRole asks both for their cluster.
func (s *Store) CompareRole(ctx context.Context, other Options) (same, reads bool, err error) {
	const who = "SELECT system_identifier::text, current_database()::text, session_user::text FROM pg_control_system()"
	var ours, theirs [3]string
	second := New(other)
	defer second.Close()
	err = second.read(ctx, listTime, func(ctx context.Context, tx pgx.Tx) error {
		return tx.QueryRow(ctx, who).Scan(&theirs[0], &theirs[1], &theirs[2])
	})
	if err != nil {
		return false, false, err
	}
	err = s.read(ctx, listTime, func(ctx context.Context, tx pgx.Tx) error {
		if err := tx.QueryRow(ctx, who).Scan(&ours[0], &ours[1], &ours[2]); err != nil || !slices.Equal(ours[:2], theirs[:2]) {
			return err
		}
		return tx.QueryRow(ctx, `SELECT count(*) > 0 FROM pg_class JOIN pg_namespace AS n ON n.oid = relnamespace, pg_roles AS r
			WHERE nspname = $1 AND relname IN ('runs', 'stored_runs') AND rolname = $2
			AND (pg_has_role(r.oid, relowner, 'MEMBER') OR has_table_privilege(r.oid, pg_class.oid, 'SELECT'))`, s.o.Schema, theirs[2]).Scan(&reads)
	})
	return err == nil && ours[0] == theirs[0] && ours[2] == theirs[2], reads, err
}
