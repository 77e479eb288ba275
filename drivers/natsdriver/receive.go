package natsdriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// Receive implements drivers.Queue.
func (q *queue) Receive(ctx context.Context, max int) ([]*drivers.Delivery, error) {
	switch {
	case max < 1:
		return nil, fmt.Errorf("receive %s: asked for %d messages", q.n.queue, max)
	case q.o.SendOnly:
		return nil, fmt.Errorf("receive %s: the queue was opened for sending only", q.n.queue)
	}
	q.receiving.Lock()
	defer q.receiving.Unlock()
	q.pump.enter()
	defer q.pump.leave()
	for {
		if q.closing.Load() {
			return nil, drivers.ErrClosed
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if all := q.levels.lanes.Load(); all != nil {
			if ds := all.receive(ctx, max); len(ds) > 0 && !q.closing.Load() {
				return ds, nil
			}
			continue
		}
		if q.pump.mustVerify() {
			if err := q.verify(ctx); err != nil {
				return nil, err
			}
			continue
		}
		q.passEarly(ctx)
		batch := q.pump.take(max)
		q.pull(max - len(batch) + q.early.extra())
		if len(batch) > 0 {
			ds := q.deliver(ctx, batch)
			clear(batch) // or the pump would keep the payloads
			if len(ds) > 0 && !q.closing.Load() {
				return ds, nil
			}
			continue // if the queue is closing, Close gives them back
		}
		q.pump.wait(ctx, q.done)
	}
}

// verify checks after a disturbance that stream and consumer are still the same, and creates the consumer again if
// the driver may. It returns an error only if waiting cannot help.
func (q *queue) verify(ctx context.Context) error {
	err := q.setupAgain(ctx)
	if err == nil {
		q.pump.verified()
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if errors.Is(err, errGone) && q.limits {
		return fmt.Errorf("receive %s: %w", q.n.queue, err)
	}
	q.retryLater(ctx, err)
	q.pump.wait(ctx, q.done)
	return nil
}

func (q *queue) setupAgain(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, askWait)
	defer cancel()
	if !q.d.nc.IsConnected() {
		return q.d.explain(nats.ErrDisconnected)
	}
	if q.levels.main != nil { // the stream may have been made again, without the levels
		if _, err := q.setupStream(ctx); err != nil {
			return err
		}
	}
	err := q.setupConsumer(ctx, false)
	if !streamGone(err) || !q.o.Create {
		return err
	}
	if err := q.restore(ctx); err != nil {
		return err
	}
	return q.setupConsumer(ctx, false)
}

// streamGone reports whether an error may mean that the stream was deleted. On a cluster it may also have no leader.
func streamGone(err error) bool {
	return errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrNoStreamResponse) ||
		errors.Is(err, nats.ErrNoResponders) || isAPIError(err, codeStreamNotFound)
}

// restoreWait is how long restore waits for answers. It is short, because a stream without a leader does not answer,
// and the caller should try again as soon as there is one.
const restoreWait = 2 * time.Second

// restore creates those streams of the queue again that were deleted. Concurrent calls return at once.
func (q *queue) restore(ctx context.Context) error {
	if !q.restoring.TryLock() {
		return nil
	}
	defer q.restoring.Unlock()
	ctx, cancel := context.WithTimeout(ctx, restoreWait)
	defer cancel()
	setup := q.setupStream
	if q.levels.lanes.Load() != nil {
		setup = q.setupLevels
	}
	if _, err := setup(ctx); err != nil {
		return err
	}
	if err := q.setupDead(ctx); err != nil || q.o.SendOnly {
		return err
	}
	return q.setupTally(ctx)
}

// item is a delivery with its token, in one allocation.
type item struct {
	d drivers.Delivery
	t token
	// notBefore is the time before which the producer does not want the message to run, Unix ns, 0 for none.
	notBefore int64
	// order is the consumer's own number of the delivery.
	order uint64
	state state
}

