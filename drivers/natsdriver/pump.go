package natsdriver

import (
	"context"
	"fmt"
	"log/slog"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers/internal/connect"
)

const (
	// pullExpiry is how long a request stays open at the server. Closing a queue waits for the end, since requests
	// are never withdrawn.
	pullExpiry = time.Second
	// pullGrace is how much later the server's notice of the end may arrive.
	pullGrace = time.Second
	maxPull   = 4096
	// pullBytes limits the bytes that one request of each open queue may bring together, and so the memory for
	// waiting messages. The server closes a connection with more than 64 MiB waiting, and all those messages would
	// stall.
	pullBytes = 32 << 20
	// pullRoom is how much larger than max_payload a message can be, because of its subjects.
	pullRoom = 8 << 10
)

// arrival is a message that the server sent.
type arrival struct {
	msg  *nats.Msg
	at   time.Time // when its lease began, or shortly before
	late bool      // it came after the end of its request
	seen bool      // its place in the consumer's order was checked
}

// pump keeps requests for messages open, and the messages that came until Receive takes them.
type pump struct {
	q     *queue
	sub   *nats.Subscription
	inbox string
	next  string // the API subject to ask at
	wake  chan struct{}
	taken []arrival // only Receive uses it

	// All fields below are shared by Receive, the client's callback, the maintenance and Close.
	mu          sync.Mutex
	buf         []arrival
	outstanding int       // messages that open requests may still bring
	deadline    time.Time // when the last request must have ended
	rtt         time.Duration
	most        request   // what the consumer allows
	askedBytes  int64     // of the last request
	oversize    bool      // the next message alone has more bytes than a request may ask for
	verify      bool      // the consumer must be checked before the next request
	retryAt     time.Time // no request before this time
	failures    int       // in a row
	disturbed   time.Time // when the server, the consumer or the connection last had trouble
	receiving   bool
	left        time.Time // when Receive last returned
	drained     chan struct{}
}

// request is the size of a request for messages. In a limit, 0 means none.
type request struct {
	batch   int
	bytes   int64
	expires time.Duration
}

// limitTo keeps later requests within the limits of a consumer. The server refuses others.
func (p *pump) limitTo(c jetstream.ConsumerConfig) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.most = request{c.MaxRequestBatch, int64(c.MaxRequestMaxBytes), c.MaxRequestExpires}
}

func within[T int | int64 | time.Duration](n, limit T) T {
	if limit > 0 {
		return min(n, limit)
	}
	return n
}

func (q *queue) startPump() error {
	p := &q.pump
	p.q, p.wake = q, make(chan struct{}, 1)
	if main := q.levels.main; main != nil {
		p.wake = main.pump.wake
	}
	p.inbox = q.d.nc.NewInbox()
	p.next = q.d.apiSubject("CONSUMER.MSG.NEXT." + q.n.stream + "." + q.n.consumer)
	p.left = time.Now()
	p.measure()
	sub, err := q.d.nc.Subscribe(p.inbox, p.arrived)
	if err != nil {
		return fmt.Errorf("subscribe: %w", err)
	}
	// Without limits here the client never discards messages; the server would count them as delivered. The
	// requests limit number and bytes.
	if err := sub.SetPendingLimits(-1, -1); err != nil {
		return fmt.Errorf("subscribe: %w", err)
	}
	p.sub = sub
	q.working.Go(p.maintain)
	if q.mayHaveLevels() {
		q.working.Go(q.watchLevels)
	}
	if q.d.reserve.needed {
		q.working.Go(q.keepReserve)
	}
	return nil
}

// measure measures the round trip. A lease may have begun that long before its message arrived.
func (p *pump) measure() {
	rtt, err := p.q.d.nc.RTT()
	if err != nil {
		rtt = 50 * time.Millisecond
	}
	p.mu.Lock()
	p.rtt = min(rtt, time.Second)
	p.mu.Unlock()
}

