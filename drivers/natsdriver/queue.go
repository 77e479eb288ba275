package natsdriver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
)

// headerRoom is the part of the server's max_payload that is reserved for headers.
const headerRoom = 16 << 10

// payloadRoom returns the largest payload within a limit for payload and headers. They share a small limit evenly.
func payloadRoom(limit int) int { return max(1, limit-min(headerRoom, limit/2)) }

// queue implements drivers.Queue and drivers.DeadLetters. Fields without a note do not change after setup.
type queue struct {
	d       *Driver
	o       drivers.QueueOptions
	n       names
	log     *slog.Logger
	info    drivers.Info
	anchor  string        // the subject of the anchor, or ""
	limits  bool          // the stream keeps finished messages
	window  time.Duration // how long the stream recognizes repeated messages, 0 if unknown
	writer  string
	intake  intake
	tally   *tally   // nil if the queue only sends
	session *session // nil without a journal

	// inc is written by setup and by Receive, after a disturbance. Settle and the maintenance read it.
	inc atomic.Pointer[incarnation]
	// The lease: written by setup and the maintenance, read by all.
	ackWait atomic.Int64 // as the server has it, ns
	lease   atomic.Int64 // by which to renew, ns: ackWait, or a shorter one that was announced
	acked   *ackedSet
	dead    deadStore
	former  formerKeys
	wasFair atomic.Bool // a host has opened the queue with subqueues; written by setupDead
	// explained is when Counts last logged why messages wait, in Unix ns.
	explained atomic.Int64

	levels levels
	early  earlyMessages
	// config is that of the stream when the queue was opened.
	config jetstream.StreamConfig

	pump     pump
	inFlight tokenSet
	// receiving is locked during Receive. Close takes it to give back what Receive was about to return.
	receiving sync.Mutex
	// lastOrder is the consumer's own number of the last delivery. Only Receive uses it.
	lastOrder uint64
	older     older // only Receive uses it

	closing   atomic.Bool
	done      chan struct{} // closed when the queue stops receiving
	closeOnce sync.Once
	closeErr  error
	working   sync.WaitGroup // for the goroutine that runs pump.maintain
	settling  sync.RWMutex   // locked for reading by Settle, for writing while Close gives messages back
	restoring sync.Mutex     // locked while deleted streams are made again
}

// journaledQueue is a queue that notes started messages in a journal.
type journaledQueue struct{ *queue }

var (
	_ drivers.Queue         = (*queue)(nil)
	_ drivers.DeadLetters   = (*queue)(nil)
	_ drivers.StartRecorder = journaledQueue{}
)

func (d *Driver) newQueue(ctx context.Context, o drivers.QueueOptions) (*queue, error) {
	return d.newQueueOf(ctx, o, nil)
}

// newQueueOf opens a lane of main, or a queue if main is nil.
func (d *Driver) newQueueOf(ctx context.Context, o drivers.QueueOptions, main *queue) (*queue, error) {
	n, err := namesOf(o)
	if err != nil {
		return nil, err
	}
	q := &queue{
		d: d, o: o, n: n, writer: newWriter(), done: make(chan struct{}),
		log: d.log.With(slog.String("queue", o.Name)),
	}
	q.dead = deadStore{d: d, n: n, log: q.log, worker: o.Worker, tails: q.tallies().stream}
	q.info = drivers.Info{Caps: Caps(), Lease: o.Lease, MaxPayload: payloadRoom(int(d.nc.MaxPayload()))}
	q.info.Caps.MaxDelay = d.o.MaxDelay
	q.info.Caps.Priorities = q.mayHaveLevels()
	q.levels.main = main
	q.ackWait.Store(int64(o.Lease))
	q.former.note()
	if !o.SendOnly {
		q.tally = newTally(d, n, q.log)
		q.acked = &ackedSet{}
		if q.session, err = d.session(n.stream, n.consumer); err != nil {
			return nil, err
		}
	}
	err = q.setupPatiently(ctx)
	q.anchor = q.n.anchor()
	if q.mayWait(ctx, err) {
		q.log.Warn("the nodes of this queue do not answer, waiting for them", slog.Any("error", err))
		q.inc.Store(&incarnation{})
		q.pump.verify, err = true, nil
	}
	if err == nil && !o.SendOnly {
		err = q.startPump()
	}
	if err != nil {
		return nil, errors.Join(err, d.release(q.session))
	}
	return q, nil
}

// setupPatiently repeats setup for as long as a cluster needs to replace a node that has just failed.
func (q *queue) setupPatiently(ctx context.Context) error {
	for began := time.Now(); ; {
		q.info.Findings = nil
		err := q.setup(ctx)
		if !q.d.cluster || !failingOver(err) || time.Since(began) > askWait || pause(ctx, firstAsk/4) != nil {
			return err
		}
	}
}

// mayWait reports whether a queue can be used although it could not be read. On a cluster, the nodes of one queue may
// be away while others work. A host starts then too, and Receive sets the consumer up later. This needs a known subject,
// and no journal.
func (q *queue) mayWait(ctx context.Context, err error) bool {
	away := errors.Is(err, context.DeadlineExceeded) || failingOver(err)
	return away && q.d.denialOf(err) == nil && ctx.Err() == nil && q.mayConfigure() && q.n.subject != "" &&
		q.session == nil && q.d.cluster
}

