package tcp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
)

// A write is over when the system has its bytes, and the system drops them if the connection is reset. So a run succeeds only
// when the servers have acknowledged its bytes, unless the handler knows that their connection has failed.

const (
	// defaultPatience is how long a server may acknowledge nothing, if the grant has no timeout.
	defaultPatience = 30 * time.Second
	// resetWait is how long the end of a server's stream is held back, to see whether a reset follows it.
	resetWait = time.Second
	// No event tells of an acknowledgement, so the host asks the system after pauses that grow between these two.
	firstPause, longestPause = 50 * time.Microsecond, 10 * time.Millisecond
)

var (
	errReset  = errors.New("connection reset by peer")
	errUnsent = errors.New("the connection failed before all were sent")
)

// delivery is what a connection knows of the bytes that the current message has written. The connection's mu guards it.
type delivery struct {
	owed    int64 // the socket's count of bytes after the latest write
	writing bool  // a write is under way
	got     int64 // at least how many bytes the server has acknowledged
	gotAt   time.Time
	lost    error // why some of the bytes will never arrive

	ended   bool // the guest has got an error, or the end of the stream
	failed  bool // it was an error
	unseen  bool // the guest's runtime has said that the handler has not learned of the error
	gaveUp  bool // the guest has given up a write
	excused bool // the guest has connected to the same server again after the end
}

// known reports whether the handler knows that bytes may not arrive. After an unseen error, it is the runtime that gives up a write.
func (d *delivery) known() bool { return d.excused || ((d.failed || d.gaveUp) && !d.unseen) }

// missed notes an error that the handler has not learned of. unsent says whether the guest's runtime still had bytes to write.
func (d *delivery) missed(unsent bool) {
	d.unseen = true
	if unsent {
		d.lost = cmp.Or(d.lost, errUnsent)
	}
}

// wrote follows a write. count is the socket's, and cancelled says whether the guest has given up the write.
func (d *delivery) wrote(count int64, err error, cancelled bool) {
	switch {
	case !d.writing: // an earlier message has begun the write
	case err == nil:
		d.owed = count
	default:
		d.gaveUp = d.gaveUp || cancelled
		d.lost = cmp.Or(d.lost, bare(err))
	}
	d.writing = false
}

// note changes what the connection knows of its delivery.
func (c *connection) note(change func(*delivery)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.delivery)
}

// underWay reports whether bytes that a success needs may still arrive. If some cannot, it returns why.
func (c *connection) underWay() (waits bool, lost error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.underWayLocked()
}

func (c *connection) underWayLocked() (waits bool, lost error) {
	d := &c.delivery
	switch {
	case d.known():
		return false, nil
	case d.lost != nil || (d.got >= d.owed && !d.writing):
		return false, d.lost
	}
	got, final := c.socket.acknowledged()
	if got > d.got {
		d.got = got
		d.gotAt = time.Now()
	}
	patience := cmp.Or(c.grant.timeout, defaultPatience)
	switch {
	case d.got >= d.owed && !d.writing:
		return false, nil
	case final && !d.writing:
		d.lost = errReset
	case time.Since(d.gotAt) > patience:
		d.lost = fmt.Errorf("the server has taken none for %s (tcp.timeout)", patience)
	}
	return d.lost == nil, d.lost
}

// deliver waits until no bytes are under way, or ctx ends. It returns why bytes are lost.
func (c *connection) deliver(ctx context.Context) error {
	for pause := firstPause; ; pause = min(2*pause, longestPause) {
		if waits, lost := c.underWay(); !waits {
			return lost
		}
		if !clock.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}

// endOfStream returns an error if the server has ended its stream without the guest's bytes. Guests take the plain end for a
// confirmation.
func (c *connection) endOfStream(ctx context.Context) error {
	if waits, lost := c.underWay(); !waits {
		return lost
	}
	ctx, cancel := context.WithTimeout(ctx, resetWait)
	defer cancel()
	if err := c.deliver(ctx); ctx.Err() == nil {
		return err
	}
	return nil
}

var _ capability.Deliverer = (*session)(nil)

// Deliver implements capability.Deliverer.
func (s *session) Deliver() error {
	_, staysOpen := s.run.(capability.Worker)
	waiting := slices.DeleteFunc(s.connections(), (*connection).delivered)
	for _, c := range waiting {
		if !staysOpen { // the server may take no more until somebody reads its answers
			c.close(capability.ErrLeft)
		}
	}
	for _, c := range waiting {
		if err := c.deliver(s.run.Context()); err != nil {
			err = fmt.Errorf("bytes that it wrote to %s have not arrived: %w", c.to, err)
			c.breakWith(fmt.Errorf("%w: %w", capability.ErrUnavailable, err))
			return err
		}
	}
	return nil
}

// delivered reports whether a success needs nothing more of the connection.
func (c *connection) delivered() bool {
	waits, lost := c.underWay()
	return !waits && lost == nil
}

// connections returns the open connections, and the closed ones whose bytes have not arrived.
func (s *session) connections() []*connection {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := slices.Clone(s.closed)
	for _, c := range s.open {
		all = append(all, c)
	}
	return all
}

// noteAnswer notes what the guest learns of a connection's end.
func (s *session) noteAnswer(x *capability.Exchange) {
	endOfStream := x.Op == readOp && x.Answer != nil && len(x.Answer.Body) == 0
	if x.Op == connectOp && x.Err == nil {
		s.noteReconnect(x.Own.(server))
	} else if x.Err != nil || endOfStream {
		if c := s.find(x.Target); c != nil {
			c.note(func(d *delivery) { d.ended, d.failed = true, d.failed || x.Err != nil })
		}
	}
}

// noteReconnect excuses the ended connections to a server. A library that connects again repeats or reports what was lost.
func (s *session) noteReconnect(to server) {
	for _, c := range s.connections() {
		if c.to == to {
			c.note(func(d *delivery) { d.excused = d.excused || d.ended })
		}
	}
}

// awaitRoom precedes a connect. It bounds the closed connections that still deliver by the number of open ones.
func (s *session) awaitRoom(ctx context.Context) {
	s.mu.Lock()
	s.closed = slices.DeleteFunc(s.closed, (*connection).delivered)
	older := slices.Clone(s.closed[:max(0, len(s.closed)-s.grant.connections)])
	s.mu.Unlock()
	for _, c := range older {
		c.deliver(ctx) //nolint:errcheck // Deliver reports a loss, and the connect the end of ctx
	}
}

// forgetDeliveries follows a message. Its connections no longer wait for its bytes.
func (s *session) forgetDeliveries() {
	for _, c := range s.connections() {
		c.note(func(d *delivery) { *d = delivery{got: d.got, ended: d.ended} })
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = nil
}
