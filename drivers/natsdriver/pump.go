package natsdriver

import (
	"context"
	"errors"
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

	"github.com/guesthand/guesthand/drivers/internal/chans"
	"github.com/guesthand/guesthand/drivers/internal/connect"
	"github.com/guesthand/guesthand/drivers/internal/queues"
)

const (
	// pullExpiry is how long a pull request stays open at the server. Closing a queue can take this long, because the
	// driver never withdraws a request.
	pullExpiry = time.Second
	// pullGrace is how late the server's notice about an expired request may arrive.
	pullGrace = time.Second
	maxPull   = 4096
	// pullBytes limits the bytes that the pull requests of all open queues may bring together, and so the memory for
	// buffered messages. The server closes a connection that has more than 64 MiB waiting, and all those messages would
	// count as stalled.
	pullBytes = 32 << 20
	// pullRoom is how much larger than max_payload a message can be, because of its subjects.
	pullRoom = 8 << 10
)

// arrival is a message that the server has delivered, and that Receive has not handed out yet.
type arrival struct {
	msg       *nats.Msg
	at        time.Time // when the message's lease began, or shortly before
	late      bool      // the message came after its pull request should have expired
	inspected bool      // Receive has looked at the message before; if it is still buffered, its tally could not be read
}

// pump keeps pull requests open at the server, and buffers the arriving messages until Receive takes them.
type pump struct {
	*scope
	sub   *nats.Subscription
	inbox string
	next  string // the API subject for pull requests
	// wake gets a signal when a message or a notice has arrived. The pumps of all priority levels share the channel.
	wake  chan struct{}
	taken []arrival // only Receive uses it

	// All fields below are shared by Receive, the client's callback, the maintenance and Close.
	mu          sync.Mutex
	buf         []arrival
	outstanding int       // how many messages the open requests may still bring
	deadline    time.Time // when the last request must have ended
	rtt         time.Duration
	limits      request   // the largest request that the consumer allows
	askedBytes  int64     // the byte limit of the last request
	oversize    bool      // the next message alone has more bytes than a request may ask for
	verify      bool      // the consumer must be checked before the next request
	retryAt     time.Time // no request is sent before this time
	failures    int       // the number of consecutive failures
	disturbed   time.Time // when the server, the consumer or the connection last had trouble
	receiving   bool
	left        time.Time // when Receive last returned
	drained     chan struct{}
}

// request is the size of a pull request. Where it serves as a limit, a field with 0 sets no limit.
type request struct {
	batch   int
	bytes   int64
	expires time.Duration
}

// limitTo keeps later pull requests within the limits of a consumer, because the server refuses larger requests.
func (p *pump) limitTo(c jetstream.ConsumerConfig) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.limits = request{c.MaxRequestBatch, int64(c.MaxRequestMaxBytes), c.MaxRequestExpires}
}

func within[T int | int64 | time.Duration](n, limit T) T {
	if limit > 0 {
		return min(n, limit)
	}
	return n
}

// start subscribes to the inbox at which the server answers the pump's requests.
func (p *pump) start() error {
	p.inbox = p.d.nc.NewInbox()
	p.next = p.d.apiSubject("CONSUMER.MSG.NEXT." + p.n.stream + "." + p.n.consumer)
	p.left = time.Now()
	p.measure()
	sub, err := p.d.nc.Subscribe(p.inbox, p.arrived)
	if err != nil {
		return fmt.Errorf("subscribe: %w", err)
	}
	// The client must never discard a message, because the server has counted the message as delivered. So the
	// subscription has no limits; the pull requests limit the number of messages and their bytes.
	if err := sub.SetPendingLimits(-1, -1); err != nil {
		return fmt.Errorf("subscribe: %w", err)
	}
	p.sub = sub
	return nil
}

