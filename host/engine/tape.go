package engine

import (
	"bytes"
	"context"
	crand "crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/egress"
)

// tape makes a run repeatable. Random numbers follow from a seed. The guest's clock stands still between calls to the
// outside, so its readings need not be recorded. Only runs that are recorded, replayed or durable have a tape.
type tape struct {
	record *Record // what this run does
	replay *Record // nil if this run is live; a durable run becomes live where the earlier runs were cut off
	still  bool    // an instance starts, whose clock follows from the Origin alone
	random *rand.ChaCha8
	now    int64 // Unix nanoseconds
	zero   int64 // where the monotonic clock is 1
	events int   // answers and waits so far
	reads  int   // of the clock since the last event
	calls  int   // to the outside
	checks int   // of messages to send
	size   int   // of the record

	// left are the calls of replay that the guest has not repeated yet; ticks and waits likewise.
	left  []*OutsideCall
	ticks []Tick
	waits []Wait
	// wasDue is true if a timer ended the last wait that was repeated, and no call has followed.
	wasDue bool

	*durable // nil unless the run is durable
}

const (
	// lag is how far the guest's clock may fall behind while the guest computes.
	lag = 100 * time.Millisecond
	// manyReads is how often a guest may read a clock that stands still. Then each reading moves it, so that a guest that
	// waits for a time in a loop gets there. No guest reads a clock that often within lag.
	manyReads = 20_000_000
)

// NewOrigin returns an Origin with new random numbers and the current time.
func NewOrigin() *Origin {
	return &Origin{Seed: newSeed(), Time: time.Now().UnixNano()}
}

func newSeed() []byte {
	seed := make([]byte, 32)
	crand.Read(seed) // never fails
	return seed
}

func chacha(seed []byte) *rand.ChaCha8 {
	var s [32]byte
	copy(s[:], seed)
	return rand.NewChaCha8(s)
}

// source returns the source of the guest's random numbers. t may be nil.
func (t *tape) source() io.Reader {
	if t == nil {
		return crand.Reader
	}
	return t.random
}

// startTape is the tape of an instance that starts for all messages.
func startTape(o *Origin) *tape {
	if o == nil {
		return nil
	}
	return &tape{still: true, random: chacha(o.Seed), now: o.Time, zero: o.Time}
}

// newTape returns the tape of a run, or nil if it needs none.
func (m *Module) newTape(c *Call) *tape {
	if c.Record == nil && c.Replay == nil && c.Journal == nil {
		return nil
	}
	t := &tape{record: c.Record, replay: c.Replay}
	if t.record == nil {
		t.record = new(Record)
	}
	*t.record = Record{ID: c.ID, Job: c.job(), Queue: c.Queue, Digest: m.info.Digest, Tally: c.Tally, MaxAttempts: c.MaxAttempts,
		EnqueuedAt: c.EnqueuedAt, Headers: c.Headers, KV: c.Bucket != nil}
	switch {
	case m.cfg.Origin != nil:
		t.record.Start = *m.cfg.Origin
	default:
		t.giveUp("the module was loaded without an origin")
	}
	if m.reuse {
		t.giveUp("messages share instances")
	}
	if c.Record == nil && c.Replay == nil {
		t.giveUp("the run is only durable")
	}
	switch r := c.Replay; {
	case c.Journal != nil:
		t.resume(c, c.Journal)
	case r != nil:
		t.record.Seed, t.record.Began, t.record.KV = r.Seed, r.Began, r.KV
		t.ticks, t.waits = r.Ticks, r.Waits
		for i := range r.Calls {
			t.left = append(t.left, &r.Calls[i])
		}
	default:
		t.record.Seed, t.record.Began = newSeed(), time.Now().UnixNano()
	}
	if t.grow(len(c.Payload)) {
		t.record.Payload, t.record.State = bytes.Clone(c.Payload), bytes.Clone(c.State)
	}
	t.random = chacha(t.record.Seed)
	t.now, t.zero = t.record.Began, t.record.Began
	if t.record.KV {
		c.Bucket = &tapedBucket{c, t, c.Bucket}
	}
	c.Outbox = &tapedOutbox{t, c.Outbox}
	return t
}

// begin prepares the tape for the guest's entry, when the run has its deadline.
func (t *tape) begin(c *Call, inst *instance) {
	t.record.Deadline = c.run.deadline.UnixNano()
	if inst.snapshot != nil { // the clock goes on from where the image was taken
		t.zero -= inst.snapshot.taken - 1
	}
	switch {
	case t.durable != nil:
		t.durable.begin(t, c)
	case t.replay != nil:
		t.record.Deadline = t.replay.Deadline
	}
}

