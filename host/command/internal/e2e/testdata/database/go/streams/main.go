//go:build wasip1

// Command streams moves rows of 16 KiB with pgx. Its payload is a way and the number of rows. It returns how many have arrived.
package main

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/abi/guest/go/guestdb"
)

const width = 16 << 10

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func main() {}

func handle(m *guesthand.Message) error {
	var way string
	var rows int
	if _, err := fmt.Sscan(string(m.Payload()), &way, &rows); err != nil {
		return err
	}
	config, err := pgconn.ParseConfig("postgres://main")
	if err != nil {
		return err
	}
	if way == "dial" {
		config.DialFunc = guestdb.Dial
	}
	ctx := context.Background()
	db, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		return err
	}
	defer db.Close(ctx)
	var got counter
	query := fmt.Sprintf("SELECT repeat('x', %d) FROM generate_series(1, %d)", width-1, rows)
	switch way {
	case "rows", "dial":
		r := db.ExecParams(ctx, query, nil, nil, nil, nil)
		for r.NextRow() {
			got += counter(len(r.Values()[0]) + 1)
		}
		_, err = r.Close()
	case "out":
		_, err = db.CopyTo(ctx, &got, "COPY ("+query+") TO STDOUT")
	case "in":
		line, lines := strings.Repeat("x", width-1)+"\n", make([]io.Reader, rows)
		for i := range lines {
			lines[i] = strings.NewReader(line)
		}
		var tag pgconn.CommandTag
		tag, err = db.CopyFrom(ctx, io.MultiReader(lines...), "COPY lines FROM STDIN")
		got = counter(tag.RowsAffected() * width)
	}
	if err != nil {
		return err
	}
	return m.WriteJSON(got / width)
}

// counter counts bytes.
type counter int64

func (c *counter) Write(b []byte) (int, error) {
	*c += counter(len(b))
	return len(b), nil
}
