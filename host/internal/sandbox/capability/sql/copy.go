package sql

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
)

// A COPY FROM blocks its server connection until all its data has arrived. So the host collects the data of a small
// COPY, and sends it in one piece. A large COPY starts before all data is there, unless the guest may need the same
// server connection meanwhile. In that case the data waits in a temporary file.

// copyIn is the data of a COPY FROM that the guest has sent, and that the host has not passed on to the server yet.
type copyIn struct {
	data  spool
	tail  []byte // the newest bytes, which come after those in data
	large bool   // true if the data is streamed to the server in parts, and is left out of the run's record
	ended bool
	fail  *pgproto3.CopyFail
}

var errCopyBlocks = errors.New("a large COPY FROM has the run's only connection to the server; " +
	"use the handler's other connection after the COPY, or also once before it")

func (in *copyIn) size() int { return in.data.held + len(in.tail) }

// whole returns the data of a COPY that is not large.
func (in *copyIn) whole() []byte {
	all := make([]byte, 0, in.size())
	for _, part := range in.data.parts {
		all = append(all, part...)
	}
	return append(all, in.tail...)
}

// takeCopy handles one protocol message of the guest while a COPY FROM waits for its data.
func (c *client) takeCopy(out []byte, kind byte, body []byte, s *session) ([]byte, error) {
	in := &c.copying.copy
	switch kind {
	case 'H', 'S':
		return out, nil
	case 'd':
		for part := range slices.Chunk(body, partSize) {
			if err := s.addCopyData(c, part); err != nil {
				return nil, err
			}
		}
		return out, nil
	case 'X':
		c.closed = true
		if c.flow == nil {
			return out, nil
		}
		in.fail = &pgproto3.CopyFail{Message: "the handler has closed its connection"}
	case 'f':
		if err := decoded(body, func(m *pgproto3.CopyFail) error { in.fail = m; return nil }); err != nil {
			return nil, err
		}
	case 'c':
	default:
		return nil, fmt.Errorf("a message of the kind %q during COPY", kind)
	}
	in.ended = true
	c.copying = nil
	return c.run(out, s)
}

func (s *session) addCopyData(c *client, data []byte) error {
	cmd := c.copying
	in := &cmd.copy
	if cmd.asked { // The COPY has already failed. Discard the data; the guest gets the error when it ends the COPY.
		return nil
	}
	if len(in.tail)+len(data) <= partSize {
		in.tail = append(in.tail, data...)
		return nil
	}
	part := in.tail
	in.tail = append(make([]byte, 0, partSize), data...)
	if !in.large && in.size() > min(s.grant.answer, capability.MaxRecord) && s.mayStream() {
		in.large = true
		s.giveUpRecord()
	}
	switch {
	case c.flow != nil:
		in.data.keep(part)
		s.resume(c, cmd)
	case !in.large || in.data.held < s.grant.answer:
		in.data.keep(part)
	case in.data.file == nil && (len(s.clients) == 1 || s.hasConnections(c)):
		in.data.keep(part)
		s.ask(c, cmd)
	default:
		return in.data.store(part, s.spooled())
	}
	return nil
}

// blocked reports whether a streaming COPY of another client occupies the run's only server connection.
func (s *session) blocked(c *client) bool {
	for _, other := range s.clients {
		if other != c && other.flow != nil && s.seat().transaction != nil {
			return true
		}
	}
	return false
}

// sendCopy sends the data of a COPY FROM, right after the statement's Execute. If the Execute fails, the server ignores
// the data.
func sendCopy(ctx context.Context, c *pool.Conn, cmd *command) error {
	in := &cmd.copy
	if in.large {
		if err := upload(ctx, c, cmd); err != nil {
			return err
		}
	}
	if in.fail != nil {
		c.Queue(in.fail)
		return nil
	}
	for _, part := range in.data.parts {
		c.Queue(&pgproto3.CopyData{Data: part})
	}
	c.Queue(&pgproto3.CopyData{Data: in.tail}, &pgproto3.CopyDone{})
	return nil
}

// upload streams a large COPY to the server. It pauses whenever it has to wait for more data from the guest.
func upload(ctx context.Context, c *pool.Conn, cmd *command) error {
	in := &cmd.copy
	s := cmd.flow.session
	held := 0
	defer func() { s.run.Drop(held) }()
	reserve := func(size int) error {
		if held+size > s.grant.answer {
			return fmt.Errorf("%w: the notices during a COPY", pool.ErrTooLarge)
		}
		if !s.run.Hold(size) {
			return errNoMemory
		}
		held += size
		return nil
	}
	return c.Upload(ctx, reserve, func() ([]byte, error) {
		for in.data.empty() && !in.ended {
			if err := cmd.flow.pause(); err != nil {
				return nil, err
			}
		}
		if in.data.empty() || in.fail != nil {
			return nil, io.EOF
		}
		return in.data.pop()
	})
}
