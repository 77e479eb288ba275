package host_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// OpenBucket implements drivers.KeyValue.
func (s shared) OpenBucket(ctx context.Context, o drivers.BucketOptions) (drivers.Bucket, error) {
	kv, ok := s.Driver.(drivers.KeyValue)
	if !ok {
		return nil, drivers.ErrUnsupported
	}
	return kv.OpenBucket(ctx, o)
}

// sending has a queue q whose handler sends messages to the queue out. Only the test reads out.
const sending = quick + `
[queues.out]
broker = "b"
handler = "absent"
[queues.other]
broker = "b"
handler = "absent"
[handlers.a]
send = ["q", "out", "other"]
kv = {}
timeout = "5s"
[handlers.b]
kv = { max_keys = 2 }
[handlers.c]
`

func (r *rig) installEffects(jobs ...string) {
	for _, job := range jobs {
		hosttest.Install(r.t, filepath.Join(r.dir, "plugins"), job, hosttest.Effects(r.t))
	}
}

// trap returns an operation that reads beyond the guest's memory.
func trap() string {
	b := []byte(hosttest.Op('s', "q x", 0, ""))
	copy(b[11:], "\xff\xff\xff\xff")
	return string(b)
}

// reader opens a queue for the test itself.
func (r *rig) reader(name string) drivers.Queue {
	r.t.Helper()
	q, err := r.driver.(*memdriver.Driver).Join("reader").OpenQueue(r.t.Context(), drivers.QueueOptions{Name: name, Lease: time.Hour})
	if err != nil {
		r.t.Fatal(err)
	}
	return q
}

func (r *rig) receive(q drivers.Queue, n int) []*drivers.Delivery {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), patience)
	defer cancel()
	var all []*drivers.Delivery
	for len(all) < n {
		ds, err := q.Receive(ctx, n-len(all))
		if err != nil {
			r.t.Fatalf("receive: %v after %d of %d", err, len(all), n)
		}
		all = append(all, ds...)
	}
	return all
}

// empty checks that a queue has no messages.
func (r *rig) empty(q drivers.Queue) {
	r.t.Helper()
	c, err := q.Counts(r.t.Context())
	if err != nil || c.Depth != 0 {
		r.t.Errorf("%d messages there, %v; want none", c.Depth, err)
	}
}

func TestFollowUps(t *testing.T) {
	r := newRig(t, sending)
	r.restless("no handler takes the follow-up messages")
	r.installEffects("a")
	h := r.start()
	out, other := r.reader("out"), r.reader("other")
	began := time.Now()
	id := h.send("a", hosttest.Op('s', "out first\nX: 1", 0, "one")+hosttest.Op('s', "other second\nDelay: 1s", 0, "two")+
		hosttest.Op('s', "out third\nKey: k\ntraceparent: its-own", 0, "")+hosttest.Op('s', "out third\nKey: k", 0, "dropped"),
		"traceparent", "00-abc-def-01", "Y", "the parent's")
	h.end(id)
	got := r.receive(out, 2)
	for i, want := range []drivers.Message{
		{ID: id + ".0", Job: "first", Payload: []byte("one"), Headers: drivers.Header{"X": {"1"}, "traceparent": {"00-abc-def-01"}}},
		{ID: id + ".2", Job: "third", Headers: drivers.Header{"traceparent": {"its-own"}, abi.HeaderKey: {"k"}}},
	} {
		d := got[i]
		want.Headers[abi.HeaderFollowUps] = []string{"249999"} // a quarter of what the first message may lead to
		want.Headers[tree.Header], want.Headers[tree.RootHeader] = d.Headers[tree.Header], got[0].Headers[tree.RootHeader]
		want.Headers[abi.HeaderParent], want.Headers[abi.HeaderID], want.Headers[abi.HeaderJob] = []string{id}, []string{want.ID}, []string{want.Job}
		if d.ID != want.ID || d.Job != want.Job || string(d.Payload) != string(want.Payload) || !reflect.DeepEqual(d.Headers, want.Headers) {
			t.Errorf("got %s %s %q %v, want %+v", d.ID, d.Job, d.Payload, d.Headers, want)
		}
	}
	d := r.receive(other, 1)[0]
	if d.ID != id+".1" || time.Since(began) < time.Second {
		t.Errorf("%s came after %s, want a second", d.ID, time.Since(began))
	}
	if c, err := out.Counts(t.Context()); err != nil || c.Depth != 2 {
		t.Errorf("%d messages, %v; the fourth has the third's key", c.Depth, err)
	}
}

