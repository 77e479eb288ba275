package sql

import (
	"context"
	"errors"

	"github.com/guesthand/guesthand/host/internal/base/coro"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/pool"
)

// flow is a call of mode.execute that can pause, so that the guest can read rows or supply the data of a COPY. A flow
// is a coroutine: it never runs at the same time as the run's goroutine, so the two share all state without locks.
type flow struct {
	session *session
	next    func() (struct{}, bool)
	yield   func(struct{}) bool
	stop    func()
	cancel  context.CancelFunc
	err     error

	pauseAt int        // the flow pauses once it has read this many bytes of results
	discard bool       // true if nobody will read the remaining rows
	conn    *pool.Conn // the server connection on which the flow has paused
	partial *result    // the unfinished result with rows for the guest; nil once these rows were passed on
}

var errAbandoned = errors.New("the run has ended in the middle of a stream")

// newFlow returns a flow that starts with the first call of client.resume. A flow has its own context, because the host
// may have to finish the flow after the guest has returned.
func newFlow(s *session, c *client, commands []*command) *flow {
	ctx, cancel := context.WithCancel(context.Background())
	f := &flow{session: s, cancel: cancel, pauseAt: s.grant.answer}
	f.next, f.stop = coro.Pull(func(yield func(struct{}) bool) {
		defer cancel()
		f.yield = yield
		f.err = s.seat().mode.execute(ctx, c, commands, f.reserve)
	})
	return f
}

// resume lets the client's flow run until it pauses or ends. If the flow ends, resume sets c.flow to nil.
func (c *client) resume(ctx context.Context) error {
	f := c.flow
	defer context.AfterFunc(ctx, f.cancel)()
	if _, paused := f.next(); !paused {
		c.flow = nil
	}
	return f.err
}

// abort ends a flow, and closes its connection to the server.
func (f *flow) abort() {
	f.cancel()
	f.stop()
}

// reserve accounts for a message from the server before the message is read. The total may reach twice sql.answer,
// because the message that makes a flow pause exceeds the limit.
func (f *flow) reserve(size int) error {
	if size > f.session.grant.answer {
		return pool.ErrTooLarge
	}
	return f.session.count(size, 2*f.session.grant.answer)
}

// offer is called after each row of a result, and pauses the flow if the guest should read the rows now. A result
// within the limit sql.answer is read without a pause, so that the server and its connection do not wait for a slow
// guest.
func (f *flow) offer(conn *pool.Conn, r *result, unwanted bool) error {
	switch {
	case f.discard, unwanted:
		r.rows = r.rows[:0]
		f.session.read = 0
	case f.session.read > f.pauseAt:
		f.pauseAt = min(f.pauseAt, 4*partSize)
		f.conn = conn
		f.partial = r
		return f.pause()
	}
	return nil
}

func (f *flow) pause() error {
	if !f.yield(struct{}{}) {
		return errAbandoned
	}
	return nil
}