// Info implements drivers.Queue.
func (q *queue) Info() drivers.Info {
	info := q.info
	if lease := q.lease.Load(); lease > 0 {
		info.Lease = time.Duration(lease)
	}
	if all := q.levels.lanes.Load(); all != nil {
		info.Lease = min(info.Lease, all[drivers.High].Info().Lease, all[drivers.Low].Info().Lease)
	}
	info.Findings = slices.Clone(info.Findings)
	return info
}

// token is the driver's side of a delivery. Fields without a note do not change after Receive.
type token struct {
	q     *queue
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
		t.earlier, s.latest[t.seq] = s.latest[t.seq], t
	}
}

// remove does nothing if t is not in the set.
func (s *tokenSet) remove(t *token) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch later := s.latest[t.seq]; {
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

// RecordStart implements drivers.StartRecorder.
func (q journaledQueue) RecordStart(d *drivers.Delivery) {
	t, ok := d.Token.(*token)
	if !ok || !q.isOwn(t) || t.slot.Load() != 0 {
		return
	}
	slot := t.q.session.journal.Start(Started{Seq: t.seq, Stamp: t.stamp, Delivered: t.deliveries})
	t.slot.Store(int32(slot) + 1)
}

// settled forgets a delivery after its settlement.
func (q *queue) settled(t *token) {
	if t.tracked {
		q.session.forget(t.seq)
	}
	q.forget(t)
}

// forget removes a delivery from the set and the journal, however it ended.
func (q *queue) forget(t *token) {
	if slot := t.slot.Swap(0); slot != 0 {
		q.session.journal.Clear(int(slot) - 1)
	}
	q.inFlight.remove(t)
}

// forgetLost forgets deliveries that were neither settled nor renewed for that long. The caller has lost them and
// will not mention them again.
func (q *queue) forgetLost(now time.Time, since time.Duration) {
	for _, t := range q.inFlight.all() {
		if t.expired(now, since) {
			q.forget(t)
		}
	}
}

// Close implements drivers.Queue.
func (q *queue) Close(ctx context.Context) error {
	q.closeOnce.Do(func() { q.closeErr = q.close(ctx) })
	return q.closeErr
}

func (q *queue) close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, closeWait)
	defer cancel()
	q.closing.Store(true)
	lanesClosed := make(chan error)
	go func() { lanesClosed <- q.closeLanes(ctx) }()
	var err error
	if !q.o.SendOnly {
		// Wait for the requests that are open: the server counts what it sends for them as delivered.
		q.pump.drain(ctx)
		close(q.done)
		q.pump.stop()
		q.working.Wait()
		q.receiving.Lock()
		defer q.receiving.Unlock()
		q.settling.Lock()
		err = q.giveBackAll(ctx)
		q.settling.Unlock()
	} else {
		close(q.done)
	}
	q.d.queues.Remove(q)
	return errors.Join(err, <-lanesClosed, q.d.release(q.session))
}

// giveBackAll puts back every delivery that is not settled, and every message that no Receive took.
func (q *queue) giveBackAll(ctx context.Context) error {
	waiting, broken := q.tokensOf(q.pump.takeAll())
	held := q.inFlight.all()
	slices.SortFunc(held, func(a, b *token) int { return cmp.Compare(a.seq, b.seq) }) // they return in this order
	all := append(waiting, held...)
	err := inParallel(len(all), func(i int) error { return q.giveBack(ctx, all[i], i < len(waiting)) })
	for _, t := range held {
		q.settled(t)
	}
	if err = errors.Join(err, broken); err != nil {
		return fmt.Errorf("queue %s: give back: %w", q.n.queue, err)
	}
	return nil
}

// giveBack puts a message back uncounted: the tally first accounts for this delivery. unseen is true if Receive
// never returned the message.
func (q *queue) giveBack(ctx context.Context, t *token, unseen bool) error {
	if !t.state.CompareAndSwap(tokenOpen, tokenBusy) {
		return nil
	}
	// The lease began at the server, some time before the message arrived here. So its last quarter counts as over.
	if t.lost.Load() || t.expired(time.Now(), time.Duration(q.ackWait.Load())/4*3) {
		return nil // another worker may have the message, and a NAK would take it away
	}
	if unseen && (t.deliveries > 1 || t.seq <= q.inc.Load().birth) {
		v, err := q.inspect(ctx, t, 0)
		if err != nil || v == finished {
			return err
		}
	}
	rec := q.newRecord(t, t.carry())
	if t.rec != nil {
		rec.NotBefore = t.rec.NotBefore
		if unseen {
			rec.Unreported = t.d.Stalled
		}
	}
	if _, err := q.write(ctx, t, rec); err != nil {
		if errors.Is(err, drivers.ErrLeaseLost) {
			return nil
		}
		return err
	}
	return q.putBack(ctx, t, minimumDelay)
}

// abandon closes the queue without giving anything back.
func (q *queue) abandon() {
	q.closeOnce.Do(func() {
		q.closing.Store(true)
		close(q.done)
		if !q.o.SendOnly {
			q.pump.stop()
			q.working.Wait()
		}
	})
}

// reconnected is called after the connection was restored. The open requests are lost. The server may be another
// one, with older counts.
func (q *queue) reconnected() {
	if q.o.SendOnly {
		return
	}
	q.pump.mu.Lock()
	q.pump.outstanding = 0
	q.pump.verify = true
	q.pump.disturbed = time.Now()
	q.pump.retryAt = time.Time{}
	q.pump.mu.Unlock()
	q.pump.signal()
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
		if b := m[seq>>12]; b != nil && b[seq>>6&63]&(1<<(seq&63)) != 0 {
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
	s.now, s.old = nil, nil
}
