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
	Seq       uint64 // in the stream
	Stamp     int64  // when the stream stored the message, Unix ns; with Seq the message's identity
	Delivered uint64 // how often the server had delivered the message
	Epoch     uint64 // of the journal; set by the journal
}

// session is shared by all open queues of one consumer in this process.
type session struct {
	key     string
	journal Journal
	refs    int
	ready   sync.Once
	err     error
	// raise, if not 0, is the least birth mark after a process that did not end cleanly.
	raise uint64

	mu sync.Mutex
	// mark is the stream's last sequence when the journal was opened. The server's counts for older messages may
	// include deliveries by an earlier process.
	mark uint64
	// first has, for messages up to mark without a tally of this process, the server's count at their first
	// delivery in this process. It has only messages in flight.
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

// release ends a queue's use of a session. The last one closes the journal.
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

// epoch is 0 without a journal.
func (s *session) epoch() uint64 {
	if s == nil {
		return 0
	}
	return s.journal.Epoch()
}

// accounted returns how many deliveries of a message took place before this process. n is the server's count now.
// These deliveries are not stalls of this process. The message has no tally of this process.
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

// recover counts a stall for each message that had started when the last process died, once per session.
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

// countStalls counts the runs of a consumer that the end of the last process cut off. No queue may use the consumer.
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

// addStall counts a run that the end of the process cut off, unless the message was settled or the stall was
// counted before.
func (tl *tally) addStall(ctx context.Context, s Started) error {
	m, err := tl.d.rawMessage(ctx, tl.n.stream, byNumber(s.Seq))
	if isAPIError(err, codeNoMessage) || err == nil && m.Time.UnixNano() != s.Stamp {
		return nil // it was finished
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
