//go:build wasip1

// This handler uses the database with nothing but the SDK. Its payload is a word and an argument.
package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/abi/guest/go/guestdb"
	"github.com/guesthand/guesthand/abi/guest/go/guestsql"
)

var atStart, startErr = connect("main")

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	word, argument, _ := strings.Cut(string(m.Payload()), " ")
	switch word {
	case "sql":
		return statements(m, argument)
	case "start":
		if startErr != nil {
			return guesthand.Permanent(startErr)
		}
		return query(atStart, "INSERT INTO notes VALUES ('"+argument+"')")
	case "turns":
		return turns()
	case "idle": // drivers check a connection by a read that must time out
		if err := atStart.SetDeadline(time.Now().Add(time.Millisecond)); err != nil {
			return err
		}
		_, err := atStart.Read(make([]byte, 1))
		fmt.Fprint(m, errors.Is(err, os.ErrDeadlineExceeded))
		return nil
	case "drop": // closes a connection in a transaction, and writes the same row on another one
		c, err := connect(argument)
		if err != nil {
			return guesthand.Permanent(err)
		}
		insert := "INSERT INTO notes VALUES ('after " + m.Job() + "')"
		return errors.Join(query(c, "BEGIN; "+insert), c.Close(), query(atStart, insert))
	}
	return guesthand.Permanent(fmt.Errorf("unknown word %q", word))
}

// turns has transactions of several goroutines at once.
func turns() (err error) {
	const goroutines = 3
	ends := make(chan error)
	for range goroutines {
		go func() {
			c, err := connect("main")
			if err == nil {
				err = errors.Join(query(c, "BEGIN"), query(c, "UPDATE notes SET name = name"))
				time.Sleep(5 * time.Millisecond)
				err = errors.Join(err, query(c, "COMMIT"), c.Close())
			}
			ends <- err
		}()
	}
	for range goroutines {
		err = errors.Join(err, <-ends)
	}
	return err
}

// statements goes on after errors, and leaves one row.
func statements(m *guesthand.Message, name string) error {
	const insert = "INSERT INTO notes VALUES ($1)"
	run := func(statement string, args ...any) {
		n, err := guestsql.Exec(statement, args...)
		var failure *guestsql.Error
		switch {
		case errors.As(err, &failure):
			fmt.Fprint(m, failure.Code, " ")
		case err != nil:
			fmt.Fprint(m, err, " ")
		default:
			fmt.Fprint(m, n, " ")
		}
	}
	run(insert, name)
	run(insert, name)
	run("BEGIN")
	run(insert, "undone")
	run("ROLLBACK")
	run("COPY notes FROM STDIN")
	var found []string
	err := guestsql.QueryRow("SELECT array_agg(name) FROM notes WHERE name = ANY ($1)", []string{name, "undone"}).Scan(&found)
	fmt.Fprint(m, found)
	return err
}

// connect does what a driver does first.
func connect(host string) (net.Conn, error) {
	dial := new(net.Dialer).DialContext
	if guesthand.Config("dial") != "" {
		dial = guestdb.Dial
	}
	c, err := dial(context.Background(), "tcp", host+":5432")
	if err != nil {
		return nil, err
	}
	return c, exchange(c, "", "\x00\x03\x00\x00user\x00app\x00\x00")
}

func query(c net.Conn, text string) error { return exchange(c, "Q", text+"\x00") }

// exchange sends a message, and reads the answer up to ReadyForQuery or an error.
func exchange(c net.Conn, kind, body string) error {
	if _, err := c.Write(append(binary.BigEndian.AppendUint32([]byte(kind), uint32(4+len(body))), body...)); err != nil {
		return err
	}
	for {
		var head [5]byte
		if _, err := io.ReadFull(c, head[:]); err != nil {
			return err
		}
		rest := make([]byte, binary.BigEndian.Uint32(head[1:])-4)
		if _, err := io.ReadFull(c, rest); err != nil || head[0] == 'Z' {
			return err
		}
		if head[0] == 'E' {
			return fmt.Errorf("%q", rest)
		}
	}
}