func (p *pump) signal() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// arrived is called by the client for each message and each notice, in order.
func (p *pump) arrived(m *nats.Msg) {
	if !strings.HasPrefix(m.Reply, "$JS.ACK.") {
		p.status(m)
		return
	}
	now := time.Now()
	p.mu.Lock()
	a := arrival{msg: m, at: now.Add(-p.rtt)}
	// A message that comes long after the end of its request was delayed on the way, or this process was stopped.
	// Its lease may be as old as the request.
	if asked := p.deadline.Add(-pullExpiry - pullGrace); now.Sub(asked) > pullExpiry+pullGrace/4 {
		a.at, a.late = asked, true
	}
	p.buf = append(p.buf, a)
	p.ended(1)
	first := len(p.buf) == 1
	p.failures = 0
	p.mu.Unlock()
	if first {
		p.signal()
	}
}

// ended subtracts n messages that will not come, or have come; p.mu is held.
func (p *pump) ended(n int) {
	p.outstanding = max(0, p.outstanding-n)
	if p.outstanding == 0 && p.drained != nil {
		close(p.drained)
		p.drained = nil
	}
}

// status handles a notice from the server about a request. Most say that the time is over.
func (p *pump) status(m *nats.Msg) {
	status, text := m.Header.Get("Status"), m.Header.Get("Description")
	left, err := strconv.Atoi(m.Header.Get("Nats-Pending-Messages"))
	known, refused := err == nil, false
	p.mu.Lock()
	if known {
		p.ended(left)
	}
	if strings.HasPrefix(text, "Message Size Exceeds") {
		p.oversize = m.Header.Get("Nats-Pending-Bytes") == strconv.FormatInt(p.askedBytes, 10)
	}
	switch {
	case status == "100": // a heartbeat
	case known && (status == "408" || strings.HasPrefix(text, "Message Size Exceeds") ||
		strings.HasPrefix(text, "Batch Completed")):
	default:
		// The consumer or its leader is gone, or the request was refused.
		p.ended(p.outstanding)
		p.verify = true
		refused = status == "400" || strings.HasPrefix(text, "Exceeded")
		if !refused {
			p.disturbed = time.Now()
		}
		refused = refused && p.failures == 0
		p.backOff()
	}
	p.mu.Unlock()
	if refused { // its limits do not allow the request; others may have set them
		p.q.log.Warn("the server refuses to hand out messages, retrying",
			slog.String("consumer", p.q.n.consumer), slog.String("reason", text))
	}
	if status != "408" {
		p.q.log.Debug("pull request ended", slog.String("status", status), slog.String("text", text))
	}
	p.signal()
}

// longestWait is the longest break between two tries to read the queue.
const longestWait = time.Second

// backOff postpones the next request, longer after each failure; p.mu is held.
func (p *pump) backOff() time.Duration {
	wait := connect.Between(50*time.Millisecond, longestWait, p.failures)
	p.failures++
	p.retryAt = time.Now().Add(wait)
	return wait
}

// postpone backs off after a failure outside the pump. first is true for the first failure in a row.
func (p *pump) postpone() (wait time.Duration, first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	first = p.failures == 0
	p.disturbed = time.Now()
	return p.backOff(), first
}

// disturbanceNotice is how much later than a disturbance the pump may notice it.
const disturbanceNotice = pullExpiry + pullGrace

// disturbedSince reports whether there was trouble at that time or later. A message that was on its way may then have
// been lost without having reached a worker.
func (p *pump) disturbedSince(t time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.disturbed.After(t.Add(-disturbanceNotice))
}

func (p *pump) verifyLater() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.verify = true
	p.backOff()
}

func (p *pump) mustVerify() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.verify && !time.Now().Before(p.retryAt)
}

func (p *pump) verified() {
	p.mu.Lock()
	p.verify = false
	p.mu.Unlock()
	p.q.lastOrder = 0
	p.measure()
}

// idleLimit is the longest break between two calls of Receive after which the consumer is known to be the same.
const idleLimit = 3 * time.Second

