package natsdriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// Journal remembers which messages were started, even if the process dies. It is needed if the server runs in the
// same process: the server then loses the delivery counts of its last moments.
type Journal interface {
	// Epoch returns how often the journal was opened, from 1.
	Epoch() uint64
	// Start notes a started delivery and returns its slot. It must not make a system call.
	Start(s Started) (slot int)
	// Clear frees a slot.
	Clear(slot int)
	// Unclean reports whether the last process ended without Close, and returns the deliveries that it had started
	// and not finished. The answer stays the same until Recovered is called.
	Unclean() (bool, []Started)
	Recovered() error
	// Close marks the journal as ended cleanly.
	Close() error
}

// Started is one started delivery.
type Started struct {
	Seq       uint64 // the message's sequence in the stream
	Stamp     int64  // when the stream stored the message, in Unix ns; Stamp and Seq together identify the message
	Delivered uint64 // how often the server had delivered the message
	Epoch     uint64 // the journal's epoch at the start; the journal sets this field
}

// session is this process's use of one consumer's journal. All open queues of that consumer share the session.
type session struct {
	key     string
	journal Journal
	refs    int
	ready   sync.Once
	err     error
	// raise is the sequence to which the birth mark must be raised because the last process did not end cleanly. It is
	// 0 after a clean end.
	raise uint64

	mu sync.Mutex
	// mark is the stream's last sequence when the journal was opened. The server's counts for older messages may
	// include deliveries by an earlier process.
	mark uint64
	// first maps a message's sequence to the server's delivery count when this process first received the message. It
	// has only messages in flight whose sequence is at most mark, and whose tally this process has not written.
	first map[uint64]uint64
}

// session returns the session of a consumer, or nil without a journal.
func (d *Driver) session(stream, consumer string) (*session, error) {
	if d.o.Journal == nil {
		return nil, nil
	}
	key := stream + "." + consumer
	d.mu.Lock()
	defer d.mu.Unlock()
	s := d.sessions[key]
	if s != nil {
		s.refs++
		return s, nil
	}
	j, err := d.o.Journal(stream, consumer)
	if err != nil {
		return nil, fmt.Errorf("journal of started messages: %w", err)
	}
	s = &session{key: key, journal: j, refs: 1, first: map[uint64]uint64{}}
	d.sessions[key] = s
	return s, nil
}

// release ends a queue's use of a session. When the last queue releases the session, the journal is closed.
func (d *Driver) release(s *session) error {
	if s == nil {
		return nil
	}
	d.mu.Lock()
	s.refs--
	last := s.refs == 0
	if last {
		delete(d.sessions, s.key)
	}
	d.mu.Unlock()
	if !last {
		return nil
	}
	return s.journal.Close()
}

// epoch returns the journal's epoch, or 0 if s is nil. A driver without a journal has a nil session.
func (s *session) epoch() uint64 {
	if s == nil {
		return 0
	}
	return s.journal.Epoch()
}

// accounted returns how many deliveries of a message took place before this process started; those deliveries do not
// count as new stalls. n is the server's present delivery count. It is called only for messages whose tally this
// process has not written.
func (s *session) accounted(seq, n uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if seq > s.mark {
		return 0
	}
	first, known := s.first[seq]
	if !known {
		first = n
		s.first[seq] = n
	}
	return first - 1
}

func (s *session) forget(seq uint64) {
	if s == nil {
		return
	}
	s.mu.Lock()
	delete(s.first, seq)
	s.mu.Unlock()
}

// recover counts a stall for each message that was running when the last process died. Only the first call for a
// session does the work.
func (s *session) recover(ctx context.Context, tl *tally, lastSeq uint64) error {
	s.ready.Do(func() {
		s.mark = lastSeq
		unclean, started := s.journal.Unclean()
		if !unclean {
			return
		}
		s.raise = lastSeq
		s.err = inParallel(len(started), func(i int) error { return tl.addStall(ctx, started[i]) })
		if s.err == nil && len(started) > 0 {
			tl.log.Warn("the last process did not end cleanly, its started runs count as stalls",
				slog.Int("count", len(started)))
		}
	})
	return s.err
}

// countStalls counts a stall for each of a consumer's messages that was running when the last process died. The
// consumer must have no open queue.
func (d *Driver) countStalls(ctx context.Context, n names, lastSeq uint64) error {
	s, err := d.session(n.stream, n.consumer)
	if err != nil || s == nil {
		return err
	}
	if err = s.recover(ctx, newTally(&scope{d: d, n: n, log: d.log}), lastSeq); err == nil {
		err = s.journal.Recovered()
	}
	return errors.Join(err, d.release(s))
}

// addStall adds a stall to the tally of a message that was running when the last process died. It does nothing if the
// message has ended, or if this stall was counted before.
func (tl *tally) addStall(ctx context.Context, s Started) error {
	m, err := tl.d.rawMessage(ctx, tl.n.stream, byNumber(s.Seq))
	if isAPIError(err, codeNoMessage) || err == nil && m.Time.UnixNano() != s.Stamp {
		return nil // the message has ended
	}
	if err != nil {
		return err
	}
	key := tl.key(s.Seq, s.Stamp)
	for range casTries {
		rec, rev, err := tl.get(ctx, key)
		if err != nil {
			return err
		}
		if rec == nil {
			rec = tl.carriedRecord(&drivers.Delivery{Headers: drivers.Header(m.Header)})
		}
		if rec == nil {
			rec = &record{Carried: records.Carried{Prior: drivers.Header(m.Header).Count(abi.HeaderPrior)}}
		}
		if rec.V > recordVersion || rec.E == s.Epoch && rec.N >= s.Delivered {
			return nil
		}
		rec.Stalls++
		rec.Unreported = 1
		rec.E = s.Epoch
		rec.N = s.Delivered
		rec.W = tl.writer
		if _, err = tl.put(ctx, key, rec, rev); !isConflict(err) {
			return err
		}
	}
	return fmt.Errorf("other writers change the tally of message %d all the time", s.Seq)
}