// deliver turns messages into deliveries. It reads the tally only of messages that may have one: those delivered
// before, and those up to the birth mark, which an earlier consumer may have delivered.
func (q *queue) deliver(ctx context.Context, batch []arrival) []*drivers.Delivery {
	batch = q.keepAnchor(ctx, q.dropExpired(batch))
	if q.lostPayloads(ctx, batch) {
		return nil
	}
	items := make([]item, len(batch))
	for i := range batch {
		it := &items[i]
		if err := q.fill(it, &batch[i]); err != nil {
			it.state = finished
			q.log.Error("a message with an unknown subject for acknowledgements was ignored",
				slog.String("reply", batch[i].msg.Reply), slog.Any("error", err))
		}
	}
	if q.wentBack(batch, items) {
		if err := q.setupAgain(ctx); err != nil {
			q.pump.putBack(batch)
			q.pump.verifyLater()
			return nil
		}
	}
	var slow []int
	birth := q.inc.Load().birth
	now := time.Now().UnixNano()
	for i := range items {
		it := &items[i]
		if it.t.q == nil {
			continue
		}
		if it.t.deliveries > 1 || it.t.seq <= birth || it.notBefore > now {
			slow = append(slow, i)
		} else {
			it.state = ready
		}
	}
	if len(slow) > 0 {
		q.inspectAll(ctx, items, slow)
	}
	ds := make([]*drivers.Delivery, 0, len(batch))
	var later []arrival // their tallies could not be read
	for i := range items {
		switch items[i].state {
		case ready:
			ds = append(ds, &items[i].d)
		case unknown:
			later = append(later, batch[i])
		case early:
			q.early.noteEarly(items[i].t.reply)
		}
	}
	q.early.noteReady(len(ds))
	if len(later) > 0 {
		q.pump.putBack(later)
	}
	q.inFlight.add(ds)
	return ds
}

// dropExpired leaves out messages whose lease ended on the way, or while their tallies could not be read. The
// server delivers them again.
func (q *queue) dropExpired(batch []arrival) []arrival {
	began := time.Now().Add(-time.Duration(q.ackWait.Load()))
	return slices.DeleteFunc(batch, func(a arrival) bool { return (a.late || a.seen) && a.at.Before(began) })
}

// lostPayloads reports whether the consumer may have been changed to headers_only since it was checked. The messages
// then come again after their leases.
func (q *queue) lostPayloads(ctx context.Context, batch []arrival) bool {
	bare := func(a arrival) bool { return len(a.msg.Data) == 0 && a.msg.Header.Get(nats.MsgSize) != "" }
	if !slices.ContainsFunc(batch, bare) {
		return false
	}
	err := q.setupAgain(ctx)
	if err == nil { // the stream has them in this form
		return false
	}
	q.log.Warn("messages came without their payloads, leaving them in the queue", slog.Any("error", err))
	q.pump.postpone()
	q.pump.verifyLater()
	return true
}

// wentBack reports whether the consumer's own numbers did not increase: the consumer was replaced, or its server
// lost some of its state.
func (q *queue) wentBack(batch []arrival, items []item) bool {
	back := false
	for i := range items {
		if items[i].t.q == nil || batch[i].seen {
			continue
		}
		batch[i].seen = true
		back = back || items[i].order <= q.lastOrder
		q.lastOrder = items[i].order
	}
	return back
}

// inspectAll sets the state of the items that may have a tally. It leaves enough of their leases to renew those whose
// tallies could not be read.
func (q *queue) inspectAll(ctx context.Context, items []item, slow []int) {
	half, cancel := context.WithTimeout(ctx, time.Duration(q.ackWait.Load())/2)
	defer cancel()
	err := q.readOlder(half, items, slow)
	if err == nil {
		slow = slices.DeleteFunc(slow, func(i int) bool { return q.untallied(&items[i], &q.older) })
		err = q.inspectEach(half, items, slow)
	}
	if streamGone(err) && q.o.Create {
		err = errors.Join(err, q.restore(half))
	}
	if err != nil && ctx.Err() == nil {
		if _, first := q.pump.postpone(); first {
			q.log.Warn("could not read tallies, retrying", slog.Any("error", err))
		}
	}
}