// finish completes the record with how the run ended.
func (t *tape) finish(r *Result) {
	switch r.End.Cause {
	case abi.Interrupted, abi.LeaseLost, abi.Cancelled, abi.Stalled, abi.Load:
		t.giveUp("the run did not come to its own end: " + string(r.End.Cause))
	}
	if r.ToldToStop {
		t.giveUp("the host was stopping")
	}
	t.grow(len(r.Output) + len(r.State))
	for _, s := range r.Sends {
		t.grow(len(s.Message.Payload))
	}
	t.record.End, t.record.Output, t.record.Sends = r.End, r.Output, slices.Clone(r.Sends)
	for i := range t.record.Sends { // the host changes the original
		t.record.Sends[i].Message.Headers = maps.Clone(t.record.Sends[i].Message.Headers)
	}
	t.record.size = t.size
	t.record.NewState, t.record.StateWritten = r.State, r.StateWritten
	if t.record.Incomplete != "" {
		*t.record = Record{ID: t.record.ID, Job: t.record.Job, Incomplete: t.record.Incomplete}
	}
}

// giveUp marks the record as incomplete. The run goes on, with the clock and the random numbers it has.
func (t *tape) giveUp(why string) {
	if t.record.Incomplete == "" {
		t.record.Incomplete = why
	}
}

// grow counts n more bytes and reports whether the record has room for them.
func (t *tape) grow(n int) bool {
	t.size += n
	if t.size > MaxRecord && t.replay == nil {
		t.giveUp("the record would be over " + sizeText(MaxRecord))
	}
	return t.record.Incomplete == ""
}

// read reads the guest's clock.
func (t *tape) read() int64 {
	t.reads++
	if t.still || t.replay != nil {
		for len(t.ticks) > 0 && t.ticks[0].due(t.events, t.reads) {
			t.now = max(t.now, t.ticks[0].At)
			t.ticks = t.ticks[1:]
		}
		if t.reads > manyReads {
			t.now += int64(time.Millisecond)
		}
		return t.now
	}
	if now := time.Now().UnixNano(); now-t.now > int64(lag) {
		t.now = now
		tick := Tick{now, t.events, t.reads}
		t.note(Step{Tick: &tick})
		if t.grow(tickSize) {
			t.record.Ticks = append(t.record.Ticks, tick)
		}
	}
	return t.now
}

const tickSize = 64 // of a Tick or a Wait, about

func (k Tick) due(events, reads int) bool {
	return k.Events < events || k.Events == events && k.Reads <= reads
}

// passed sets the clock after the guest waited for something.
func (t *tape) passed(at int64) int64 {
	t.now = max(t.now, at)
	t.events++
	t.reads = 0
	return t.now
}

// mark is what a tape remembers of a call until it has the answer.
type mark struct {
	index    int
	replayed bool    // the answer comes from an earlier run
	sum      callSum // these two are only set in a durable run
	write    bool    // the call may change something
}

// ask notes a call before it is made.
func (t *tape) ask(o OutsideCall) mark {
	if t.grow(tickSize + len(o.Target) + len(o.Body) + headerSize(o.Header)) {
		o.Header, o.Body = o.Header.Clone(), bytes.Clone(o.Body)
		t.record.Calls = append(t.record.Calls, o)
	}
	m := mark{index: t.calls, replayed: t.replay != nil && t.durable == nil}
	t.calls++
	if t.durable != nil {
		m.sum, m.write = o.sum(), o.changes(t.durable.reads)
	}
	return m
}

func headerSize(h map[string][]string) (n int) {
	for name, values := range h {
		for _, v := range values {
			n += len(name) + len(v)
		}
	}
	return n
}

// answer notes what the guest got for a call.
func (t *tape) answer(c *Call, m mark, a Answer) {
	if !m.replayed {
		a.At = time.Now().UnixNano()
	}
	a.At = t.passed(a.At)
	if t.grow(len(a.Body)+headerSize(a.Header)) && m.index < len(t.record.Calls) {
		t.record.Calls[m.index].Answer = &a
	}
	if t.durable != nil {
		t.learn(c, m, &a)
	}
}