func (p *pump) enter() {
	p.mu.Lock()
	p.receiving = true
	if time.Since(p.left) > idleLimit {
		p.verify = true // without an open request the server does not report that the consumer was replaced
	}
	p.mu.Unlock()
}

func (p *pump) leave() {
	p.mu.Lock()
	p.receiving, p.left = false, time.Now()
	p.mu.Unlock()
}

// take returns at most n of the messages that came. The next call reuses the list.
func (p *pump) take(n int) []arrival {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.buf) == 0 || time.Now().Before(p.retryAt) && p.buf[0].seen {
		return nil
	}
	n = min(n, len(p.buf))
	p.taken = append(p.taken[:0], p.buf[:n]...)
	p.buf = slices.Delete(p.buf, 0, n)
	return p.taken
}

func (p *pump) takeAll() []arrival {
	p.mu.Lock()
	defer p.mu.Unlock()
	out := p.buf
	p.buf = nil
	return out
}

// waiting returns how many messages wait for Receive.
func (p *pump) waiting() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.buf)
}

// putBack returns messages to the front, for the next call of take.
func (p *pump) putBack(some []arrival) {
	p.mu.Lock()
	p.buf = slices.Insert(p.buf, 0, some...)
	p.mu.Unlock()
}

// pullBytes returns the most bytes for one request.
func (q *queue) pullBytes() int64 {
	return max(pullBytes/int64(max(1, q.d.queues.Len())), q.d.nc.MaxPayload()+pullRoom)
}

// pull sends a request, so that waiting and outstanding messages add up to n. It waits until at least half of n is
// missing, so that each request brings many messages.
func (q *queue) pull(n int) {
	p := &q.pump
	now := time.Now()
	bytes := q.pullBytes()
	p.mu.Lock()
	if p.outstanding > 0 && now.After(p.deadline) {
		// The notice of the end was lost or is late, and messages may be late, too. Answers to the requests of
		// verify come after them.
		p.ended(p.outstanding)
		p.verify = true
		p.disturbed = now
	}
	have := p.outstanding + len(p.buf)
	want := within(min(n, maxPull), p.most.batch) - have
	stuck := len(p.buf) > 0 && p.buf[0].seen // on a tally that cannot be read
	if want <= 0 || have > n/2 || stuck || p.verify || now.Before(p.retryAt) || q.closing.Load() {
		p.mu.Unlock()
		return
	}
	bytes = within(bytes, p.most.bytes)
	p.askedBytes = bytes
	if p.oversize { // it would block the queue; one message needs no limit of bytes
		p.oversize, want, bytes = false, 1, 0
	}
	expires := within(pullExpiry, p.most.expires)
	p.outstanding += want
	p.deadline = now.Add(pullExpiry + pullGrace)
	p.mu.Unlock()

	body := append(make([]byte, 0, 80), `{"expires":`...)
	body = strconv.AppendInt(body, int64(expires), 10)
	body = append(body, `,"batch":`...)
	body = strconv.AppendInt(body, int64(want), 10)
	body = append(body, `,"max_bytes":`...)
	body = strconv.AppendInt(body, bytes, 10)
	body = append(body, '}')
	if err := q.d.nc.PublishRequest(p.next, p.inbox, body); err != nil {
		p.mu.Lock()
		p.ended(want)
		p.backOff()
		p.mu.Unlock()
	}
}

// wait returns when there may be something to do.
func (p *pump) wait(ctx context.Context, done <-chan struct{}) {
	p.mu.Lock()
	now := time.Now()
	until := now.Add(pullExpiry)
	if p.outstanding > 0 {
		until = p.deadline
	}
	if p.retryAt.After(now) && p.retryAt.Before(until) {
		until = p.retryAt
	}
	p.mu.Unlock()
	t := time.NewTimer(time.Until(until))
	defer t.Stop()
	select {
	case <-p.wake:
		runtime.Gosched() // in a busy process more messages arrive meanwhile
	case <-t.C:
	case <-ctx.Done():
	case <-done:
	}
}

