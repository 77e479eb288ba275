package redisdriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/connect"
	"github.com/guesthand/guesthand/drivers/internal/queues"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

const (
	// maxReserve is the largest number of messages in one answer, and reserveBytes roughly its
	// largest size.
	maxReserve   = batch
	reserveBytes = 16 << 20
	// answerGrace is how long Receive still waits for an answer after its context has ended.
	answerGrace = 100 * time.Millisecond
	// One in fullPollEvery polls of a quiet queue runs the script. Only the script reads the server's clock, and is refused by a
	// server that has become a replica.
	fullPollEvery = 10
)

const notGivenBack = "could not give back messages, they come again after their lease"

// request asks the server for messages. Repeated with the same number, it returns the same
// messages.
type request struct {
	number  int64
	maximum int
	again   bool
	quiet   *outlook // that of the request before, if this one is only a poll of a queue that had no messages

	done  chan struct{} // closed when the request has ended
	ds    []*drivers.Delivery
	next  outlook
	err   error
	lost  bool // the answer was lost, so the server may have handed out messages
	alone bool // no Receive waits for it; guarded by requests.mu
}

// outlook says when another message is due, or a lease ends. It is zero if that is unknown.
type outlook struct {
	at    time.Time // by this machine's clock
	score int64     // by the server's clock, in Unix ms
}

// requests is the state of the requests that Receive makes.
type requests struct {
	mu         sync.Mutex
	shut       bool     // no new requests may begin
	open       *request // the current request
	number     int64
	unanswered *request
	troubles   int              // failures in a row
	refusals   connect.Refusals // only Receive uses it
}