// untallied reports whether the item is known to have no tally. Then it is ready.
func (q *queue) untallied(it *item, o *older) bool {
	q.inFlight.markLost(&it.t)
	if !it.first() || !o.lacks(it.t.seq) || q.acked.has(it.t.seq) {
		return false
	}
	if q.session != nil {
		q.session.accounted(it.t.seq, 1)
		it.t.tracked = true
	}
	it.state = ready
	return true
}

// inspectEach reads the tallies. An item whose tally cannot be read stays unknown.
func (q *queue) inspectEach(ctx context.Context, items []item, slow []int) error {
	return inParallel(len(slow), func(k int) error {
		it := &items[slow[k]]
		v, err := q.inspect(ctx, &it.t, it.notBefore)
		switch {
		case err != nil:
			return err
		case v == early:
			err = q.putBackEarly(ctx, &it.t)
		case v == ready:
			v, err = q.prepare(ctx, &it.t)
		}
		if err == nil {
			it.state = v
		}
		return err
	})
}

// prepare makes a message ready whose tally was read. It renews a lease that has begun long ago. If earlier deliveries
// had no record, it notes in the tally that this delivery reaches a worker: then the next one knows that deliveries
// after it did not, and counts only this one as a stall.
func (q *queue) prepare(ctx context.Context, t *token) (state, error) {
	lease, asked := time.Duration(q.ackWait.Load()), time.Now()
	switch age := asked.Sub(t.received); {
	case age >= lease:
		return finished, nil // the server delivers it again
	case age >= lease/3:
		if _, err := q.d.request(ctx, t.reply, renewBody); err != nil {
			return unknown, fmt.Errorf("renew %s: %w", t.d.ID, err)
		}
		t.received, t.d.Received = asked, asked
	}
	if !t.gap {
		return ready, nil
	}
	rec := q.newRecord(t, t.rec.carry())
	rec.N, rec.NotBefore = t.deliveries-1, t.rec.NotBefore
	_, err := q.write(ctx, t, rec)
	if errors.Is(err, drivers.ErrLeaseLost) {
		return finished, nil
	}
	return ready, err
}

// first reports whether this is a first delivery without a delay. It may have a tally only because it is below the
// birth mark.
func (it *item) first() bool { return it.t.deliveries == 1 && it.notBefore == 0 }

// older holds the messages below the birth mark that have a tally. After it was read, no other first delivery can have
// one. A host only writes the tally of a message that it has received, so the next delivery is not the first.
type older struct {
	inc  *incarnation // whose birth mark it belongs to
	seqs map[uint64]bool
}

// maxOlder is the most tallies that are read in advance. If there are more, each message's tally is read on its own.
const maxOlder = 10_000

// fewFirsts is from how many first deliveries it pays to list the tallies.
const fewFirsts = 4

func (o *older) lacks(seq uint64) bool { return o.seqs != nil && !o.seqs[seq] }

// readOlder reads which messages below the birth mark have a tally, once for each mark. A new host may find a long
// backlog of them; this replaces one request for each message.
func (q *queue) readOlder(ctx context.Context, items []item, slow []int) error {
	firsts := 0
	for _, i := range slow {
		if items[i].first() {
			firsts++
		}
	}
	inc := q.inc.Load()
	if firsts < fewFirsts || q.older.inc == inc {
		return nil
	}
	seqs, err := q.tally.sequences(ctx, maxOlder)
	if err == nil {
		q.older = older{inc: inc, seqs: seqs}
	}
	return err
}

// state says what to do with a message.
type state uint8

const (
	unknown  state = iota // its tally could not be read
	ready                 // hand it out
	early                 // its delay is not over
	finished              // it is finished, or left for a newer host
)

