package sql

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// This file streams a large response to the guest in parts.

const (
	// takesParts is the TTL with which a guest's call of sendOp says that the guest accepts a response in parts. Such a
	// guest calls again as long as the response begins with the byte moreFollows.
	takesParts  = time.Millisecond
	moreFollows = '+'
)

// paused reports whether the client's statement is paused until the guest has read rows.
func (c *client) paused() bool { return c.flow != nil && c.copying == nil }

// mayStream reports whether the run may stream data, which no tape can hold.
func (s *session) mayStream() bool { return s.seat() != nil && s.run.MayStream(s.kind) }

// giveUpRecord abandons the run's record because the data is too large. The run's further statements are then not
// encoded for the record.
func (s *session) giveUpRecord() {
	s.run.GiveUpRecord("the rows or the data of a COPY are too large for a record")
	s.unrecorded = true
}

// execute sends commands to the server. If their data may be streamed, they run in a flow, which can pause.
func (s *session) execute(ctx context.Context, c *client, commands []*command) error {
	s.preparePortals(c, commands[0])
	streams := slices.ContainsFunc(commands, func(cmd *command) bool {
		return !cmd.describe && ((c.parts && cmd.Kind == statement.Plain) || cmd.copy.large)
	})
	if streams && s.mayStream() {
		c.flow = newFlow(s, c, commands)
	}
	for _, cmd := range commands {
		cmd.flow = c.flow
	}
	if c.flow == nil {
		return s.seat().mode.execute(ctx, c, commands, s.reserve)
	}
	return c.resume(ctx)
}

// resume continues the client's paused flow, which is working on cmd. An error ends the run.
func (s *session) resume(c *client, cmd *command) {
	s.fault = c.resume(s.run.Context())
	if s.fault != nil {
		s.faultedAt = cmd.Shape(nil)
		s.run.Resume()
		s.fail()
	}
}

// appendPart appends the rows that a paused flow has read so far for the plan's next item.
func (c *client) appendPart(out []byte) []byte {
	it := &c.plan[0]
	r := c.flow.partial
	out = append(out, r.notices...)
	if it.describe {
		out = it.appendDescription(out, r)
	}
	out = append(out, r.rows...)
	it.describe = false
	r.notices = nil
	r.rows = r.rows[:0]
	if cap(r.rows) > 8*partSize {
		r.rows = nil
	}
	c.flow.partial = nil
	return out
}

// exchange passes bytes from the guest to a client, and returns the response, or the next part of a streamed response.
func (s *session) exchange(c *client, data []byte) (out []byte, err error) {
	if len(data) > 0 {
		if err := s.drainOthers(c); err != nil {
			return nil, err
		}
	}
	s.turnTo(c)
	if c.paused() {
		err = s.bufferWhilePaused(c, data)
	} else {
		out, err = c.write(make([]byte, 0, shortAnswer), data, s)
	}
	for err == nil && c.paused() && ((c.unread.empty() && len(out) == 0) || c.leaves()) {
		out, err = s.proceed(c)
	}
	whole := c.unread.empty() && !c.paused() && (!c.parts || c.closed || len(out) <= partSize)
	if err != nil || whole {
		return out, err
	}
	if err := s.queue(c, out); err != nil {
		return nil, err
	}
	if out, err = c.unread.pop(); !c.closed && (c.paused() || !c.unread.empty()) {
		out = append([]byte{moreFollows}, out...)
	}
	return out, err
}

// proceed continues a paused client, and returns its response up to the next pause or the end.
func (s *session) proceed(c *client) ([]byte, error) {
	s.turnTo(c)
	out, err := c.run(nil, s)
	if err != nil {
		return nil, err
	}
	return c.write(out, nil, s)
}

// queue keeps a response, cut into parts, until the guest asks for them. Each part consists of whole protocol messages.
func (s *session) queue(c *client, out []byte) error {
	inMemory := c.unread.file == nil && c.unread.held <= s.grant.answer
	for len(out) > 0 {
		n := wholeMessages(out, partSize)
		if inMemory {
			c.unread.keep(out[:n])
		} else if err := c.unread.store(out[:n], s.spooled()); err != nil {
			return err
		}
		out = out[n:]
	}
	return nil
}

// spooled returns how many bytes the run has in temporary files.
func (s *session) spooled() (n int64) {
	for _, c := range s.clients {
		n += c.unread.written
		if c.copying != nil {
			n += c.copying.copy.data.written
		}
	}
	return n
}