// Ids from other producers may have characters that headers cannot have.
func TestFollowUpsOfOddIDs(t *testing.T) {
	r := newRig(t, sending)
	r.restless("no handler takes the follow-up messages")
	odd := map[string]string{" a\nb\x7f": "a_b_", "\xff\t": "__", "ä b": "ä b"}
	ids := slices.Sorted(maps.Keys(odd))
	r.with(stub{receive: func(ctx context.Context, q drivers.Queue, max int) ([]*drivers.Delivery, error) {
		ds, err := q.Receive(ctx, max)
		for _, d := range ds {
			d.ID = ids[d.Payload[len(d.Payload)-1]-'0']
			d.Headers["traceparent"] = []string{d.ID}
		}
		return ds, err
	}})
	r.installEffects("a")
	h := r.start()
	out := r.reader("out")
	for i, id := range ids {
		h.send("a", hosttest.Op('s', "out x", 0, strconv.Itoa(i)))
		if got := outcomes(h.end(id)); got != "success/acked" {
			t.Fatalf("%q: %s", id, got)
		}
		d := r.receive(out, 1)[0]
		if want := odd[id]; d.ID != want+".0" || d.Headers[abi.HeaderParent][0] != want || d.Headers["traceparent"][0] != want {
			t.Errorf("%q: its follow-up is %q, %v", id, d.ID, d.Headers)
		}
	}
}

// Follow-up messages are sent only if the run succeeds.
func TestFollowUpsOfFailures(t *testing.T) {
	r := newRig(t, sending)
	r.installEffects("a")
	h := r.start()
	send := hosttest.Op('s', "out never", 0, "")
	for name, payload := range map[string]string{
		"retry": send + hosttest.Op('r', "", 1, ""), "permanent": send + hosttest.Op('r', "", 12, ""),
		"reject": send + hosttest.Op('r', "", 13, ""), "delay, then permanent": send + hosttest.Op('t', "", 1, "") + hosttest.Op('r', "", 12, ""),
		"trap": send + trap(),
	} {
		rows := h.end(h.send("a", payload))
		if rows[len(rows)-1].Settlement == ledger.Acked {
			t.Errorf("%s: %s", name, outcomes(rows))
		}
	}
	r.empty(r.reader("out"))
}

// journal records the calls of a queue in order.
type journal struct {
	mu    sync.Mutex
	lines []string
}

func (j *journal) add(format string, args ...any) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lines = append(j.lines, fmt.Sprintf(format, args...))
}

func (j *journal) String() string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return strings.Join(j.lines, ", ")
}

// journaled is a queue that records sends, replies and settlements. before may return an error for a call.
type journaled struct {
	drivers.Queue
	drivers.DeadLetters
	j      *journal
	name   string
	before func(what string) error
}

func (q *journaled) ask(format string, args ...any) error {
	what := fmt.Sprintf(format, args...)
	if q.before != nil {
		if err := q.before(what); err != nil {
			q.j.add("%s: %v", what, err)
			return err
		}
	}
	q.j.add("%s", what)
	return nil
}

func (q *journaled) Send(ctx context.Context, ms []drivers.Message) []drivers.Sent {
	if q.name == "q" { // the test's own
		return q.Queue.Send(ctx, ms)
	}
	if err := q.ask("send %d to %s", len(ms), q.name); err != nil {
		return slices.Repeat([]drivers.Sent{{Err: err}}, len(ms))
	}
	return q.Queue.Send(ctx, ms)
}