// drain waits until all requests have ended.
func (p *pump) drain(ctx context.Context) {
	p.mu.Lock()
	if p.outstanding == 0 || !p.q.d.nc.IsConnected() {
		p.mu.Unlock()
		return
	}
	drained := make(chan struct{})
	p.drained = drained
	t := time.NewTimer(time.Until(p.deadline))
	p.mu.Unlock()
	p.signal() // wakes Receive, which sees that the queue is closing
	defer t.Stop()
	select {
	case <-drained:
	case <-t.C:
	case <-ctx.Done():
	}
}

func (p *pump) stop() {
	if err := p.sub.Unsubscribe(); err != nil {
		p.q.log.Debug("could not unsubscribe", slog.Any("error", err))
	}
}

// maintain gives back messages that no Receive takes, because their lease is running and another worker may be
// free. It also forgets lost deliveries, and watches the lease.
func (p *pump) maintain() {
	keep := min(pullExpiry, time.Duration(p.q.lease.Load())/3)
	tick := time.NewTicker(max(keep/2, 10*time.Millisecond))
	defer tick.Stop()
	checked := time.Now()
	watch := leaseWatch{checked: checked}
	for {
		select {
		case <-p.q.done:
			return
		case <-tick.C:
			p.returnUnasked(keep)
			p.renewStuck()
			if err := p.q.watchLease(&watch); err != nil {
				p.q.log.Debug("could not check the consumer's lease, retrying", slog.Any("error", err))
			}
			if lease := time.Duration(p.q.ackWait.Load()); time.Since(checked) >= lease {
				checked = time.Now()
				p.q.forgetLost(checked, 2*lease)
			}
		}
	}
}

// returnUnasked gives messages back that no Receive takes. What cannot be given back stays.
func (p *pump) returnUnasked(keep time.Duration) {
	p.mu.Lock()
	var late []arrival
	unused := !p.receiving && time.Since(p.left) > keep
	// Receive may take them too slowly: it prefers another level, or they came in a batch with early messages.
	old := len(p.buf) > 0 && !p.buf[0].seen && !p.buf[0].late && time.Since(p.buf[0].at) > time.Duration(p.q.lease.Load())/3
	if (unused || old) && !time.Now().Before(p.retryAt) {
		late, p.buf = p.buf, nil
	}
	p.mu.Unlock()
	if len(late) == 0 {
		return
	}
	q := p.q
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(q.ackWait.Load())/2)
	defer cancel()
	failed := make([]bool, len(late))
	err := inParallel(len(late), func(i int) error {
		ts, err := q.tokensOf(late[i : i+1])
		if err != nil {
			return err
		}
		err = q.giveBack(ctx, ts[0], true)
		failed[i] = err != nil
		return err
	})
	if err == nil {
		return
	}
	if _, first := p.postpone(); first {
		q.log.Warn("could not give back unused messages, trying again", slog.Any("error", err))
	}
	var stuck []arrival
	for i, a := range late {
		if failed[i] {
			a.seen = true
			stuck = append(stuck, a)
		}
	}
	p.putBack(stuck)
}

// renewStuck renews the leases of messages that wait because their tallies cannot be read.
func (p *pump) renewStuck() {
	lease := time.Duration(p.q.ackWait.Load())
	asked := time.Now()
	p.mu.Lock()
	var due []*nats.Msg
	for _, a := range p.buf {
		if age := asked.Sub(a.at); a.seen && age >= lease/3 && age < lease {
			due = append(due, a.msg)
		}
	}
	p.mu.Unlock()
	if len(due) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), lease/3)
	defer cancel()
	err := inParallel(len(due), func(i int) error {
		if _, err := p.q.d.request(ctx, due[i].Reply, renewBody); err != nil {
			return err
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		for k := range p.buf {
			if p.buf[k].msg == due[i] {
				p.buf[k].at = asked
			}
		}
		return nil
	})
	if err != nil {
		p.q.log.Debug("could not renew messages whose tallies cannot be read", slog.Any("error", err))
	}
}