// measure measures the round trip time to the server. A lease may have begun that long before its message arrived.
func (p *pump) measure() {
	rtt, err := p.d.nc.RTT()
	if err != nil {
		rtt = 50 * time.Millisecond
	}
	p.mu.Lock()
	p.rtt = min(rtt, time.Second)
	p.mu.Unlock()
}

func (p *pump) signal() { chans.Ring(p.wake) }

// arrived is called by the client for each message and each notice, in order.
func (p *pump) arrived(m *nats.Msg) {
	if !strings.HasPrefix(m.Reply, "$JS.ACK.") {
		p.status(m)
		return
	}
	now := time.Now()
	p.mu.Lock()
	a := arrival{msg: m, at: now.Add(-p.rtt)}
	// If a message comes long after its request has expired, the message was held up on the way, or this process was
	// suspended. The message's lease may then have begun when the request was sent.
	asked := p.deadline.Add(-pullExpiry - pullGrace)
	if now.Sub(asked) > pullExpiry+pullGrace/4 {
		a.at = asked
		a.late = true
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

// ended subtracts n from the outstanding messages, because they have arrived or will never arrive. The caller holds
// p.mu.
func (p *pump) ended(n int) {
	p.outstanding = max(0, p.outstanding-n)
	if p.outstanding == 0 && p.drained != nil {
		close(p.drained)
		p.drained = nil
	}
}

// pullEnd is the reason that the server gives in a notice about a pull request.
type pullEnd uint8

const (
	pullHeartbeat   pullEnd = iota + 1 // the request is still open
	pullExpired                        // the request's time is over
	pullCompleted                      // the request has brought all its messages
	pullOverBytes                      // the next message would exceed the request's limit of bytes
	pullRefused                        // the consumer's limits do not allow the request
	pullInterrupted                    // the consumer or its leader is gone
)

// pullEndOf classifies a notice. The server uses the status 409 for most reasons, so only the description can tell them
// apart. The client library compares the same descriptions.
func pullEndOf(status, description string) pullEnd {
	switch {
	case status == "100":
		return pullHeartbeat
	case status == "408":
		return pullExpired
	case strings.HasPrefix(description, "Batch Completed"):
		return pullCompleted
	case strings.HasPrefix(description, "Message Size Exceeds"):
		return pullOverBytes
	case status == "400", strings.HasPrefix(description, "Exceeded"):
		return pullRefused
	}
	return pullInterrupted
}

// status handles a notice from the server about a pull request. Most notices say that the request has expired.
func (p *pump) status(m *nats.Msg) {
	status := m.Header.Get("Status")
	text := m.Header.Get("Description")
	end := pullEndOf(status, text)
	unsent, err := strconv.Atoi(m.Header.Get("Nats-Pending-Messages"))
	orderly := err == nil && end != pullRefused && end != pullInterrupted
	firstRefusal := false
	p.mu.Lock()
	if err == nil {
		p.ended(unsent)
	}
	if end == pullOverBytes {
		p.oversize = m.Header.Get("Nats-Pending-Bytes") == strconv.FormatInt(p.askedBytes, 10)
	}
	if end != pullHeartbeat && !orderly {
		p.ended(p.outstanding)
		p.verify = true
		if end != pullRefused {
			p.disturbed = time.Now()
			p.noteTrouble()
		}
		firstRefusal = end == pullRefused && p.failures == 0
		p.backOff()
	}
	p.mu.Unlock()
	if firstRefusal { // an operator may have changed the consumer's limits
		p.log.Warn("the server refuses to hand out messages, retrying",
			slog.String("consumer", p.n.consumer), slog.String("reason", text))
	}
	if end != pullExpired {
		p.log.Debug("pull request ended", slog.String("status", status), slog.String("text", text))
	}
	p.signal()
}

// longestWait is the longest backoff between two tries to read the queue.
const longestWait = time.Second

// backOff postpones the next request, by a longer time after each failure. The caller holds p.mu.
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

// disturbanceNotice is how long the pump may need to notice that the server or the connection had trouble.
const disturbanceNotice = pullExpiry + pullGrace

// disturbedSince reports whether the server, the consumer or the connection had trouble at the time t or later. If so,
// a delivery may have been lost before it reached a worker.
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
	p.measure()
}

// idleLimit is the longest pause between two calls of Receive after which the pump still trusts that the consumer was
// not replaced.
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
	p.receiving = false
	p.left = time.Now()
	p.mu.Unlock()
}