func (q *journaled) Settle(ctx context.Context, ss []drivers.Settlement) []error {
	errs := make([]error, len(ss))
	for i, s := range ss {
		if errs[i] = q.ask("%s", s.Verdict); errs[i] == nil {
			errs[i] = q.Queue.Settle(ctx, ss[i:i+1])[0]
		}
	}
	return errs
}

func (q *journaled) Reply(ctx context.Context, d *drivers.Delivery, r drivers.Reply) error {
	if err := q.ask("reply %s %q", r.Outcome, r.Payload); err != nil {
		return err
	}
	return q.Queue.(drivers.Replier).Reply(ctx, d, r)
}

// journal records the calls of the rig's hosts.
func (r *rig) journal(before func(what string) error) *journal {
	j := &journal{}
	r.wrap = func(q drivers.Queue) drivers.Queue {
		return &journaled{Queue: q, DeadLetters: q.(drivers.DeadLetters), j: j, name: queueName(q), before: before}
	}
	return j
}

// queueName finds out the name of a memory queue from one of its errors.
func queueName(q drivers.Queue) string {
	_, err := q.Receive(context.Background(), 0)
	return strings.TrimSuffix(strings.TrimPrefix(err.Error(), "receive "), ": asked for 0 messages")
}

func TestOrderAtSuccess(t *testing.T) {
	r := newRig(t, sending)
	r.restless("no handler takes the follow-up messages")
	j := r.journal(nil)
	r.installEffects("a")
	h := r.start()
	h.end(h.send("a", hosttest.Op('s', "out x", 0, "")+hosttest.Op('s', "other x", 0, "")+hosttest.Op('s', "out x", 0, ""), abi.HeaderReplyTo, "memory:0"))
	want := `send 2 to out, send 1 to other, reply success "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00", ack`
	if got := j.String(); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// If a follow-up message cannot be sent, it is sent again. The message is acknowledged only afterwards.
func TestFollowUpsAreRetried(t *testing.T) {
	r := newRig(t, sending)
	r.restless("no handler takes the follow-up messages")
	var mu sync.Mutex
	refusals := 3
	j := r.journal(func(what string) error {
		mu.Lock()
		defer mu.Unlock()
		if strings.HasPrefix(what, "send 1 to other") && refusals > 0 {
			refusals--
			return errors.New("away")
		}
		return nil
	})
	r.installEffects("a")
	h := r.start()
	rows := h.end(h.send("a", hosttest.Op('s', "out x", 0, "")+hosttest.Op('s', "other x", 0, "")))
	want := "send 1 to out, send 1 to other: away, send 1 to other: away, send 1 to other: away, send 1 to other, ack"
	if got := j.String(); got != want || outcomes(rows) != "success/acked" {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// If the broker permanently refuses a follow-up message, the run counts as a failure.
func TestFollowUpsThatAreRefused(t *testing.T) {
	r := newRig(t, sending)
	j := r.journal(func(what string) error {
		if what == "send 1 to out" {
			return fmt.Errorf("out: %w", drivers.ErrInvalid)
		}
		return nil
	})
	r.installEffects("a")
	h := r.start()
	id := h.send("a", hosttest.Op('s', "out x", 0, ""))
	if got, want := outcomes(h.end(id)), "retry/retried retry/retried retry/dead"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if want := "max attempts (3) exhausted after failure 3: limit: message_send: x to queue out: out: invalid message"; h.dead(id).Reason != want {
		t.Errorf("reason %q, want %q", h.dead(id).Reason, want)
	}
	if strings.Contains(j.String(), "ack") {
		t.Errorf("acknowledged: %s", j)
	}
}

// If the broker of a follow-up message is closed, the message runs again without a spent attempt.
func TestFollowUpsWithoutBroker(t *testing.T) {
	r := newRig(t, sending)
	r.restless("no handler takes the follow-up messages")
	r.expectError("follow-up messages could not be sent")
	var mu sync.Mutex
	away := true
	r.journal(func(what string) error {
		mu.Lock()
		defer mu.Unlock()
		if away && strings.HasPrefix(what, "send") {
			away = false
			return drivers.ErrClosed
		}
		return nil
	})
	r.installEffects("a")
	h := r.start()
	rows := h.end(h.send("a", hosttest.Op('s', "out x", 0, "")))
	if got, want := outcomes(rows), "interrupted/retried success/acked"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if !strings.Contains(rows[0].Error, "message_send: x to queue out: closed") {
		t.Errorf("error %q", rows[0].Error)
	}
	if ds := r.receive(r.reader("out"), 1); ds[0].Headers[abi.HeaderParent][0] != rows[0].ID {
		t.Errorf("%+v", ds[0])
	}
}

// waiting is a broker that does not answer when a bucket is opened.
type waiting struct{ drivers.Driver }

func (w waiting) OpenBucket(ctx context.Context, _ drivers.BucketOptions) (drivers.Bucket, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// After a lost lease no follow-up messages are sent, because another worker sends them.
func TestFollowUpsOfALostLease(t *testing.T) {
	t.Parallel()
	r := newRig(t, sending+"[results]\nkeep = \"off\"\n") // the send would wait for the bucket
	r.restless("the broker keeps the lease that the host takes for lost")
	r.driver = waiting{r.driver}
	var loses atomic.Bool
	r.with(stub{lease: 300 * time.Millisecond, renew: func(_ context.Context, _ drivers.Queue, ds []*drivers.Delivery) []error {
		if !loses.Load() {
			return make([]error, len(ds))
		}
		return fail(len(ds), drivers.ErrLeaseLost)
	}})
	r.installEffects("a")
	h := r.start()
	id := h.send("a", hosttest.Op('s', "out x", 0, "")+hosttest.Op('g', "k", 0, ""))
	hosttest.Eventually(t, patience, "a run", func() bool {
		ws, err := h.Waiting(t.Context(), ledger.Filter{ID: id})
		return err == nil && len(ws) == 1 && ws[0].Why == worker.WhyRunning
	})
	loses.Store(true)
	var rows []ledger.Row
	hosttest.Eventually(t, patience, "the run to end", func() bool { rows = h.history(id); return len(rows) > 0 })
	if rows[0].Outcome != "lease-lost" {
		t.Errorf("%+v", rows)
	}
	r.driver = r.driver.(waiting).Driver
	r.empty(r.reader("out"))
}

func TestReplies(t *testing.T) {
	r := newRig(t, strings.Replace(sending, "[handlers.a]", "[handlers.a]\npayload = \"1KiB\"", 1)+"\n[queues.tries]\nbroker = \"b\"\nunknown_job = { wait = \"10ms\", tries = 1 }\nretry = {}\n")
	r.installEffects("a", "c")
	h := r.start()
	i, err := r.driver.(drivers.Inboxes).OpenInbox(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { i.Close() })
	ret := func(n int64) string { return hosttest.Op('r', "", n, "") }
	for _, tt := range []struct{ name, queue, job, payload, outcome, text string }{
		{"success", "q", "a", hosttest.Op('g', "absent", 0, ""), "success", "\xff\xff\xff\xff"},
		{"permanent", "q", "a", ret(12), "permanent", "permanent"},
		{"retries spent", "q", "a", ret(1), "retry", "max attempts (3) exhausted after failure 3: retry"},
		{"reject", "q", "a", ret(13), "reject", ""},
		{"delay first", "q", "a", hosttest.Op('t', "", 2, ""), "success", "\x02\x00\x00\x00"},
		{"trap", "q", "a", trap(), "retry", "max attempts (3) exhausted after failure 3: trap"},
		{"unrun", "q", "a", strings.Repeat("x", 2000), "permanent", "payload of 2000 bytes is over the limit of 1024"},
		{"no handler", "tries", "absent", "", "permanent", "absent"},
	} {
		m := drivers.Message{Job: tt.job, Payload: []byte(tt.payload), Headers: drivers.Header{abi.HeaderReplyTo: {i.Address()}}}
		sent, err := h.Send(t.Context(), tt.queue, []drivers.Message{m})
		if err = errors.Join(err, drivers.FirstError(sent)); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		got, err := i.Next(ctx)
		cancel()
		if err != nil || got.ID != sent[0].ID || got.Outcome != tt.outcome || !strings.Contains(string(got.Payload), tt.text) {
			t.Errorf("%s: %+v %q, %v; want %s %q", tt.name, got, got.Payload, err, tt.outcome, tt.text)
		}
	}
}

// A reply that fails does not stop the settlement. The reply about a failure is sent after the settlement.
func TestRepliesInTrouble(t *testing.T) {
	r := newRig(t, sending)
	var mu sync.Mutex
	settled := 0
	j := r.journal(func(what string) error {
		mu.Lock()
		defer mu.Unlock()
		switch {
		case strings.HasPrefix(what, "reply"):
			return fmt.Errorf("no such address: %w", drivers.ErrInvalid)
		case what == "dead":
			if settled++; settled <= 2 {
				return errors.New("away")
			}
		}
		return nil
	})
	r.installEffects("a")
	h := r.start()
	rows := h.end(h.send("a", "", abi.HeaderReplyTo, "nonsense"))
	if outcomes(rows) != "success/acked" {
		t.Errorf("%+v", rows)
	}
	h.end(h.send("a", hosttest.Op('r', "", 12, ""), abi.HeaderReplyTo, "nonsense"))
	want := `reply success "": no such address: invalid message, ack, dead: away, dead: away, dead, reply permanent "permanent": no such address: invalid message`
	if got := j.String(); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// stuck is a queue whose Reply returns only when ctx ends.
type stuck struct{ *journaled }

func (q stuck) Reply(ctx context.Context, _ *drivers.Delivery, _ drivers.Reply) error {
	<-ctx.Done()
	return ctx.Err()
}

// Slow replies delay other settlements only briefly.
func TestStuckReplies(t *testing.T) {
	r := newRig(t, sending)
	r.wrap = func(q drivers.Queue) drivers.Queue {
		return stuck{&journaled{Queue: q, DeadLetters: q.(drivers.DeadLetters), j: &journal{}, name: queueName(q)}}
	}
	r.installEffects("a")
	h := r.start()
	var ids []string
	for range 40 {
		ids = append(ids, h.send("a", hosttest.Op('r', "", 12, ""), abi.HeaderReplyTo, "memory:0"))
	}
	deadline := time.Now().Add(patience)
	for _, id := range ids {
		if got := outcomes(h.end(id)); got != "permanent/dead" || time.Now().After(deadline) {
			t.Fatalf("%s: %s, %s too late", id, got, time.Since(deadline))
		}
	}
}

func codes(t *testing.T, rows []ledger.Row) []int32 {
	t.Helper()
	return hosttest.Results(rows[len(rows)-1].Result)
}

func TestValues(t *testing.T) {
	r := newRig(t, sending+"[queues.second]\nbroker = \"b\"\nretry = {}\n")
	r.installEffects("a", "b", "c")
	h := r.start()
	run := func(job string, ops ...string) []int32 { return codes(t, h.end(h.send(job, strings.Join(ops, "")))) }
	op := hosttest.Op
	for i, tt := range []struct {
		got, want []int32
	}{
		{run("a", op('c', "k", 0, "v"), op('c', "k", 0, "w"), op('p', "l", 0, "")), []int32{0, 1, 0}},
		{run("a", op('c', "k", 0, "w")), []int32{1}},
		// Each handler has its own values and quota.
		{run("b", op('g', "k", 0, ""), op('c', "k", 0, ""), op('c', "l", 0, ""), op('c', "m", 0, "")), []int32{-1, 0, 0, -3}},
		// A handler without kv has no values.
		{run("c", op('g', "k", 0, ""), op('p', "k", 0, ""), op('c', "k", 0, ""), op('d', "k", 0, "")), []int32{-2, -2, -2, -2}},
		{run("a", op('d', "k", 0, ""), op('d', "k", 0, ""), op('g', "k", 0, "")), []int32{0, -1, -1}},
	} {
		if !slices.Equal(tt.got, tt.want) {
			t.Errorf("%d: %v, want %v", i, tt.got, tt.want)
		}
	}
	// Another host sees the same values. After a reload the new quota applies.
	h.stop()
	again := r.start()
	if got := codes(t, again.end(again.send("a", op('c', "l", 0, "")))); !slices.Equal(got, []int32{1}) {
		t.Errorf("after a restart: %v", got)
	}
	r.config = strings.Replace(r.config, "max_keys = 2", "max_keys = 3", 1)
	if _, restart, errs := again.Reload(t.Context(), r.parse()); len(restart) > 0 || len(errs) > 0 {
		t.Fatalf("reload: %v, %v", restart, errs)
	}
	if got := codes(t, again.end(again.send("b", op('c', "m", 0, "")+op('c', "n", 0, "")))); !slices.Equal(got, []int32{0, -3}) {
		t.Errorf("after the reload: %v", got)
	}
}

// If the broker cannot store values, kv calls return that they are not granted.
func TestValuesWithoutKeyValue(t *testing.T) {
	r := newRig(t, sending)
	r.restless("the broker lacks the buckets that its kind promises", resttest.Cohorts)
	r.driver = struct{ drivers.Driver }{r.driver}
	r.installEffects("a")
	h := r.start()
	if got := codes(t, h.end(h.send("a", hosttest.Op('g', "k", 0, "")))); !slices.Equal(got, []int32{abi.ErrNotGranted}) {
		t.Errorf("got %v", got)
	}
}

// A message keeps its state over delays. The next message starts without state.
func TestStateCountsDelays(t *testing.T) {
	r := newRig(t, sending)
	r.installEffects("c")
	h := r.start()
	for range 2 {
		rows := h.end(h.send("c", hosttest.Op('t', "", 5, "")))
		if got := codes(t, rows); !slices.Equal(got, []int32{5}) || len(rows) != 6 {
			t.Errorf("counted %v in %d runs", got, len(rows))
		}
	}
}

// A handler that sends messages to itself stops at some point, because all follow-ups of a message share one limit.
func TestFollowUpsHaveABound(t *testing.T) {
	r := newRig(t, strings.Replace(sending, "[handlers.a]", "[handlers.a]\nsend_total = 10", 1))
	r.restless("no handler takes the follow-up messages")
	r.config = "on_dead = \"out/died\"\nevents = \"other\"\n" + r.config
	r.installEffects("a")
	h := r.start()
	three := func(job, payload string) string { return strings.Repeat(hosttest.Op('s', "q "+job, 0, payload), 3) }
	id := h.send("a", three("a", strings.Repeat(three("a", ""), 3)))
	for i := range 3 {
		child := id + "." + strconv.Itoa(i)
		h.end(child)
		if l := h.dead(child); !strings.Contains(l.Reason, "9 messages, but only 7 more may follow from this one") {
			t.Errorf("%s died of %q", child, l.Reason)
		}
	}
	for _, name := range []string{"out", "other"} { // events and dead letters share the limit too
		q, err := r.driver.OpenQueue(t.Context(), drivers.QueueOptions{Name: name})
		if err != nil {
			t.Fatal(err)
		}
		ds, err := q.Receive(t.Context(), 1)
		if err != nil || ds[0].Headers.Count(abi.HeaderFollowUps) != 2 || ds[0].Headers[tree.Header] == nil {
			t.Errorf("queue %s: %v, %v", name, ds, err)
		}
	}
}

// The messages of a large page can still send their own.
func TestFollowUpsOfALargePage(t *testing.T) {
	r := newRig(t, strings.Replace(sending, "[handlers.b]", "[handlers.b]\nsend = [\"q\"]", 1))
	r.installEffects("a", "b", "c")
	h := r.start()
	h.end(h.send("b", ""))
	leaf := hosttest.Op('s', "q c", 0, "")
	id := h.send("a", hosttest.Op('s', "q b", 0, leaf)+strings.Repeat(leaf, 1000)+hosttest.Op('s', "q a", 0, ""))
	if got := outcomes(h.end(id + ".0")); got != "success/acked" {
		t.Errorf("the first message of the page ended with %s, want a success", got)
	}
}
