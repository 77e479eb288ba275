package redisdriver

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

// Hosted servers charge for each command, also inside a script. These tests count the commands of an idle driver as the server does.

// metered is a driver whose clean-up runs only when the test calls it.
type metered struct {
	*Driver
	t *testing.T
}

func openMetered(t *testing.T, o Options) metered {
	t.Helper()
	t.Parallel()
	o.URL, o.ReapEvery = redistest.Start(t, "appendonly no").URL, time.Hour
	d, err := Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { queuetest.Close(t, d) })
	return metered{d, t}
}

func (m metered) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m metered) raw(args ...any) { m.t.Helper(); m.check(m.rdb.Do(m.t.Context(), args...).Err()) }

var commandCalls = regexp.MustCompile(`cmdstat_([a-z]+)[^:]*:calls=(\d+)`)

// calls returns how often the server has run each command, without the commands that only keep connections open.
func (m metered) calls() map[string]int {
	m.t.Helper()
	text, err := m.rdb.Info(m.t.Context(), "commandstats").Result()
	m.check(err)
	all := map[string]int{}
	for _, found := range commandCalls.FindAllStringSubmatch(text, -1) {
		n, err := strconv.Atoi(found[2])
		m.check(err)
		all[found[1]] += n
	}
	for _, name := range []string{"info", "config", "ping", "hello", "client", "subscribe"} {
		delete(all, name)
	}
	return all
}

func (m metered) cost(do func()) (commands int) {
	m.t.Helper()
	m.raw("config", "resetstat")
	do()
	for _, n := range m.calls() {
		commands += n
	}
	return commands
}

func (m metered) queue(name string) *queue {
	return queuetest.Open(m.t, m.Driver, drivers.QueueOptions{Name: name}).(*queue)
}

func (m metered) bucket(name string) *bucket {
	m.t.Helper()
	b, err := m.OpenBucket(m.t.Context(), drivers.BucketOptions{Name: name})
	m.check(err)
	return b.(*bucket)
}

// poll makes one request as Receive does.
func (m metered) poll(q *queue, quiet *outlook) *request {
	m.t.Helper()
	r := q.begin(1, quiet)
	<-r.done
	m.check(r.err)
	return r
}

func delayedMessages(n int) (ms []drivers.Message) {
	for i := range n {
		ms = append(ms, drivers.Message{ID: strconv.Itoa(i), NotBefore: time.Now().Add(time.Hour)})
	}
	return ms
}

// A producer need not publish a wake-up, so the cheap poll must find everything that the script finds.
func TestPollOfAQuietQueue(t *testing.T) {
	m := openMetered(t, Options{NoWake: true})
	for delayed, want := range map[int]int{0: 1, 500: 3} {
		for name, arrival := range map[string][]any{"ready": {"rpush", "m"}, "delayed": {"zadd", 1, "m"}, "lease": {"zadd", 1, "m"}} {
			q := m.queue(fmt.Sprint(name, delayed))
			if delayed > 0 {
				queuetest.Send(t, q, delayedMessages(delayed)...)
			}
			r := m.poll(q, nil)
			first := r.next
			if cost := m.cost(func() { r = m.poll(q, &r.next) }); cost != want || r.next != first {
				t.Errorf("with %d delayed messages, a poll costs %d commands, want %d; its outlook is %v, want %v", delayed, cost, want, r.next, first)
			}
			m.raw("hset", q.prefix+":m:m", "job", "job", "payload", "")
			m.raw(append([]any{arrival[0], q.prefix + ":" + name}, arrival[1:]...)...)
			if got := m.poll(q, &r.next).ds; len(got) != 1 {
				t.Errorf("with %d delayed messages, a poll finds %d messages in :%s, want 1", delayed, len(got), name)
			}
		}
	}
}

func TestWaitingReceivePollsCheaply(t *testing.T) {
	m := openMetered(t, Options{})
	q := m.queue("q")
	m.raw("config", "resetstat")
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		_, err := q.Receive(ctx, 1)
		ended <- err
	}()
	queuetest.Eventually(t, "two cheap polls", func() bool { return m.calls()["exists"] >= 2 })
	stop()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Errorf("Receive() = %v, want that it was cancelled", err)
	}
	if calls := m.calls(); calls["evalsha"] > 1+calls["exists"]/(fullPollEvery-1) {
		t.Errorf("the script has run too often: %v", calls)
	}
}