// inspect reads the tally and fills in the carry. notBefore is the producer's own time.
func (q *queue) inspect(ctx context.Context, t *token, notBefore int64) (state, error) {
	if q.acked.has(t.seq) {
		if again, err := q.ackAgain(ctx, t); again || err != nil {
			return finished, err
		}
	}
	rec, rev, err := q.tally.get(ctx, q.tally.key(t.seq, t.stamp))
	if err != nil {
		return unknown, err
	}
	if rec != nil && rec.V > recordVersion {
		q.log.Error("a newer version of guesthand wrote a message's tally, leaving the message for a newer host",
			slog.String("id", t.d.ID), slog.Int("version", rec.V))
		return finished, q.putBack(ctx, t, newerTallyDelay)
	}
	if rec == nil && t.deliveries > 1 {
		if ended, err := q.hasEnded(ctx, t); ended || err != nil {
			return finished, err
		}
	}
	stalled := q.stalls(t, rec)
	if q.session == nil {
		t.gap = stalled > 0
		// At most one of them reached a worker, see prepare. None did if the broker had trouble at that time.
		stalled = min(stalled, 1)
		if q.pump.disturbedSince(t.received.Add(-time.Duration(q.ackWait.Load()))) {
			stalled = 0
		}
	}
	t.rev = rev
	told := 0
	if rec == nil {
		rec = t.begin()
	} else {
		told = rec.Unreported
	}
	rec.NotBefore = rec.due(notBefore)
	rec.Stalls += stalled
	rec.Unreported = 0
	t.rec = rec
	t.d.Carry = records.Clone(rec.carry())
	// The other stalls were noticed with the deliveries before this one.
	t.d.Stalled = min(stalled, 1) + told
	t.d.Held = stalled > 0
	t.d.Redelivered = t.d.Redelivered || rev > 0
	if rec.NotBefore > time.Now().Add(time.Millisecond).UnixNano() {
		return early, nil
	}
	return ready, nil
}

// hasEnded reports whether the stream no longer has a message. A node that was frozen may hand out messages that have
// ended meanwhile, until it notices that it is not the leader any more.
func (q *queue) hasEnded(ctx context.Context, t *token) (bool, error) {
	if !q.d.cluster {
		return false, nil
	}
	_, err := q.d.rawMessage(ctx, q.n.stream, byNumber(t.seq))
	if isAPIError(err, codeNoMessage) {
		return true, nil
	}
	return false, err
}

// newerTallyDelay is the delay of a message that only a newer host can read.
const newerTallyDelay = 30 * time.Second

// stalls returns how many earlier deliveries ended without a record in the tally.
func (q *queue) stalls(t *token, rec *record) int {
	accounted := uint64(0)
	inc := q.inc.Load()
	switch {
	case q.session != nil:
		if rec != nil && rec.E == q.session.epoch() && rec.N < t.deliveries {
			accounted = rec.N
			break
		}
		accounted = q.session.accounted(t.seq, t.deliveries)
		t.tracked = true
	case rec != nil && rec.C == inc.consumer && rec.N < t.deliveries:
		accounted = rec.N
	case rec != nil && rec.C == inc.consumer:
		accounted = t.deliveries - 1 // the server's count went back, after a crash
	}
	if accounted+1 >= t.deliveries {
		return 0
	}
	return int(t.deliveries - 1 - accounted)
}

// putBackEarly puts back, uncounted, a message whose delay is not over.
func (q *queue) putBackEarly(ctx context.Context, t *token) error {
	due := time.Now().Add(grouped(time.Until(time.Unix(0, t.rec.NotBefore))))
	rec := q.newRecord(t, t.rec.carry())
	rec.NotBefore, rec.Unreported = due.UnixNano(), t.d.Stalled
	if _, err := q.write(ctx, t, rec); err != nil {
		if errors.Is(err, drivers.ErrLeaseLost) {
			return nil
		}
		return err
	}
	if t.tracked {
		q.session.forget(t.seq)
	}
	return q.putBack(ctx, t, time.Until(due))
}

// ackAgain repeats an acknowledgement that the server has lost. It returns false if the sequence belongs to another
// stream of the same name.
func (q *queue) ackAgain(ctx context.Context, t *token) (bool, error) {
	s, err := q.d.stream(ctx, q.n.stream)
	if err != nil {
		return false, fmt.Errorf("stream %s: %w", q.n.stream, err)
	}
	if made := s.CachedInfo().Created.UnixNano(); made != q.inc.Load().stream {
		q.acked.reset(made)
		return false, nil
	}
	if _, err := q.d.request(ctx, t.reply, ackBody); err != nil {
		return false, fmt.Errorf("acknowledge again: %w", err)
	}
	q.log.Debug("repeated an acknowledgement that the server had lost", slog.String("id", t.d.ID))
	return true, nil
}

