//go:build wasip1

// Command warm reads a price with pgx, and reports it. The log shows how many runs the memory has had.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"strings"
	"sync"

	"github.com/jackc/pgx/v5"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	_ "github.com/guesthand/guesthand/abi/guest/go/guestdb"
	"github.com/guesthand/guesthand/abi/guest/go/guesthttp"
)

var (
	connect = sync.OnceValues(func() (*pgx.Conn, error) { return pgx.Connect(context.Background(), "postgres://main") })
	runs    int
)

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func main() {}

func handle(m *guesthand.Message) error {
	fmt.Println("earlier runs:", runs)
	runs++
	var price struct{ ID, Cents int }
	if err := json.Unmarshal(m.Payload(), &price); err != nil {
		return err
	}
	db, err := connect()
	if err != nil {
		return err
	}
	ctx := context.Background()
	if err := db.QueryRow(ctx, "SELECT cents, owner FROM prices WHERE id = $1", price.ID).Scan(&price.Cents, nil); err != nil {
		return err
	}
	if _, err := db.Exec(ctx, "INSERT INTO sales VALUES ($1)", fmt.Sprint(rand.Uint64())); err != nil {
		return err
	}
	request, err := http.NewRequest(http.MethodPost, os.Getenv("URL"), strings.NewReader("sold"))
	if err != nil {
		return err
	}
	request.Header.Set("X-Key", os.Getenv("KEY"))
	response, err := guesthttp.Transport{}.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	_, err = fmt.Fprint(m, price.Cents)
	return err
}