// drainOthers frees a server connection for client c: it reads the paused results of the other clients to their end,
// and buffers them. It does nothing if the run can get a separate server connection for c.
func (s *session) drainOthers(c *client) error {
	for _, other := range s.clients {
		if other == c || !other.paused() || s.hasConnections(c) {
			continue
		}
		for other.paused() {
			out, err := s.proceed(other)
			if err == nil {
				err = s.queue(other, out)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// hasConnections reports whether the run has enough places in the pool: one for client c, one for each other client
// that needs to keep its server connection, and at least two. It takes free places, but never waits for a place,
// because runs that stream could then wait for each other.
func (s *session) hasConnections(c *client) bool {
	seat := s.seat()
	need := 1
	if seat.transaction != nil {
		return false
	}
	for _, other := range s.clients {
		if other != c && (other.flow != nil || other.open() || other.hasSessionState) {
			need++
		}
	}
	for ; seat.places < max(need, 2); seat.places++ {
		if !seat.db.pool.TryAdmit() {
			return false
		}
	}
	return true
}

// terminate is the message that ends a connection.
var terminate = frame(nil, 'X', nil)

// bufferWhilePaused keeps the bytes that the guest sends to a paused client, until the client continues. If the bytes
// ask to cancel the statement, or close the connection without losing a write, it cancels the statement.
func (s *session) bufferWhilePaused(c *client, data []byte) error {
	c.in = append(c.in, data...)
	if err := s.fits(c, 0); err != nil || len(data) == 0 {
		return err
	}
	asked := len(c.in) == 16 && c.in[0] == handshakeKind && binary.BigEndian.Uint32(c.in[4:]) == cancelRequest
	cmd := c.plan[0].command
	// A query may be cancelled even if its functions write, because a real server would undo those writes too.
	query := !cmd.Returns && cmd.Verb != "WITH" && cmd.Verb != "EXECUTE"
	if asked || (bytes.Equal(c.in, terminate) && c.dispensable(query || cmd.Reads)) {
		c.flow.conn.Cancel()
	}
	return nil
}

// leaves reports whether a Terminate message is among the client's buffered bytes. The guest will then ask for no
// further part of the response.
func (c *client) leaves() bool {
	if !bytes.HasSuffix(c.in, terminate) {
		return false
	}
	for rest := c.in; ; {
		kind, _, after, err := cut(rest, maxAnswer)
		if err != nil || kind == 'X' {
			return err == nil
		}
		rest = after
	}
}

// followed reports whether a paused client's plan has further statements after the paused one.
func (c *client) followed() bool {
	return slices.ContainsFunc(c.plan[1:], func(it item) bool { return it.execute })
}

// dispensable reports whether a paused client's statement can be cancelled, and its connection ended, without losing a
// write. reads is true if the statement only reads.
func (c *client) dispensable(reads bool) bool {
	return !c.followed() && (c.status != idle || (reads && !c.acted))
}

// endStreams is called when the guest has returned. It turns a success into a retry if a stream has left work undone.
// It reports whether the guest has read all responses.
func (s *session) endStreams(end *abi.End) (read bool) {
	read = true
	for _, c := range s.clients {
		if end.Cause == abi.Returned && end.Outcome.Kind == abi.Success {
			if err := c.finishStream(); err != nil {
				text := "sql: " + err.Error()
				*end = abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Retry, Code: abi.CodeRetry, Text: text}, Text: text}
			}
		}
		read = read && c.unread.empty()
		c.dropStreams()
	}
	if s.held > 0 {
		s.run.Drop(s.held)
		s.held = 0
	}
	return read
}

// finishStream completes the client's paused statement after the guest has returned with success. It returns an error
// if the client leaves work undone.
func (c *client) finishStream() error {
	switch {
	case c.copying != nil:
		return errors.New("the handler has returned in the middle of a COPY FROM, so no row was written; end the COPY, and wait for that")
	case c.flow == nil:
		return nil
	case len(c.in) > 0, c.followed():
		return errors.New("the handler has returned while statements wait behind rows that it has not read; read all rows")
	}
	cmd := c.plan[0].command
	dispensable := c.dispensable(cmd.Reads)
	if dispensable {
		c.flow.conn.Cancel()
	}
	ctx, cancel := context.WithTimeout(context.Background(), hostStatementTimeout)
	defer cancel()
	c.flow.discard = true
	err := c.resume(ctx)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("it did not end in %s; read all rows, or close the connection", hostStatementTimeout)
	}
	if err == nil && cmd.result.err != nil && !dispensable {
		err = pgconn.ErrorResponseToPgError(cmd.result.err)
	}
	if err != nil {
		return fmt.Errorf("the handler has not read all rows of a statement, which then failed: %w", err)
	}
	c.note(cmd)
	return nil
}

// dropStreams aborts the client's paused statement, and frees its buffers and temporary files.
func (c *client) dropStreams() {
	if c.flow != nil {
		c.flow.abort()
		c.flow = nil
	}
	for _, it := range c.plan {
		if it.command != nil {
			it.command.copy.data.clear()
		}
	}
	c.unread.clear()
}