// tokensOf decodes messages that will not be handed out.
func (q *queue) tokensOf(batch []arrival) (ts []*token, err error) {
	items := make([]item, len(batch))
	for i := range batch {
		if ferr := q.fill(&items[i], &batch[i]); ferr != nil {
			err = errors.Join(err, ferr)
			continue
		}
		ts = append(ts, &items[i].t)
	}
	return ts, err
}

// fill decodes a message into a delivery and its token.
func (q *queue) fill(it *item, a *arrival) error {
	m := a.msg
	t, d := &it.t, &it.d
	meta, err := parseReply(m.Reply)
	if err != nil {
		return err
	}
	t.q, t.d = q, d
	t.reply = m.Reply
	t.received = a.at
	it.order = meta.order
	t.seq = meta.seq
	t.deliveries = meta.delivered
	t.stamp = meta.stamp
	t.stream = q.inc.Load().stream
	d.Token = t
	d.Headers = drivers.Header(m.Header)
	d.Payload = m.Data
	d.EnqueuedAt = time.Unix(0, meta.stamp)
	d.Received = a.at
	d.Redelivered = meta.delivered > 1
	if m.Header == nil && brokenHeader(m) {
		d.Broken = "the header block cannot be decoded"
	}
	if due := d.Steer(); !due.IsZero() {
		it.notBefore = due.UnixNano()
	}
	q.former.watch(d)
	if d.Headers[abi.HeaderPrior] != nil { // only hosts set it, so it has this spelling
		t.prior = d.Headers.Count(abi.HeaderPrior)
	}
	d.Carry.Prior = t.prior
	if t.rec = q.arrivedWith(d); t.rec != nil {
		d.Carry = t.rec.carry()
	}
	if d.Job == "" {
		d.Job = drivers.Shorten(q.n.jobOf(m.Subject))
	}
	if d.ID == "" {
		d.ID = q.n.stream + ":" + number(meta.seq)
	}
	t.messageID, t.job = d.ID, d.Job
	return nil
}

// brokenHeader reports whether the client left out a header block because it could not decode it.
func brokenHeader(m *nats.Msg) bool {
	return m.Size() > len(m.Subject)+len(m.Reply)+len(m.Data)
}

// replyMeta is what the subject for acknowledgements says about a delivery.
type replyMeta struct {
	delivered uint64
	seq       uint64 // in the stream
	order     uint64 // in the consumer
	stamp     int64
}

var errReply = errors.New("not $JS.ACK.<stream>.<consumer>.<deliveries>.<sequence>.<order>.<time>.<pending>")

// parseReply reads both forms of the subject: nine tokens, or eleven and more with domain and account hash.
func parseReply(s string) (m replyMeta, err error) {
	const prefix = "$JS.ACK."
	if !strings.HasPrefix(s, prefix) {
		return m, errReply
	}
	var starts [14]int
	n := 0
	for i := len(prefix) - 1; i < len(s) && n < len(starts); i++ {
		if s[i] == '.' {
			starts[n] = i + 1
			n++
		}
	}
	at := 2 // after stream and consumer
	if n >= 9 {
		at = 4 // after domain, account hash, stream and consumer
	} else if n != 7 {
		return m, errReply
	}
	var v [4]uint64
	for k := range v {
		i, ok := starts[at+k], true
		if v[k], ok = digits(s[i : starts[at+k+1]-1]); !ok {
			return m, errReply
		}
	}
	return replyMeta{delivered: v[0], seq: v[1], order: v[2], stamp: int64(v[3])}, nil
}

func digits(s string) (n uint64, ok bool) {
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return 0, false
		}
		n = n*10 + uint64(s[i]-'0')
	}
	return n, len(s) > 0
}
