package main

import (
	"context"
	"database/sql"

	"github.com/uptrace/bun"
	"github.com/uptrace/bun/dialect/pgdialect"
	"github.com/uptrace/bun/driver/pgdriver"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"
)

func newItems(ref string, names []string) (items []*Item) {
	for _, name := range names {
		items = append(items, newItem(ref, name))
	}
	return items
}

type withGORM struct{ db *gorm.DB }

func openGORM(context.Context) (library, func() error, error) {
	db, err := gorm.Open(postgres.Open(url), &gorm.Config{})
	if err != nil {
		return nil, nil, err
	}
	pool, err := db.DB()
	return withGORM{db}, pool.Close, err
}

func (l withGORM) insert(ctx context.Context, it *Item) error {
	return l.db.WithContext(ctx).Create(it).Error
}

func (l withGORM) insertMany(ctx context.Context, ref string, names []string) error {
	return l.db.WithContext(ctx).CreateInBatches(newItems(ref, names), 2).Error
}

func (l withGORM) find(ctx context.Context, ref, name string) (*Item, error) {
	it := &Item{}
	return it, l.db.WithContext(ctx).Where(&Item{Ref: ref, Name: name}).First(it).Error
}

func (l withGORM) transaction(ctx context.Context, f func(library) error) error {
	return l.db.WithContext(ctx).Transaction(func(tx *gorm.DB) error { return f(withGORM{tx}) })
}

type withBun struct{ db bun.IDB }

func openBun(ctx context.Context) (library, func() error, error) {
	db := bun.NewDB(sql.OpenDB(pgdriver.NewConnector(pgdriver.WithDSN(url+"?sslmode=disable"))), pgdialect.New())
	conn, err := db.Conn(ctx) // its ping is a statement
	if err != nil {
		return nil, nil, err
	}
	return withBun{db}, db.Close, conn.Close()
}

func (l withBun) insert(ctx context.Context, it *Item) error {
	_, err := l.db.NewInsert().Model(it).Exec(ctx)
	return err
}

func (l withBun) insertMany(ctx context.Context, ref string, names []string) error {
	items := newItems(ref, names)
	_, err := l.db.NewInsert().Model(&items).Exec(ctx)
	return err
}

func (l withBun) find(ctx context.Context, ref, name string) (*Item, error) {
	it := &Item{}
	return it, l.db.NewSelect().Model(it).Where("ref = ? AND name = ?", ref, name).Scan(ctx)
}

func (l withBun) transaction(ctx context.Context, f func(library) error) error {
	return l.db.RunInTx(ctx, nil, func(_ context.Context, tx bun.Tx) error { return f(withBun{tx}) })
}
