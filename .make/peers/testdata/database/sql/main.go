// This handler reads a price and writes an order, with the SDK alone.
package main

import (
	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/abi/guest/go/guestsql"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	var name string
	var price int
	if err := guestsql.QueryRow("SELECT name, price FROM products WHERE id = $1", 7).Scan(&name, &price); err != nil {
		return err
	}
	_, err := guestsql.Exec("INSERT INTO orders (ref, name, total) VALUES ($1, $2, $3)", m.ID(), name, 2*price)
	return err
}