// find returns the recorded call that a call repeats: the same one, or else the next one with the same name and
// target. It returns nil if there is none.
func (t *tape) find(o OutsideCall) *OutsideCall {
	same := func(r *OutsideCall) bool { return r.Name == o.Name && r.Target == o.Target }
	i := slices.IndexFunc(t.left, func(r *OutsideCall) bool { return same(r) && r.Same(&o) })
	if i < 0 {
		i = slices.IndexFunc(t.left, same)
	}
	if i < 0 {
		return nil
	}
	r := t.left[i]
	t.left = slices.Delete(t.left, i, i+1)
	return r
}

// Same reports whether two calls ask for the same.
func (o *OutsideCall) Same(other *OutsideCall) bool {
	return o.Name == other.Name && o.Target == other.Target && o.TTL == other.TTL && bytes.Equal(o.Body, other.Body) &&
		maps.EqualFunc(o.Header, other.Header, slices.Equal[[]string])
}

// unknownCall is the text of the error for calls that the record has no answer to.
const unknownCall = "the recorded run did not ask for this"

// request notes a request. If the answer is known from an earlier run, it also sets the response, and returns true.
func (t *tape) request(c *Call, x *exchange) bool {
	o := OutsideCall{Name: x.request.Method, Target: x.request.URL, Header: x.request.Header, Body: x.request.Body}
	x.mark = t.ask(o)
	if t.durable != nil {
		t.addKey(x.mark, x.request.Header)
		a := t.meet(c, &x.mark, &o)
		if a != nil {
			x.recall(a)
		}
		return a != nil
	}
	if t.replay == nil {
		return false
	}
	r := t.find(o)
	switch {
	case r == nil:
		x.err = fmt.Errorf("%w: %s", egress.ErrUnavailable, unknownCall)
	case r.Answer == nil:
		x.unanswered = true
	default:
		x.recall(r.Answer)
	}
	return true
}

// recall sets the response that an earlier run got.
func (x *exchange) recall(a *Answer) {
	x.at = a.At
	if a.Error != "" {
		x.err = errorFrom(a.Error, a.Kind)
		return
	}
	x.response = &egress.Response{Status: a.Status, Header: a.Header.Clone(), Body: a.Body}
}

// answered notes the response that the guest gets now.
func (t *tape) answered(c *Call, x *exchange) {
	if x.unanswered {
		c.abort(abi.Timeout, c.timeoutText())
	}
	if t.repeating() && len(c.run.open) == 0 { // the guest has nothing to wait for before its next call
		t.skipWaits(c, t.calls)
	}
	a := Answer{At: x.at}
	a.Error, a.Kind = describeError(x.err)
	if x.err == nil {
		a.Status, a.Header, a.Body = x.response.Status, x.response.Header, x.response.Body
	}
	t.answer(c, x.mark, a)
}

// wait is waitForAny for a guest with a tape.
func (t *tape) wait(c *Call, subs []subscription, d time.Duration) (due bool) {
	asks := slices.ContainsFunc(subs, func(s subscription) bool { return s.request != nil })
	switch {
	case !asks && t.sleepLong(c, subs, d):
		return true
	case !asks && t.replay == nil:
		if due = c.awaitAny(subs, d); due {
			t.passed(t.now + int64(d))
		}
		return due
	case !asks:
		return t.sleep(c, subs, d)
	case t.replay != nil:
		return t.repeat(c, subs, d)
	}
	due = c.awaitAny(subs, d)
	w := Wait{At: t.passed(time.Now().UnixNano()), Due: due}
	for _, s := range subs {
		if s.request != nil && s.request.done {
			w.Ready = append(w.Ready, s.request.id)
		}
	}
	t.note(Step{Wait: &w})
	if t.grow(tickSize) {
		t.record.Waits = append(t.record.Waits, w)
	}
	return due
}

// sleep moves the clock instead of waiting.
func (t *tape) sleep(c *Call, subs []subscription, d time.Duration) (due bool) {
	if slices.ContainsFunc(subs, subscription.ready) {
		return false
	}
	if t.durable == nil && t.now+int64(d) >= t.record.Deadline && d > 0 { // a durable run has a deadline of its own
		c.abort(abi.Timeout, c.timeoutText())
	}
	t.passed(t.now + int64(d))
	return true
}

