// This handler reads a price and writes an order, with pgx.
package main

import (
	"context"
	"log"

	"github.com/jackc/pgx/v5"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/abi/guest/go/guestdb"
)

var db *pgx.Conn

func init() {
	config, err := pgx.ParseConfig(guesthand.Config("url"))
	if err != nil {
		log.Fatal(err)
	}
	if guesthand.Config("dial") != "" {
		config.DialFunc = guestdb.Dial
	}
	if db, err = pgx.ConnectConfig(context.Background(), config); err != nil {
		log.Fatal(err)
	}
}

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	ctx := context.Background()
	var name string
	var price int
	if err := db.QueryRow(ctx, "SELECT name, price FROM products WHERE id = $1", 7).Scan(&name, &price); err != nil {
		return err
	}
	_, err := db.Exec(ctx, "INSERT INTO orders (ref, name, total) VALUES ($1, $2, $3)", m.ID(), name, 2*price)
	return err
}
