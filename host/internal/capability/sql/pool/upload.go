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

// source is what the server has sent.
type source struct {
	socket net.Conn
	early  bytes.Buffer // during an Upload
}

func (s *source) Read(b []byte) (int, error) {
	if s.early.Len() > 0 {
		return s.early.Read(b)
	}
	s.early = bytes.Buffer{}
	return s.socket.Read(b)
}

// collect reads until the socket's deadline. After an error it closes the socket, so that the writer ends too.
func (s *source) collect(room func(size int) error) error {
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
			err = room(n)
		}
		if err != nil {
			_ = s.socket.Close() // it may be closed already
			return err
		}
	}
}

// Upload sends the queued messages, and then the data of a COPY until next returns io.EOF. An Exchange must follow.
//
// A server whose notices nobody reads stops reading. So another goroutine keeps them for that Exchange, if room agrees.
// After an error the connection is closed.
func (c *Conn) Upload(ctx context.Context, room func(size int) error, next func() ([]byte, error)) error {
	socket := c.source.socket
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })() // the write reports it
	c.Unsynced = true
	collected := make(chan error)
	go func() { collected <- c.source.collect(room) }()
	err := c.writeData(next)
	_ = socket.SetReadDeadline(time.Now()) // fails only on a closed socket, whose read has ended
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
