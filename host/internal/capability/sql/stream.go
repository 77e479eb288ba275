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
	"github.com/guesthand/guesthand/host/internal/capability/sql/statement"
)

// This file passes a large answer to the guest in parts.

const (
	// takesParts is the time of a call of sendOp whose guest asks again while an answer begins with moreFollows.
	takesParts  = time.Millisecond
	moreFollows = '+'
)

// paused reports whether the server waits until the guest has read rows.
func (c *client) paused() bool { return c.flow != nil && c.copying == nil }

// mayStream reports whether the run may pass on what no tape can hold.
func (s *session) mayStream() bool { return s.seat() != nil && s.run.MayStream(s.kind) }

// giveUpRecord also spares a recorded run the work of noting its further statements.
func (s *session) giveUpRecord() {
	s.run.GiveUpRecord("the rows or the data of a COPY are too large for a record")
	s.unrecorded = true
}

// execute gives works to the server, in a flow if they may stream.
func (s *session) execute(ctx context.Context, c *client, works []*work) error {
	s.preparePortals(c, works[0])
	streams := slices.ContainsFunc(works, func(w *work) bool {
		return !w.describe && ((c.parts && w.Kind == statement.Plain) || w.copy.large)
	})
	if streams && s.mayStream() {
		c.flow = newFlow(s, c, works)
	}
	for _, w := range works {
		w.flow = c.flow
	}
	if c.flow == nil {
		return s.seat().mode.execute(ctx, c, works, s.room)
	}
	return c.resume(ctx)
}

// resume lets a flow go on at a work. A fault ends the run.
func (s *session) resume(c *client, w *work) {
	if s.fault = c.resume(s.run.Context()); s.fault != nil {
		s.faultedAt = w.Shape(nil)
		s.run.Resume()
		s.fail()
	}
}

// appendPart appends what a paused flow has of the plan's next result.
func (c *client) appendPart(out []byte) []byte {
	it, r := &c.plan[0], c.flow.partial
	out = append(out, r.aside...)
	if it.describe {
		out = it.appendDescription(out, r)
	}
	out = append(out, r.rows...)
	it.describe = false
	r.aside = nil
	r.rows = r.rows[:0]
	if cap(r.rows) > 8*partSize {
		r.rows = nil
	}
	c.flow.partial = nil
	return out
}

// exchange gives a client bytes of the guest, and returns the answer or its next part.
func (s *session) exchange(c *client, data []byte) (out []byte, err error) {
	if len(data) > 0 {
		if err := s.makeWay(c); err != nil {
			return nil, err
		}
	}
	s.turnTo(c)
	if c.paused() {
		err = s.interject(c, data)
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

// proceed returns what a paused client answers up to its next pause.
func (s *session) proceed(c *client) ([]byte, error) {
	s.turnTo(c)
	out, err := c.run(nil, s)
	if err != nil {
		return nil, err
	}
	return c.write(out, nil, s)
}

// queue keeps an answer until the guest asks for it. Each part has whole messages.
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

// spooled returns how many bytes the run has in files.
func (s *session) spooled() (n int64) {
	for _, c := range s.clients {
		n += c.unread.written
		if c.copying != nil {
			n += c.copying.copy.data.written
		}
	}
	return n
}

// makeWay reads the answers of other clients to their end, unless the run has another connection to the server for this one.
func (s *session) makeWay(c *client) error {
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

// hasConnections reports whether the run has a place in the pool for a client, and for each other one that keeps its
// connection; at least two. It takes free places, but waits for none: runs that stream would wait for each other.
func (s *session) hasConnections(c *client) bool {
	seat, need := s.seat(), 1
	if seat.transaction != nil {
		return false
	}
	for _, other := range s.clients {
		if other != c && (other.flow != nil || other.open() || other.stays) {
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

// interject takes bytes for a paused client. They wait, but may be a reason to cancel its statement.
func (s *session) interject(c *client, data []byte) error {
	c.in = append(c.in, data...)
	if err := s.fits(c, 0); err != nil || len(data) == 0 {
		return err
	}
	asked := len(c.in) == 16 && c.in[0] == opening && binary.BigEndian.Uint32(c.in[4:]) == cancelRequest
	w := c.plan[0].work
	query := !w.Returns && w.Verb != "WITH" && w.Verb != "EXECUTE" // a server would undo what its functions have done, too
	if asked || (bytes.Equal(c.in, terminate) && c.dispensable(query || w.Reads)) {
		c.flow.conn.Cancel()
	}
	return nil
}

// leaves reports whether Terminate is among the messages that wait. The guest then asks for no further part.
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

// followed reports whether a paused client has planned further statements.
func (c *client) followed() bool {
	return slices.ContainsFunc(c.plan[1:], func(it item) bool { return it.execute })
}

// dispensable reports whether no write is lost if the statement of a paused client is cancelled, and its connection ends.
func (c *client) dispensable(reads bool) bool {
	return !c.followed() && (c.status != idle || (reads && !c.acted))
}

// endStreams follows the guest's end, and fails a run that leaves work undone. It reports whether the guest has read all.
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

// finishStream follows a guest that has succeeded. It returns an error if the client has work that is not done.
func (c *client) finishStream() error {
	switch {
	case c.copying != nil:
		return errors.New("the handler has returned in the middle of a COPY FROM, so no row was written; end the COPY, and wait for that")
	case c.flow == nil:
		return nil
	case len(c.in) > 0, c.followed():
		return errors.New("the handler has returned while statements wait behind rows that it has not read; read all rows")
	}
	w := c.plan[0].work
	dispensable := c.dispensable(w.Reads)
	if dispensable {
		c.flow.conn.Cancel()
	}
	ctx, cancel := context.WithTimeout(context.Background(), ownTime)
	defer cancel()
	c.flow.discard = true
	err := c.resume(ctx)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("it did not end in %s; read all rows, or close the connection", ownTime)
	}
	if err == nil && w.result.err != nil && !dispensable {
		err = pgconn.ErrorResponseToPgError(w.result.err)
	}
	if err != nil {
		return fmt.Errorf("the handler has not read all rows of a statement, which then failed: %w", err)
	}
	c.note(w)
	return nil
}

// dropStreams frees what a client has for streams.
func (c *client) dropStreams() {
	if c.flow != nil {
		c.flow.abort()
		c.flow = nil
	}
	for _, it := range c.plan {
		if it.work != nil {
			it.work.copy.data.clear()
		}
	}
	c.unread.clear()
}