// repeat returns from a wait for requests as the recorded run did. If the guest now waits for something else, it gets
// its oldest request.
func (t *tape) repeat(c *Call, subs []subscription, d time.Duration) (due bool) {
	var w Wait
	if t.waitsBefore(t.calls) {
		w, t.waits = t.waits[0], t.waits[1:]
		t.wasDue = w.Due
		defer t.step(c)
	} else if t.repeating() { // another version of the guest may poll once more before it looks at its timers
		w.Due, t.wasDue = t.wasDue, false
		if at, ok := t.leftAfter(subs, d); ok { // the earlier run may have found its timer due without any poll
			w.At, w.Due = at, true
		}
	}
	t.passed(w.At)
	any := false
	for _, s := range subs {
		if s.request != nil && slices.Contains(w.Ready, s.request.id) {
			c.await(s.request)
		}
		any = any || s.ready()
	}
	if any || w.Due && d >= 0 {
		return w.Due && d >= 0
	}
	for _, s := range subs {
		if s.request != nil {
			c.await(s.request)
			return false
		}
	}
	return false
}

// leftAfter returns when an earlier run cancelled one of these requests, if the timer that is due in d came first. Once
// the clock is there, it returns false, so the guest cannot poll for ever.
func (t *tape) leftAfter(subs []subscription, d time.Duration) (at int64, ok bool) {
	for _, s := range subs {
		x := s.request
		if x == nil || !x.replayed || x.err == nil || x.err.Error() != errLeft.Error() { // a journal keeps only the text
			continue
		}
		if d >= 0 && x.at > t.now && x.at-t.now >= int64(d) {
			return x.at, true
		}
	}
	return 0, false
}

// do notes or replays a call that is not an HTTP request. op makes the call.
func (t *tape) do(c *Call, o OutsideCall, op func() ([]byte, error)) ([]byte, error) {
	m := t.ask(o)
	var known *Answer
	switch {
	case t.durable != nil:
		known = t.meet(c, &m, &o)
	case t.replay != nil:
		r := t.find(o)
		if r == nil && o.Name == "kv_get" {
			return nil, drivers.ErrNotFound
		}
		if r == nil {
			return nil, nil
		}
		if known = r.Answer; known == nil {
			c.abort(abi.Timeout, c.timeoutText())
		}
	}
	if known != nil {
		t.answer(c, m, *known)
		return known.Body, errorFrom(known.Error, known.Kind)
	}
	value, err := op()
	if c.stopCause() != "" || errors.Is(err, context.DeadlineExceeded) && time.Until(c.run.deadline) <= 0 {
		return value, err // the run ends here
	}
	a := Answer{Body: bytes.Clone(value)}
	a.Error, a.Kind = describeError(err)
	t.answer(c, m, a)
	return value, err
}

// tapedBucket notes or replays the operations on a bucket.
type tapedBucket struct {
	c *Call
	t *tape
	b drivers.Bucket // not used in a replay
}

// keyText returns how a record names a key. JSON can only hold text.
func keyText(key []byte) string {
	if utf8.Valid(key) {
		return string(key)
	}
	return strconv.QuoteToASCII(string(key))
}

func (b *tapedBucket) Get(ctx context.Context, key []byte) ([]byte, error) {
	return b.t.do(b.c, OutsideCall{Name: "kv_get", Target: keyText(key)}, func() ([]byte, error) { return b.b.Get(ctx, key) })
}

func (b *tapedBucket) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	_, err := b.t.do(b.c, OutsideCall{Name: "kv_put", Target: keyText(key), Body: value, TTL: ttl},
		func() ([]byte, error) { return nil, b.b.Put(ctx, key, value, ttl) })
	return err
}

func (b *tapedBucket) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	_, err := b.t.do(b.c, OutsideCall{Name: "kv_create", Target: keyText(key), Body: value, TTL: ttl},
		func() ([]byte, error) { return nil, b.b.Create(ctx, key, value, ttl) })
	return err
}

func (b *tapedBucket) Delete(ctx context.Context, key []byte) error {
	_, err := b.t.do(b.c, OutsideCall{Name: "kv_delete", Target: keyText(key)}, func() ([]byte, error) { return nil, b.b.Delete(ctx, key) })
	return err
}

// tapedOutbox notes or replays which messages were refused.
type tapedOutbox struct {
	t *tape
	o Outbox // may be nil
}

func (o *tapedOutbox) Check(queue string, m *drivers.Message) error {
	t := o.t
	n := t.checks
	t.checks++
	if t.replay != nil {
		for _, r := range t.replay.Refused {
			if r.Send == n {
				return errorFrom(r.Error, r.Kind)
			}
		}
		return nil
	}
	if o.o == nil {
		return nil
	}
	err := o.o.Check(queue, m)
	if err == nil {
		return nil
	}
	r := RefusedSend{Send: n}
	r.Error, r.Kind = describeError(err)
	t.note(Step{Refused: &r})
	if t.grow(tickSize) {
		t.record.Refused = append(t.record.Refused, r)
	}
	return err
}
