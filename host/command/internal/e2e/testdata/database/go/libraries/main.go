// This handler does the same work with each of Go's libraries for PostgreSQL. config.library names one. With
// config.connect = "start" it connects at the top level, otherwise for each message.
package main

import (
	"cmp"
	"context"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/lib/pq"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	_ "github.com/guesthand/guesthand/abi/guest/go/guestdb"
)

const url = "postgres://main"

// library is a connection, a pool or a transaction.
type library interface {
	insert(ctx context.Context, it *Item) error
	// insertMany uses the library's own way to write several rows.
	insertMany(ctx context.Context, ref string, names []string) error
	find(ctx context.Context, ref, name string) (*Item, error)
	// transaction nests by a savepoint.
	transaction(ctx context.Context, f func(library) error) error
}

// opener connects. close ends the connection.
type opener func(ctx context.Context) (l library, close func() error, err error)

var openers = map[string]opener{
	"pgx": openConn, "dial": openWithDial, "pgxpool": openPool, "stdlib": openSQL("pgx"), "pq": openSQL("postgres"),
	"sqlx": openSqlx, "gorm": openGORM, "bun": openBun,
}

var atStart library

func init() {
	if guesthand.Config("connect") != "start" {
		return
	}
	var err error
	if atStart, _, err = openers[guesthand.Config("library")](context.Background()); err != nil {
		log.Fatal(err)
	}
}

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	db := atStart
	if db == nil {
		var close func() error
		if db, close, err = openers[guesthand.Config("library")](ctx); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, close()) }()
	}
	ref := string(m.Payload())
	if err := values(ctx, db, ref, m); err != nil {
		return err
	}
	if url := guesthand.Config("url"); url != "" {
		response, err := guesthand.Fetch(guesthand.Request{Method: "POST", URL: url + "/" + ref})
		if err != nil {
			return err
		}
		if response.Status != 200 {
			return errors.New("unexpected status")
		}
		if m.Attempt() == 1 {
			return errors.New("the next run goes on after the request")
		}
	}
	if err := transactions(ctx, db, ref); err != nil {
		return err
	}
	return db.insertMany(ctx, ref, []string{"many 1", "many 2", "many 3", "many 4"})
}

// Item is a row of the table items.
type Item struct {
	ID     int64 `bun:",pk,autoincrement"`
	Ref    string
	Name   string
	Doc    document       `gorm:"type:jsonb" bun:"type:jsonb"`
	Tags   pq.StringArray `gorm:"type:text[]"`
	Amount string
	At     time.Time
	Note   *string
	Raw    []byte
}

func newItem(ref, name string) *Item {
	return &Item{Ref: ref, Name: name, Doc: document{"size": 3}, Tags: []string{"a b", `"c",`},
		Amount: "12345678901234567890.05", At: time.Date(2026, 1, 2, 3, 4, 5, 678000, time.UTC), Raw: []byte{0, 1, 255}}
}

// values writes a row, runs into a unique violation, and prints the row.
func values(ctx context.Context, db library, ref string, m *guesthand.Message) error {
	const name = "Grüße, 世界"
	if err := db.insert(ctx, newItem(ref, name)); err != nil {
		return err
	}
	code := sqlState(db.insert(ctx, newItem(ref, name)))
	it, err := db.find(ctx, ref, name)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(m, "%s %s %v %q %s %s %v %v", code, it.Name, it.Doc, it.Tags, it.Amount,
		it.At.UTC().Format(time.RFC3339Nano), it.Note, it.Raw)
	return err
}

func sqlState(err error) string {
	var pgxOrPq interface{ SQLState() string }
	var bun interface{ Field(byte) string }
	switch {
	case errors.As(err, &pgxOrPq):
		return pgxOrPq.SQLState()
	case errors.As(err, &bun):
		return bun.Field('C')
	}
	return fmt.Sprint(err)
}

// transactions leaves only the row "kept".
func transactions(ctx context.Context, db library, ref string) error {
	undo := errors.New("undo")
	undone := func(db library) error {
		err := db.transaction(ctx, func(tx library) error {
			return cmp.Or(tx.insert(ctx, newItem(ref, "undone")), undo)
		})
		if errors.Is(err, undo) {
			return nil
		}
		return fmt.Errorf("roll back: %w", err)
	}
	if err := undone(db); err != nil {
		return err
	}
	return db.transaction(ctx, func(tx library) error {
		return errors.Join(tx.insert(ctx, newItem(ref, "kept")), undone(tx))
	})
}

// document is a value for a column of jsonb.
type document map[string]int

func (d document) Value() (driver.Value, error) {
	b, err := json.Marshal(map[string]int(d))
	return string(b), err
}

func (d *document) Scan(v any) error {
	return json.Unmarshal(fmt.Appendf(nil, "%s", v), (*map[string]int)(d))
}
