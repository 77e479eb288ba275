//go:build wasip1

// This handler talks to the peer of tcp_test.go. Its payload is COMMAND HOST PORT.
package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/abi/guest/go/guestnet"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	words := strings.Fields(string(m.Payload()))
	dial := new(net.Dialer).DialContext
	if strings.HasPrefix(m.Job(), "dial") {
		dial = guestnet.Dial
	}
	c, err := dial(context.Background(), "tcp", net.JoinHostPort(words[1], words[2]))
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintln(c, words[0]); err != nil {
		return err
	}
	switch words[0] {
	case "note":
		return nil
	case "starttls":
		if _, err := c.Read(make([]byte, 1)); err != nil {
			return err
		}
		return echo(m, tls.Client(c, &tls.Config{ServerName: words[1]}))
	case "echo":
		return echo(m, c)
	}
	_, err = io.Copy(io.Discard, c)
	return err
}

func echo(m *guesthand.Message, c net.Conn) error {
	defer c.Close()
	text := strings.Repeat("0123456789", 15_000)
	if _, err := io.WriteString(c, text); err != nil {
		return err
	}
	c.SetReadDeadline(time.Now().Add(5 * time.Millisecond))
	if _, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("no deadline: %v", err)
	}
	if err := errors.Join(c.SetDeadline(time.Time{}), c.(interface{ CloseWrite() error }).CloseWrite()); err != nil {
		return err
	}
	if got, err := io.ReadAll(c); err != nil || string(got) != text {
		return fmt.Errorf("%d bytes, %v", len(got), err)
	}
	_, err := fmt.Fprint(m, "echoed")
	return err
}
