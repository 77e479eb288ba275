package natsdriver

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queues"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// inFlight keeps track of the deliveries of one consumer that were handed out and are not settled: in memory, and in
// the journal if there is one. Its methods may be called concurrently.
type inFlight struct {
	tokenSet
	queue   string    // the queue's name, for errors
	main    *inFlight // for the priority high or low, the deliveries of the main queue; otherwise nil
	session *session  // nil without a journal
	lease   *lease
}

func (fl *inFlight) token(d *drivers.Delivery) (*token, error) {
	return queues.Token(d, fl.queue, fl.isOwn)
}

// isOwn reports whether the queue or one of its lanes has handed out a delivery.
func (fl *inFlight) isOwn(t *token) bool { return t.owner == fl || t.owner.main == fl }

// handedOut reports whether a delivery came from this very consumer, and not from another priority level. d may be nil.
func (fl *inFlight) handedOut(d *drivers.Delivery) bool {
	if d == nil {
		return false
	}
	t, ok := d.Token.(*token)
	return ok && t.owner == fl
}

// recordStart notes in the journal that the run of a delivery starts. It ignores the deliveries of other queues.
func (fl *inFlight) recordStart(d *drivers.Delivery) {
	t, ok := d.Token.(*token)
	if !ok || !fl.isOwn(t) || t.slot.Load() != 0 {
		return
	}
	slot := t.owner.session.journal.Start(Started{Seq: t.seq, Stamp: t.stamp, Delivered: t.deliveries})
	t.slot.Store(int32(slot) + 1)
}

// settled forgets a delivery after its settlement.
func (fl *inFlight) settled(t *token) {
	if t.tracked {
		fl.session.forget(t.seq)
	}
	fl.forget(t)
}

// forget removes a delivery from the set and the journal, however it ended.
func (fl *inFlight) forget(t *token) {
	slot := t.slot.Swap(0)
	if slot != 0 {
		fl.session.journal.Clear(int(slot) - 1)
	}
	fl.remove(t)
}

// forgetLost forgets deliveries that were neither settled nor renewed for that long. The caller has lost them and
// will not mention them again.
func (fl *inFlight) forgetLost(now time.Time, since time.Duration) {
	for _, t := range fl.all() {
		if t.expired(now, since) {
			fl.forget(t)
		}
	}
}

// token is the driver's side of a delivery. Fields without a note do not change after Receive.
type token struct {
	owner *inFlight
	d     *drivers.Delivery
	reply string // the subject for acknowledgements
	// Copies of the message's own, because the caller may change the delivery.
	messageID, job string
	seq            uint64
	deliveries     uint64 // how often the server has delivered the message, now included
	stream         int64  // when the stream was made, as known at the delivery
	stamp          int64  // when the stream stored the message, Unix ns
	rev            uint64 // the tally's revision, 0 for none; changed by settling and giving back
	rec            *record
	prior          int
	received       time.Time    // when the lease began, or shortly before
	renewed        atomic.Int64 // the last renewal, ns after received
	slot           atomic.Int32 // the slot in the journal, from 1; 0 for none
	state          atomic.Uint32
	lost           atomic.Bool // the message was handed out again; set by Receive
	tracked        bool        // the session remembers the first delivery
	gap            bool        // earlier deliveries have no record; set by inspect

	earlier *token // another delivery with this sequence in the tokenSet, whose lock guards it
}

// The states of a token. A settled one has settledAs plus the verdict.
const (
	tokenOpen uint32 = iota
	tokenBusy
	settledAs
)

// expired reports whether the lease began, or was last renewed, at least that long ago. If that is the lease
// itself, the server may have given the message to another worker. It does not say so.
func (t *token) expired(now time.Time, since time.Duration) bool {
	return now.Sub(t.received)-time.Duration(t.renewed.Load()) >= since
}

// carry returns the carry that the delivery came with. The caller may have changed the delivery since.
func (t *token) carry() drivers.Carry {
	if t.rec != nil {
		return t.rec.carry()
	}
	return drivers.Carry{Tally: drivers.Tally{Prior: t.prior}}
}

// tokenSet is the deliveries that were handed out and are not settled.
type tokenSet struct {
	mu     sync.Mutex
	latest map[uint64]*token // by sequence
}

func (s *tokenSet) add(ds []*drivers.Delivery) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latest == nil {
		s.latest = map[uint64]*token{}
	}
	for _, d := range ds {
		t := d.Token.(*token)
		t.earlier = s.latest[t.seq]
		s.latest[t.seq] = t
	}
}

// remove does nothing if t is not in the set.
func (s *tokenSet) remove(t *token) {
	s.mu.Lock()
	defer s.mu.Unlock()
	later := s.latest[t.seq]
	switch {
	case later == t && t.earlier == nil:
		delete(s.latest, t.seq)
	case later == t:
		s.latest[t.seq] = t.earlier
	default:
		for ; later != nil; later = later.earlier {
			if later.earlier == t {
				later.earlier = t.earlier
			}
		}
	}
	t.earlier = nil
}

// markLost marks earlier deliveries of the same message as lost. It cannot compare delivery counts: a server that
// was killed may count from one again.
func (s *tokenSet) markLost(by *token) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for t := s.latest[by.seq]; t != nil; t = t.earlier {
		if t.stamp == by.stamp && t != by {
			t.lost.Store(true)
		}
	}
}

// all returns the deliveries in no particular order.
func (s *tokenSet) all() []*token {
	s.mu.Lock()
	defer s.mu.Unlock()
	var ts []*token
	for _, t := range s.latest {
		for ; t != nil; t = t.earlier {
			ts = append(ts, t)
		}
	}
	return ts
}

// initialRecord returns the record of a message that has no tally yet.
func (t *token) initialRecord() *record {
	if t.rec != nil {
		return t.rec
	}
	return &record{Carried: records.Carried{Prior: t.prior}}
}

// ackedSet remembers which sequences were acknowledged lately. The server can lose an acknowledgement; then the
// message comes again and must not run again. Two generations of bitmaps, by blocks of 4096 sequences, bound age
// and size.
type ackedSet struct {
	mu       sync.Mutex
	stream   int64                  // when the stream was made, Unix ns; another stream has other sequences
	now, old map[uint64]*[64]uint64 // by block
	turned   time.Time
}

const ackedBlocks = 4096

func (s *ackedSet) add(ts []*token, keep time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.now == nil || time.Since(s.turned) > keep || len(s.now) >= ackedBlocks {
		s.old = s.now
		s.now = map[uint64]*[64]uint64{}
		s.turned = time.Now()
	}
	var block *[64]uint64
	at := ^uint64(0)
	for _, t := range ts {
		if t.stream != s.stream {
			continue
		}
		if t.seq>>12 != at {
			at = t.seq >> 12
			block = s.now[at]
			if block == nil {
				block = new([64]uint64)
				s.now[at] = block
			}
		}
		block[t.seq>>6&63] |= 1 << (t.seq & 63)
	}
}

func (s *ackedSet) has(seq uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range []map[uint64]*[64]uint64{s.now, s.old} {
		b := m[seq>>12]
		if b != nil && b[seq>>6&63]&(1<<(seq&63)) != 0 {
			return true
		}
	}
	return false
}

// reset empties the set, for a stream that was made at another time.
func (s *ackedSet) reset(stream int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stream = stream
	s.now = nil
	s.old = nil
}
