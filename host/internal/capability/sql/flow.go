package sql

import (
	"context"
	"errors"
	"iter"

	"github.com/guesthand/guesthand/host/internal/capability/sql/pool"
)

// flow is a call of mode.execute that can pause, so that the guest can take rows or bring the data of a COPY. It is a
// coroutine: either it runs or the run's goroutine does, so they share everything without locks.
type flow struct {
	session *session
	next    func() (struct{}, bool)
	yield   func(struct{}) bool
	stop    func()
	cancel  context.CancelFunc
	err     error

	pauseAt int        // bytes of results
	discard bool       // nobody will read the rows
	conn    *pool.Conn // that it has paused on
	partial *result    // has rows for the guest; nil when it has got them
}

var errAbandoned = errors.New("the run has ended in the middle of a stream")

// newFlow does not begin yet. A flow has its own context, because it may have to be finished after the guest has returned.
func newFlow(s *session, c *client, works []*work) *flow {
	ctx, cancel := context.WithCancel(context.Background())
	f := &flow{session: s, cancel: cancel, pauseAt: s.grant.answer}
	f.next, f.stop = iter.Pull(func(yield func(struct{}) bool) {
		defer cancel()
		f.yield = yield
		f.err = s.seat().mode.execute(ctx, c, works, f.room)
	})
	return f
}

// resume lets a client's flow go on until it pauses or ends. After its end the client has none.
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

// room counts a message of the server. The one that makes a flow pause may pass the limit.
func (f *flow) room(size int) error {
	if size > f.session.grant.answer {
		return pool.ErrTooLarge
	}
	return f.session.count(size, 2*f.session.grant.answer)
}

// offer follows each row of a result. An answer within the key answer is read whole, so that the server and its connection
// do not wait for a slow guest.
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