// Receive implements drivers.Queue.
func (q *queue) Receive(ctx context.Context, max int) ([]*drivers.Delivery, error) {
	switch {
	case max < 1:
		return nil, fmt.Errorf("receive %s: asked for %d messages", q.o.Name, max)
	case q.o.SendOnly:
		return nil, fmt.Errorf("receive %s: the queue was opened for sending only", q.o.Name)
	}
	q.receiving.Lock()
	defer q.receiving.Unlock()
	var quiet *outlook
	for round := 1; ; round++ {
		if q.closing.Load() {
			return nil, drivers.ErrClosed
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		r := q.begin(max, quiet)
		quiet = nil
		if r == nil || !q.await(ctx, r) {
			continue
		}
		ds, err := q.answered(ctx, r, max)
		if q.closing.Load() {
			continue // Close gives them back
		}
		if len(ds) > 0 || err != nil {
			return ds, err
		}
		if q.sleep(ctx, r) && q.celery == nil && round%fullPollEvery != 0 {
			quiet = &r.next
		}
	}
}

// shutDown stops new requests from beginning.
func (s *requests) shutDown() {
	s.mu.Lock()
	s.shut = true
	s.mu.Unlock()
}

// begin sends a request, or joins the current one. It returns nil if the queue is closing.
func (q *queue) begin(maximum int, quiet *outlook) *request {
	s := &q.requests
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.shut {
		return nil
	}
	if s.open != nil {
		s.open.alone = false
		return s.open
	}
	r := &request{maximum: min(maximum, maxReserve), done: make(chan struct{})}
	if u := s.unanswered; u != nil {
		r.number, r.maximum, r.again = u.number, u.maximum, true
	} else {
		s.number++
		r.number, r.quiet = s.number, quiet
	}
	s.open = r
	q.working.Go(func() {
		ctx, cancel := context.WithTimeout(context.Background(), q.d.o.AnswerTimeout)
		defer cancel()
		q.ask(ctx, r)
		q.arrived(ctx, r)
	})
	return r
}

// arrived ends a request. If no Receive waits for the messages any more, they are given back.
func (q *queue) arrived(ctx context.Context, r *request) {
	s := &q.requests
	s.mu.Lock()
	s.open = nil
	s.unanswered = nil
	if r.lost {
		s.unanswered = r
	}
	alone := r.alone
	if !alone {
		q.hold(r.ds)
	}
	s.mu.Unlock()
	close(r.done)
	if alone && len(r.ds) > 0 {
		if err := q.giveBack(ctx, tokensOf(r.ds)); err != nil {
			q.log.Warn(notGivenBack, slog.Any("error", err))
		}
	}
}

// await reports whether the request has ended. If ctx or the queue ends first, the request
// continues alone.
func (q *queue) await(ctx context.Context, r *request) bool {
	select {
	case <-r.done:
		return true
	case <-ctx.Done():
	case <-q.done:
	}
	grace := time.NewTimer(answerGrace)
	defer grace.Stop()
	select {
	case <-r.done:
		return true
	case <-grace.C:
	}
	s := &q.requests
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.open != r {
		return true
	}
	r.alone = true
	return false
}

// answered returns the messages of a request, at most max.
func (q *queue) answered(ctx context.Context, r *request, max int) ([]*drivers.Delivery, error) {
	q.requests.refusals.Note(q.log, "Redis", r.err, temporary(r.err))
	if r.err != nil {
		if hopeless(r.err) {
			return nil, q.d.wrap("receive "+q.o.Name, r.err)
		}
		return nil, nil
	}
	ds := q.ripe(ctx, r.ds)
	if len(ds) > max { // a repeated request can return more than max
		surplus := tokensOf(ds[max:])
		ds = ds[:max]
		q.forget(surplus...)
		if err := q.giveBack(context.WithoutCancel(ctx), surplus); err != nil {
			q.log.Warn(notGivenBack, slog.Any("error", err))
		}
	}
	return ds, nil
}

// sleep waits until there may be messages. It reports whether it has no reason to expect any, so that the next request is only a poll.
func (q *queue) sleep(ctx context.Context, r *request) (polls bool) {
	wait := pollEvery
	if r.next.score > 0 {
		wait = min(wait, time.Until(r.next.at))
	}
	if q.celery != nil {
		wait = min(wait, q.celery.pollAfter())
	}
	wake := q.wake
	if r.err == nil {
		q.requests.troubles = 0
	} else {
		wait = connect.Backoff(q.requests.troubles)
		q.requests.troubles++
		wake = nil
	}
	t := time.NewTimer(wait)
	defer t.Stop()
	select {
	case <-wake:
	case <-t.C:
		return r.err == nil && wait == pollEvery
	case <-ctx.Done():
	case <-q.done:
	}
	return false
}

// isStillQuiet reports whether the queue has no ready message, and none that is due before the outlook says. It needs one to three
// commands, where the script needs eight to find nothing, and hosted servers charge for each.
func (q *queue) isStillQuiet(ctx context.Context, next outlook) (bool, error) {
	ready, delayed, leased := q.prefix+":ready", q.prefix+":delayed", q.prefix+":lease"
	counts := []redis.Cmder{redis.NewIntCmd(ctx, "exists", ready, delayed, leased)}
	if next.score > 0 {
		before := "(" + strconv.FormatInt(next.score, 10)
		counts = []redis.Cmder{redis.NewIntCmd(ctx, "exists", ready),
			redis.NewIntCmd(ctx, "zcount", delayed, "-inf", before), redis.NewIntCmd(ctx, "zcount", leased, "-inf", before)}
	}
	q.d.do(ctx, counts...)
	for _, c := range counts {
		if n, err := c.(*redis.IntCmd).Result(); n > 0 || err != nil {
			return false, err
		}
	}
	return true, nil
}

// ask sends a request to the server and stores the answer in it.
func (q *queue) ask(ctx context.Context, r *request) {
	if r.quiet != nil {
		var still bool
		if still, r.err = q.isStillQuiet(ctx, *r.quiet); still || r.err != nil {
			r.next = *r.quiet
			return
		}
	}
	again := ""
	if r.again {
		again = "1"
	} else if q.celery != nil {
		if r.err = q.celery.takeTasks(ctx, r.maximum); r.err != nil {
			return
		}
	}
	c := q.call(reserveScript, q.owner, r.number, r.maximum, q.o.Lease.Milliseconds(), queues.FetchBytes(q.o, reserveBytes), again)
	begun := time.Now()
	q.d.run(ctx, c)
	answer, err := c.cmd.Slice()
	if err != nil {
		// If the server refused the request, it handed out nothing. But if this repeats an earlier
		// request, that one may have handed out messages.
		var refusal redis.Error
		r.err, r.lost = err, r.again || !errors.As(err, &refusal)
		return
	}
	r.err = q.read(r, q.owner, begun, answer)
}

// read decodes the script's answer.
func (q *queue) read(r *request, owner string, begun time.Time, answer []any) error {
	if len(answer) < 3 || (len(answer)-3)%messageFields != 0 {
		return errAnswer
	}
	head, err := integers(answer[:3])
	if err != nil {
		return err
	}
	if next := head[1]; next > 0 {
		r.next = outlook{at: time.Now().Add(time.Duration(max(1, next-head[0])) * time.Millisecond), score: next}
	}
	if missing := head[2]; missing > 0 {
		q.log.Warn("skipped ids without a message: the message was evicted or deleted, or its id was listed twice",
			slog.Int64("count", missing))
	}
	lease := owner + ":" + strconv.FormatInt(r.number, 10)
	r.ds = slices.Grow(r.ds, len(answer)/messageFields)
	for fields := range slices.Chunk(answer[3:], messageFields) {
		if counts, again := fields[1].([]any); again && len(counts) > 0 {
			fields = slices.Concat(fields[:1], counts[:1], fields[2:], counts[1:])
		}
		r.ds = append(r.ds, q.delivery(fields, lease, begun))
	}
	return nil
}

// messageFields is how many values the script's answer has for each message.
const messageFields = 7

// delivery decodes the fields id, n, payload, headers, job, message id and at. If the message was
// delivered before, stalls, noticed, carry and state follow.
func (q *queue) delivery(f []any, lease string, begun time.Time) *drivers.Delivery {
	t := &token{q: q, id: text(f[0]), lease: lease}
	d := &drivers.Delivery{
		Payload: []byte(text(f[2])), EnqueuedAt: time.UnixMilli(number(f[6])), Received: begun,
		Redelivered: number(f[1]) > 1, Order: records.Counted(number(f[0])), Token: t,
	}
	var err error
	if d.Headers, err = records.DecodeHeaders(text(f[3])); err != nil {
		d.Broken = "the headers cannot be decoded: " + err.Error()
	}
	if q.celery != nil && d.Broken == "" {
		d.Broken, _ = d.Headers.Get(headerUnreadable)
	}
	d.Job, d.ID = text(f[4]), text(f[5])
	t.notBefore = records.Steer(d, t.id)
	t.messageID = d.ID
	if len(f) >= 11 {
		if d.Carry, err = decodeCarry(text(f[9])); err != nil && d.Broken == "" {
			d.Broken = "the counts cannot be decoded: " + err.Error()
		}
		d.Carry.Stalls = int(number(f[7]))
		d.Carry.Tally = d.Carry.Tally.Bounded()
		d.Stalled = int(number(f[8]))
		d.Held = d.Stalled > 0
		if state := text(f[10]); state != "" {
			d.Carry.State = []byte(state)
		}
	}
	return d
}

// ripe puts back messages whose Guesthand-Not-Before is in the future. A producer may set only that
// header instead of using the sorted set.
func (q *queue) ripe(ctx context.Context, ds []*drivers.Delivery) []*drivers.Delivery {
	var early []drivers.Settlement
	kept := ds[:0]
	for _, d := range ds {
		var until time.Duration
		if notBefore := d.Token.(*token).notBefore; !notBefore.IsZero() {
			until = time.Until(notBefore)
		}
		if until <= 0 {
			kept = append(kept, d)
			continue
		}
		early = append(early, drivers.Settlement{Delivery: d, Verdict: drivers.Requeue, Delay: until, Carry: d.Carry})
	}
	for i, err := range q.Settle(context.WithoutCancel(ctx), early) {
		if err != nil && !errors.Is(err, drivers.ErrLeaseLost) && !errors.Is(err, drivers.ErrClosed) {
			q.log.Warn("could not put back a message that is not due yet, it comes again after its lease",
				slog.String("id", early[i].Delivery.ID), slog.Any("error", err))
			q.forget(early[i].Delivery.Token.(*token))
		}
	}
	return kept
}

func tokensOf(ds []*drivers.Delivery) []*token {
	ts := make([]*token, len(ds))
	for i, d := range ds {
		ts[i] = d.Token.(*token)
	}
	return ts
}