// take removes at most n messages from the buffer and returns them. The next call reuses the returned slice.
func (p *pump) take(n int) []arrival {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.buf) == 0 || time.Now().Before(p.retryAt) && p.buf[0].inspected {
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

// putBack returns messages to the front of the buffer, for the next call of take.
func (p *pump) putBack(some []arrival) {
	p.mu.Lock()
	p.buf = slices.Insert(p.buf, 0, some...)
	p.mu.Unlock()
}

// pullBytes returns the byte limit for one pull request of this queue.
func (p *pump) pullBytes() int64 {
	return max(int64(queues.FetchBytes(p.o, pullBytes/max(1, p.d.queues.Len()))), p.d.nc.MaxPayload()+pullRoom)
}

// bufferedBytes returns the size of the payloads that wait for Receive. The caller holds p.mu.
func (p *pump) bufferedBytes() (n int64) {
	for i := range p.buf {
		n += int64(len(p.buf[i].msg.Data))
	}
	return n
}

// pull sends a pull request, so that buffered and outstanding messages add up to n. It sends nothing until at least
// half of n is missing, so that each request brings many messages.
func (p *pump) pull(n int) {
	now := time.Now()
	bytes := p.pullBytes()
	p.mu.Lock()
	if p.outstanding > 0 && now.After(p.deadline) {
		// The notice that the request has expired was lost or is late, and messages may be late too. Checking the
		// consumer takes round trips over the same connection, so any late messages arrive before the check ends.
		p.ended(p.outstanding)
		p.verify = true
		p.disturbed = now
	}
	have := p.outstanding + len(p.buf)
	want := within(min(n, maxPull), p.limits.batch) - have
	stuck := len(p.buf) > 0 && p.buf[0].inspected // the first message waits for a tally that cannot be read
	if want <= 0 || have > n/2 || p.bufferedBytes() >= bytes/2 || stuck || p.verify || now.Before(p.retryAt) || p.closing.Load() {
		p.mu.Unlock()
		return
	}
	bytes = within(bytes, p.limits.bytes)
	p.askedBytes = bytes
	if p.oversize { // the oversized message would block the queue, so request that one message without a byte limit
		p.oversize = false
		want = 1
		bytes = 0
	}
	expires := within(pullExpiry, p.limits.expires)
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
	if err := p.d.nc.PublishRequest(p.next, p.inbox, body); err != nil {
		p.mu.Lock()
		p.ended(want)
		p.backOff()
		p.mu.Unlock()
	}
}

// fetch fills the buffer up to n messages with the messages that the consumer has now. It does not wait for new
// messages.
func (p *pump) fetch(ctx context.Context, n int) {
	p.mu.Lock()
	n = within(min(n, maxPull), p.limits.batch) - len(p.buf)
	skip := n <= 0 || p.outstanding > 0 || p.verify || time.Now().Before(p.retryAt)
	bytes := within(p.pullBytes(), p.limits.bytes)
	p.mu.Unlock()
	if skip {
		return
	}
	// The request ignores the end of ctx, because the messages of an interrupted request would count as stalled.
	arrived, err := p.pullOnce(context.WithoutCancel(ctx), p.n.consumer, n, bytes)
	p.mu.Lock()
	p.buf = append(p.buf, arrived...)
	p.verify = p.verify || err != nil
	if len(arrived) > 0 {
		p.failures = 0
	}
	p.mu.Unlock()
	if err != nil {
		p.retryLater(ctx, err)
	}
}

// pullOnce asks a consumer for the messages that it has now.
func (p *pump) pullOnce(ctx context.Context, consumer string, n int, bytes int64) (arrived []arrival, err error) {
	inbox, err := p.d.nc.SubscribeSync(p.d.nc.NewInbox())
	if err != nil {
		return nil, err
	}
	ctx, done := p.d.boundRequest(ctx)
	defer func() { err = errors.Join(done(err), inbox.Unsubscribe()) }()
	asked := time.Now()
	err = p.d.nc.PublishRequest(p.d.apiSubject("CONSUMER.MSG.NEXT."+p.n.stream+"."+consumer), inbox.Subject,
		fmt.Appendf(nil, `{"no_wait":true,"batch":%d,"max_bytes":%d}`, n, bytes))
	if err != nil {
		return nil, err
	}
	for len(arrived) < n {
		m, err := inbox.NextMsgWithContext(ctx)
		if err != nil {
			return arrived, err
		}
		if strings.HasPrefix(m.Reply, "$JS.ACK.") {
			arrived = append(arrived, arrival{msg: m, at: asked})
			continue
		}
		// This notice ends the request. On a cluster the notice can overtake the messages, so the loop goes on until
		// all messages that the server has sent have arrived.
		unsent, err := strconv.Atoi(m.Header.Get("Nats-Pending-Messages"))
		if err != nil {
			break
		}
		n -= unsent
	}
	return arrived, nil
}

// retryLater postpones the next request after a failure.
func (p *pump) retryLater(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	if wait, first := p.postpone(); first {
		p.log.Warn("could not read the queue, retrying", slog.Duration("in", wait), slog.Any("error", err))
	}
}

// wait blocks until a message or a notice arrives, a new request may be due, ctx ends, or the queue is closed.
func (p *pump) wait(ctx context.Context) {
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
		runtime.Gosched() // in a busy process, yielding lets more messages arrive, so that the batch gets larger
	case <-t.C:
	case <-ctx.Done():
	case <-p.done:
	}
}

