package main

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/guesthand/guesthand/abi/guest/go/guestdb"
)

// DBTX has the methods that code from sqlc calls, and Begin.
type DBTX interface {
	Exec(context.Context, string, ...any) (pgconn.CommandTag, error)
	Query(context.Context, string, ...any) (pgx.Rows, error)
	QueryRow(context.Context, string, ...any) pgx.Row
	SendBatch(context.Context, *pgx.Batch) pgx.BatchResults
	CopyFrom(context.Context, pgx.Identifier, []string, pgx.CopyFromSource) (int64, error)
	Begin(context.Context) (pgx.Tx, error)
}

type withPgx struct{ db DBTX }

func openConn(ctx context.Context) (library, func() error, error) {
	conn, err := pgx.Connect(ctx, url+"?sslmode=prefer") // it asks for TLS first
	return withPgx{conn}, func() error { return conn.Close(ctx) }, err
}

func openWithDial(ctx context.Context) (library, func() error, error) {
	config, err := pgx.ParseConfig(url)
	if err != nil {
		return nil, nil, err
	}
	config.DialFunc = guestdb.Dial
	conn, err := pgx.ConnectConfig(ctx, config)
	return withPgx{conn}, func() error { return conn.Close(ctx) }, err
}

func openPool(ctx context.Context) (library, func() error, error) {
	pool, err := pgxpool.New(ctx, url)
	if err != nil {
		return nil, nil, err
	}
	return withPgx{pool}, func() error { pool.Close(); return nil }, pool.Ping(ctx)
}

const (
	insertItem = "INSERT INTO items (ref, name, doc, tags, amount, at, note, raw) VALUES ($1, $2, $3, $4, $5, $6, $7, $8)"
	insertName = "INSERT INTO items (ref, name) VALUES ($1, $2)"
	selectItem = "SELECT name, doc, tags, amount, at, note, raw FROM items WHERE ref = $1 AND name = $2"
)

func (l withPgx) insert(ctx context.Context, it *Item) error {
	_, err := l.db.Exec(ctx, insertItem, it.Ref, it.Name, it.Doc, []string(it.Tags), it.Amount, it.At, it.Note, it.Raw)
	return err
}

func (l withPgx) insertMany(ctx context.Context, ref string, names []string) error {
	var batch pgx.Batch
	for _, name := range names[:2] {
		batch.Queue(insertName, ref, name)
	}
	if err := l.db.SendBatch(ctx, &batch).Close(); err != nil {
		return err
	}
	rest := pgx.CopyFromSlice(len(names)-2, func(i int) ([]any, error) { return []any{ref, names[2+i]}, nil })
	_, err := l.db.CopyFrom(ctx, pgx.Identifier{"items"}, []string{"ref", "name"}, rest)
	return err
}

func (l withPgx) find(ctx context.Context, ref, name string) (*Item, error) {
	it := &Item{}
	row := l.db.QueryRow(ctx, selectItem, ref, name)
	return it, row.Scan(&it.Name, &it.Doc, (*[]string)(&it.Tags), &it.Amount, &it.At, &it.Note, &it.Raw)
}

func (l withPgx) transaction(ctx context.Context, f func(library) error) error {
	return pgx.BeginFunc(ctx, l.db, func(tx pgx.Tx) error { return f(withPgx{tx}) })
}