// A message that is pushed, or that becomes due, waits neither for a poll nor for the round trip of a cheap one.
func TestExpectedMessagesGetTheScriptAtOnce(t *testing.T) {
	m := openMetered(t, Options{})
	q := m.queue("q")
	channel := q.prefix + ":wake"
	queuetest.Eventually(t, "the subscription", func() bool {
		n, err := m.rdb.PubSubNumSub(t.Context(), channel).Result()
		m.check(err)
		return n[channel] == 1
	})
	if q.sleep(t.Context(), &request{next: outlook{at: time.Now(), score: 1}}) {
		t.Error("a message is due, but the next request is only a poll")
	}
	r := m.poll(q, nil)
	queuetest.SendIDs(t, q, "m")
	queuetest.Eventually(t, "the wake-up", func() bool { return len(q.wake) == 1 })
	if q.sleep(t.Context(), r) {
		t.Error("the worker was woken, but its next request is only a poll")
	}
}

func TestSearchForOrphansPassesOverDelayedMessages(t *testing.T) {
	m := openMetered(t, Options{NoWake: true})
	costs := map[int]int{}
	for _, n := range []int{10, 500} {
		q := m.queue(fmt.Sprint("q", n))
		queuetest.Send(t, q, delayedMessages(n)...)
		ids, err := m.rdb.ZRange(t.Context(), q.prefix+":delayed", 0, -1).Result()
		m.check(err)
		m.check(m.rdb.ZRem(t.Context(), q.prefix+":delayed", ids[n/2]).Err())
		costs[n] = m.cost(func() {
			found, err := (&search{scope: q.scope}).orphans(t.Context(), "look", ids)
			if err != nil || len(found) != 1 || found[0] != ids[n/2] {
				t.Errorf("orphans() = %v, %v; want only %s", found, err, ids[n/2])
			}
		})
	}
	if costs[10] != costs[500] {
		t.Errorf("the commands by the number of delayed messages are %v, want the same", costs)
	}
}

func TestCostOfReads(t *testing.T) {
	m := openMetered(t, Options{NoWake: true})
	b := m.bucket("b")
	m.check(b.Put(t.Context(), []byte("lasts"), []byte("v"), 0))
	m.check(b.Put(t.Context(), []byte("expires"), []byte("v"), time.Hour))
	reads := map[string]func(context.Context, []byte) ([]byte, error){"Get": b.Get, "Peek": b.Peek}
	for _, tc := range []struct {
		read, key, value string
		err              error
		cost             int
	}{
		{"Get", "missing", "", drivers.ErrNotFound, 2}, {"Get", "lasts", "v", nil, 3}, {"Get", "expires", "v", nil, 4},
		{"Peek", "missing", "", drivers.ErrNotFound, 1}, {"Peek", "lasts", "v", nil, 1},
	} {
		var value []byte
		var err error
		cost := m.cost(func() { value, err = reads[tc.read](t.Context(), []byte(tc.key)) })
		if string(value) != tc.value || !errors.Is(err, tc.err) || cost != tc.cost {
			t.Errorf("%s(%s) = %q, %v in %d commands; want %q, %v in %d", tc.read, tc.key, value, err, cost, tc.value, tc.err, tc.cost)
		}
	}
}

func TestPurgeCostsTheSameWithManyBuckets(t *testing.T) {
	m := openMetered(t, Options{NoWake: true})
	var buckets []*bucket
	costs := map[int]int{}
	for _, n := range []int{10, 200} {
		for len(buckets) < n {
			b := m.bucket(fmt.Sprint("b", len(buckets)))
			m.check(b.Put(t.Context(), []byte("k"), []byte("v"), time.Hour))
			buckets = append(buckets, b)
		}
		m.purgeOnce()
		costs[n] = m.cost(func() { m.purgeOnce() })
	}
	if costs[10] != costs[200] {
		t.Errorf("the commands by the number of buckets are %v, want the same", costs)
	}
	holds := func(b *bucket) int {
		size, err := b.Size(t.Context())
		m.check(err)
		return size.Keys
	}

	// The bucket whose turn is furthest away is purged as soon as a value of this host has expired.
	own := buckets[0]
	m.check(own.Put(t.Context(), []byte("short"), []byte("v"), 50*time.Millisecond))
	m.purgeOnce()
	queuetest.Eventually(t, "the bucket is due", func() bool { return holds(own) == 1 || own.purgeAt.Load() <= time.Now().UnixMilli() })
	queuetest.Eventually(t, "the value has expired", func() bool {
		_, err := own.Get(t.Context(), []byte("short"))
		return errors.Is(err, drivers.ErrNotFound)
	})
	if m.purgeOnce(); holds(own) != 1 {
		t.Error("the expired value of this host is still there")
	}

	// The values of other hosts go in turn.
	for _, b := range buckets {
		m.raw("zadd", b.keys[1], 1, "k")
	}
	for range len(buckets) / purgesInTurn {
		m.purgeOnce()
	}
	for _, b := range buckets {
		if holds(b) != 0 {
			t.Fatalf("bucket %s has had no turn", b.o.Name)
		}
	}
}
