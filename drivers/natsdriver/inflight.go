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

// isOwn reports whether a token came from this consumer, or from one of the other priority levels of the same queue.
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

// forget removes a delivery from the set and from the journal, whether it was settled or lost.
func (fl *inFlight) forget(t *token) {
	slot := t.slot.Swap(0)
	if slot != 0 {
		fl.session.journal.Clear(int(slot) - 1)
	}
	fl.remove(t)
}

// forgetLost forgets the deliveries that were neither settled nor renewed for the duration since. The host has given
// these deliveries up, and will not settle them.
func (fl *inFlight) forgetLost(now time.Time, since time.Duration) {
	for _, t := range fl.all() {
		if t.expired(now, since) {
			fl.forget(t)
		}
	}
}

// token is the driver's own data about a delivery. A field does not change after Receive unless its comment says so.
type token struct {
	owner *inFlight
	d     *drivers.Delivery
	reply string // the subject for acknowledgements
	// messageID and job are copies of the delivery's fields, because the caller may change the delivery.
	messageID, job string
	seq            uint64
	deliveries     uint64 // how often the server has delivered the message, including this delivery
	stream         int64  // the stream's creation time that the driver knew at the delivery, Unix ns
	stamp          int64  // when the stream stored the message, Unix ns
	rev            uint64 // the tally's revision, 0 for none; changed by settling and giving back
	rec            *record
	prior          int
	received       time.Time    // when the lease began, or shortly before
	renewed        atomic.Int64 // when the lease was last renewed, in ns after received; written by Renew
	slot           atomic.Int32 // the slot in the journal plus 1, or 0 for none; written by RecordStart and forget
	state          atomic.Uint32
	lost           atomic.Bool // the message was handed out again; set by Receive
	tracked        bool        // session.first has an entry for the message, which must be removed at the end
	gap            bool        // some earlier deliveries are not recorded in the tally; set by inspect

	earlier *token // the previous delivery with the same sequence in the tokenSet; guarded by the set's lock
}

// These are the states of a token. The state of a settled token is settledAs plus the verdict.
const (
	tokenOpen uint32 = iota
	tokenBusy
	settledAs
)

// expired reports whether at least the duration since has passed after the lease began or was last renewed. If a whole
// lease has passed, the server may have given the message to another worker, and sends no notice of that.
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

// tokenSet holds the tokens of the deliveries that were handed out and are not settled.
type tokenSet struct {
	mu     sync.Mutex
	latest map[uint64]*token // the newest token of each stream sequence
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

// markLost marks all other deliveries of the same message as lost, because the server has delivered the message again.
// It cannot rely on delivery counts: a server that was killed may count from one again.
func (s *tokenSet) markLost(by *token) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for t := s.latest[by.seq]; t != nil; t = t.earlier {
		if t.stamp == by.stamp && t != by {
			t.lost.Store(true)
		}
	}
}

// has reports whether a delivery of the message with this stream sequence is in the set.
func (s *tokenSet) has(seq uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.latest[seq] != nil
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
