package pool

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
)

// source reads the bytes that the server sends.
type source struct {
	socket net.Conn
	early  bytes.Buffer // bytes that arrived during an Upload; Read returns them first
}

func (s *source) Read(b []byte) (int, error) {
	if s.early.Len() > 0 {
		return s.early.Read(b)
	}
	s.early = bytes.Buffer{}
	return s.socket.Read(b)
}

// collect reads from the socket into s.early until the socket's read deadline passes. After any other error it closes
// the socket, so that the concurrent write ends too.
func (s *source) collect(reserve func(size int) error) error {
	b := make([]byte, buffer)
	for {
		n, err := s.socket.Read(b)
		s.early.Write(b[:n])
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			return nil
		case err != nil:
			err = fmt.Errorf("%w: %w", ErrLost, err)
		default:
			err = reserve(n)
		}
		if err != nil {
			_ = s.socket.Close() // the socket may be closed already
			return err
		}
	}
}

// Upload sends the queued messages, and then the data of a COPY until next returns io.EOF. The caller must call
// Exchange afterwards.
//
// A server stops reading if nobody reads its notices. So another goroutine buffers the server's messages for that
// Exchange, as long as reserve accepts their size. After an error the connection is closed.
func (c *Conn) Upload(ctx context.Context, reserve func(size int) error, next func() ([]byte, error)) error {
	socket := c.source.socket
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })() // the pending write then fails, and reports the error
	c.Unsynced = true
	collected := make(chan error)
	go func() { collected <- c.source.collect(reserve) }()
	err := c.writeData(next)
	// Make collect return. Setting the deadline fails only on a closed socket, whose read has ended anyway.
	_ = socket.SetReadDeadline(time.Now())
	if cause := <-collected; cause != nil {
		err = cause
	}
	if err == nil {
		err = socket.SetReadDeadline(time.Time{})
	}
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	if err != nil {
		c.abort(err)
	}
	return err
}

func (c *Conn) writeData(next func() ([]byte, error)) error {
	for c.err == nil {
		if _, err := c.source.socket.Write(c.out); err != nil {
			return fmt.Errorf("%w: %w", ErrLost, err)
		}
		c.out = c.out[:0]
		data, err := next()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		c.Queue(&pgproto3.CopyData{Data: data})
	}
	return c.err
}
