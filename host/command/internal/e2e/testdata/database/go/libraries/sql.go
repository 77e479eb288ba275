package main

import (
	"context"
	"database/sql"
	"errors"

	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/jmoiron/sqlx"
	"github.com/lib/pq"
)

// statements is a *sql.DB or a *sql.Tx.
type statements interface {
	ExecContext(context.Context, string, ...any) (sql.Result, error)
	QueryRowContext(context.Context, string, ...any) *sql.Row
}

type withSQL struct{ db statements }

func openSQL(driver string) opener {
	return func(ctx context.Context) (library, func() error, error) {
		db, err := sql.Open(driver, url)
		if err != nil {
			return nil, nil, err
		}
		return withSQL{db}, db.Close, db.PingContext(ctx)
	}
}

func (l withSQL) insert(ctx context.Context, it *Item) error {
	_, err := l.db.ExecContext(ctx, insertItem, it.Ref, it.Name, it.Doc, it.Tags, it.Amount, it.At, it.Note, it.Raw)
	return err
}

// insertMany prepares a statement. With lib/pq that is COPY.
func (l withSQL) insertMany(ctx context.Context, ref string, names []string) error {
	text := insertName
	_, copies := l.db.(*sql.DB).Driver().(*pq.Driver)
	if copies {
		text = "COPY items (ref, name) FROM STDIN"
	}
	return l.transaction(ctx, func(tx library) error {
		statement, err := tx.(withSQL).db.(*sql.Tx).PrepareContext(ctx, text)
		if err != nil {
			return err
		}
		for _, name := range names {
			if _, err := statement.ExecContext(ctx, ref, name); err != nil {
				return err
			}
		}
		if copies {
			_, err = statement.ExecContext(ctx)
		}
		return errors.Join(err, statement.Close())
	})
}

func (l withSQL) find(ctx context.Context, ref, name string) (*Item, error) {
	it := &Item{}
	row := l.db.QueryRowContext(ctx, selectItem, ref, name)
	return it, row.Scan(&it.Name, &it.Doc, &it.Tags, &it.Amount, &it.At, &it.Note, &it.Raw)
}

func (l withSQL) transaction(ctx context.Context, f func(library) error) error {
	db, outermost := l.db.(*sql.DB)
	if !outermost {
		return savepoint(ctx, l.db, func() error { return f(l) })
	}
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	return finish(tx, f(withSQL{tx}))
}

func finish(tx *sql.Tx, err error) error {
	if err == nil {
		return tx.Commit()
	}
	if failed := tx.Rollback(); failed != nil {
		return failed
	}
	return err
}

func savepoint(ctx context.Context, tx sqlx.ExecerContext, f func() error) error {
	if _, err := tx.ExecContext(ctx, "SAVEPOINT inner_one"); err != nil {
		return err
	}
	end, err := "RELEASE inner_one", f()
	if err != nil {
		end = "ROLLBACK TO inner_one"
	}
	if _, failed := tx.ExecContext(ctx, end); failed != nil {
		return failed
	}
	return err
}

type withSqlx struct{ db sqlx.ExtContext }

func openSqlx(ctx context.Context) (library, func() error, error) {
	db, err := sqlx.ConnectContext(ctx, "postgres", url)
	if err != nil {
		return nil, nil, err
	}
	return withSqlx{db}, db.Close, nil
}

func (l withSqlx) insert(ctx context.Context, it *Item) error {
	_, err := sqlx.NamedExecContext(ctx, l.db, `INSERT INTO items (ref, name, doc, tags, amount, at, note, raw)
		VALUES (:ref, :name, :doc, :tags, :amount, :at, :note, :raw)`, it)
	return err
}

func (l withSqlx) insertMany(ctx context.Context, ref string, names []string) error {
	_, err := sqlx.NamedExecContext(ctx, l.db, "INSERT INTO items (ref, name) VALUES (:ref, :name)", newItems(ref, names))
	return err
}

func (l withSqlx) find(ctx context.Context, ref, name string) (*Item, error) {
	it := &Item{}
	return it, sqlx.GetContext(ctx, l.db, it, selectItem, ref, name)
}

func (l withSqlx) transaction(ctx context.Context, f func(library) error) error {
	db, outermost := l.db.(*sqlx.DB)
	if !outermost {
		return savepoint(ctx, l.db, func() error { return f(l) })
	}
	tx, err := db.BeginTxx(ctx, nil)
	if err != nil {
		return err
	}
	return finish(tx.Tx, f(withSqlx{tx}))
}