// drain waits until all requests have ended.
func (p *pump) drain(ctx context.Context) {
	p.mu.Lock()
	if p.outstanding == 0 || !p.d.nc.IsConnected() {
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
		p.log.Debug("could not unsubscribe", slog.Any("error", err))
	}
}

// reconnected is called after the connection was restored. The open requests are lost. The connection may now lead to
// another server process with older delivery counts, so the consumer must be checked.
func (p *pump) reconnected() {
	p.mu.Lock()
	p.outstanding = 0
	p.verify = true
	p.disturbed = time.Now()
	p.retryAt = time.Time{}
	p.mu.Unlock()
	p.signal()
}

// takeUnused returns all buffered messages if Receive was not called for maxIdle, or if the first message has waited for
// maxAge. Otherwise it returns nil.
func (p *pump) takeUnused(maxIdle, maxAge time.Duration) []arrival {
	p.mu.Lock()
	defer p.mu.Unlock()
	idle := !p.receiving && time.Since(p.left) > maxIdle
	// Messages can get old although Receive is being called: Receive may prefer another priority, or the messages may have
	// arrived in a large batch together with early messages.
	old := len(p.buf) > 0 && !p.buf[0].inspected && !p.buf[0].late && time.Since(p.buf[0].at) > maxAge
	if (!idle && !old) || time.Now().Before(p.retryAt) {
		return nil
	}
	unused := p.buf
	p.buf = nil
	return unused
}

// dueForRenewal returns the buffered messages that are stuck on an unreadable tally, and have used a third of their lease.
func (p *pump) dueForRenewal(now time.Time, lease time.Duration) (due []*nats.Msg) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.buf {
		age := now.Sub(a.at)
		if a.inspected && age >= lease/3 && age < lease {
			due = append(due, a.msg)
		}
	}
	return due
}

// renewed notes when the lease of a buffered message began again.
func (p *pump) renewed(m *nats.Msg, at time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.buf {
		if p.buf[i].msg == m {
			p.buf[i].at = at
		}
	}
}
