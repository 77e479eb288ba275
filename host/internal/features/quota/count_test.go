package quota

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

var errDown = errors.New("the store is down")

func inBubble(t *testing.T, test func(*testing.T, fleet)) {
	synctest.Test(t, func(t *testing.T) { test(t, newFleet(t)) })
}

func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// start runs a loop of a host until the test ends, or stop is called.
func start(t *testing.T, loop func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { loop(ctx) })
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	synctest.Wait()
	return stop
}

func (f fleet) run(q *Quota) (stop func()) {
	return start(f.T, func(ctx context.Context) {
		if err := q.run(ctx); err != nil {
			f.T.Error(err)
		}
	})
}

func (f fleet) stored() entry {
	return checktest.Must(decode(checktest.Must(cas.Read(f.T.Context(), f.bucket, []byte("q")))(f.T)))(f.T)
}

func (f fleet) store(e entry) {
	checktest.OK(f.T, "Put()", f.bucket.Put(f.T.Context(), []byte("q"), checktest.Must(json.Marshal(e))(f.T), 0))
}

func add(q *Quota, n int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.add("q", "eve", n, 1600)
}

func TestLargeChangesAreSharedAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, f fleet) {
		q := f.host("a")
		q.senders[step{"job", 0}] = true
		stop := f.run(q)
		for _, tc := range []struct {
			add  int64
			wait time.Duration
			want int64
		}{
			{99, time.Second, 0}, {1, 19 * time.Millisecond, 0}, {0, time.Millisecond, 100},
			{-99, time.Second, 100}, {-1, time.Second, 0}, {5, 2 * time.Second, 5},
		} {
			if tc.add != 0 {
				add(q, tc.add)
			}
			pass(tc.wait)
			checktest.Equal(t, fmt.Sprintf("the stored bytes after %+v", tc), f.stored().Bytes["eve"], tc.want)
		}
		add(q, 2)
		stop()
		checktest.Equal(t, "the entry after the stop", string(checktest.Must(f.bucket.Get(t.Context(), []byte("q")))(t)),
			`{"format":1,"bytes":{"eve":7}}`)
		checktest.Equal(t, "the remembered senders", len(q.senders), 0)
		f.Log.Expect(t, "")
	})
}

func TestStoreThatFailsIsAskedRarely(t *testing.T) {
	inBubble(t, func(t *testing.T, f fleet) {
		q := f.host("a")
		f.bucket.Fail(errDown)
		stop := f.run(q)
		f.Log.Expect(t, "could not share the waiting bytes")
		pass(11 * time.Second)
		f.Log.Expect(t, "")
		f.bucket.Fail(nil)
		add(q, 1000)
		pass(3 * time.Second)
		checktest.Equal(t, "the bytes before the next round", f.stored().Bytes, bytesOf{})
		pass(time.Second)
		checktest.Equal(t, "the bytes after it", f.stored().Bytes, bytesOf{"eve": 1000})
		pass(time.Second)
		f.bucket.Fail(errDown)
		stop()
		f.Log.Expect(t, "could not store the last waiting bytes")
	})
}

func TestEntryIsWrittenOnlyForAChange(t *testing.T) {
	f := newFleet(t)
	q := f.host("a")
	f.share(q)
	checktest.Equal(t, "the entry without a change", checktest.Must(cas.Read(t.Context(), f.bucket, []byte("q")))(t), nil)
	for i := range maxCustomers + 1 {
		q.add("q", fmt.Sprint(i), -int64(i+1), unit)
	}
	f.share(q)
	checktest.Equal(t, "the customers, and the bytes of the smallest",
		[]int64{int64(len(f.stored().Bytes)), f.stored().Bytes["0"]}, []int64{4000, 0})
	checktest.Equal(t, "the customers that have bytes waiting", q.Waiting(), map[string]int64{})

	f.store(entry{Format: 2})
	checktest.Equal(t, "the error for a newer entry", fmt.Sprint(q.exchangeAll(t.Context())),
		"the count has format 2, which needs a newer guesthand")
	f.Config.Plans = nil
	checktest.OK(t, "the exchange without plans", q.exchangeAll(t.Context()))
}

func TestBytesCountDuringTheirExchange(t *testing.T) {
	f := newFleet(t)
	q := f.host("a")
	q.counts["other"] = newCount("other", f.bucket)
	q.add("other", "eve", -100, unit) // it does not lower the count of another queue
	add(q, 1)
	f.share(q)
	add(q, 2)
	checktest.OK(t, "the exchange", q.exchange(t.Context(), q.counts["q"], func(*entry) bool {
		add(q, 4)
		checktest.Equal(t, "the bytes meanwhile", q.Waiting(), map[string]int64{"eve": 7})
		return false
	}))
	checktest.Equal(t, "the bytes afterwards", q.Waiting(), map[string]int64{"eve": 7})
}

// gauge is the bucket by which a broker tells its capacity.
type gauge struct {
	maximum int64
	err     error
}

func (g gauge) Size(context.Context) (drivers.BucketSize, error) {
	return drivers.BucketSize{MaxBytes: g.maximum}, g.err
}

func TestDefaultBoundFollowsTheSmallestBroker(t *testing.T) {
	q := newFleet(t).host("a")
	checktest.Equal(t, "the bound at the start", q.Bound("plain"), 256<<20)
	for _, tc := range []struct {
		a, b gauge
		err  error
		want int64
	}{
		{gauge{maximum: 8 << 20}, gauge{maximum: 4 << 20}, nil, 2 << 20},
		{gauge{maximum: 1 << 20}, gauge{err: errDown}, errDown, 2 << 20},
		{gauge{maximum: 1 << 30}, gauge{err: drivers.ErrUnsupported}, nil, 256 << 20},
	} {
		q.gauges = map[string]drivers.Sizer{"a": tc.a, "b": tc.b}
		checktest.Equal(t, "measure()", q.measure(t.Context()), tc.err)
		checktest.Equal(t, fmt.Sprintf("the bounds with %+v", tc), []int64{q.Bound("plain"), q.Bound("basic")}, []int64{tc.want, 10 * unit})
	}
}

func TestOneHostTakesACensusEveryThirtySeconds(t *testing.T) {
	inBubble(t, func(t *testing.T, f fleet) {
		killed, a := f.host("killed"), f.host("a")
		a.gauges["b"] = gauge{maximum: 2 << 20}
		start(t, a.serve)
		checktest.Equal(t, "the default bound", a.Bound("plain"), 1<<20)
		pass(time.Second)
		start(t, f.host("b").serve)
		f.send(killed, 2, drivers.Message{Job: "job"})
		pass(28 * time.Second)
		f.counts("before the census", a, "map[]")
		pass(3 * time.Second)
		f.counts("after it", a, "map[eve:2]")
		checktest.Equal(t, "the counter and the time of the next one", []any{f.stored().Counter, time.Until(f.stored().Next)},
			[]any{"a", 28 * time.Second})
		f.Log.Expect(t, "")
		f.bucket.Fail(errDown)
		pass(10 * time.Second)
		f.Log.Expect(t, "could not count the waiting bytes")
	})
}

func TestCensusIgnoresAClockThatIsFarAhead(t *testing.T) {
	for ahead, want := range map[time.Duration]string{time.Hour: "ahead", time.Hour + 1: "a"} {
		inBubble(t, func(t *testing.T, f fleet) {
			a := f.host("a")
			f.store(entry{Bytes: bytesOf{"eve": 5}, Counter: "ahead", Next: time.Now().Add(ahead)})
			checktest.OK(t, "the census", a.census(t.Context(), a.counts["q"]))
			checktest.Equal(t, "the counter, and whether its bytes stay", []any{f.stored().Counter, len(f.stored().Bytes) > 0},
				[]any{want, want != "a"})
		})
	}
}

// slowList lists one message on each page, and calls a function before each.
type slowList struct {
	drivers.Queue
	drivers.Lister
	before func() error
}

func (q slowList) ListWaiting(ctx context.Context, o drivers.ListOptions) (drivers.Page, error) {
	if err := q.before(); err != nil {
		return drivers.Page{}, err
	}
	o.Limit = 1
	return q.Queue.(drivers.Lister).ListWaiting(ctx, o)
}

func TestLongCensus(t *testing.T) {
	for _, event := range []string{"nothing", "a send", "a takeover", "an error"} {
		inBubble(t, func(t *testing.T, f fleet) {
			a, began := f.host("a"), time.Now()
			f.send(f.host("killed"), 6, drivers.Message{Job: "job"})
			add(a, 3*unit)
			f.Queues["q"] = slowList{Queue: f.Queues["q"], before: func() error {
				time.Sleep(6 * time.Second)
				if left := time.Until(f.stored().Next); left < 18*time.Second && event == "nothing" {
					t.Errorf("another host may begin a census in %s", left)
				}
				switch first := time.Since(began) == 6*time.Second; {
				case first && event == "a send":
					add(a, unit)
				case first && event == "a takeover":
					f.store(entry{Bytes: bytesOf{"eve": unit}, Counter: "b"})
				case event == "an error":
					return errDown
				}
				return nil
			}}
			err := a.census(t.Context(), a.counts["q"])
			checktest.Equal(t, "the census has failed", errors.Is(err, errDown), event == "an error")
			checktest.Equal(t, "the units after "+event, f.stored().Bytes["eve"]/unit,
				map[string]int64{"nothing": 6, "a send": 7, "a takeover": 1, "an error": 3}[event])
			if event == "nothing" {
				checktest.Equal(t, "the rest", time.Until(f.stored().Next), 50*time.Since(began))
			}
		})
	}
}

func TestCensusOfAQueueThatCannotBeListed(t *testing.T) {
	f := newFleet(t)
	a := f.host("a")
	f.send(f.host("killed"), 1, drivers.Message{Job: "other"})
	f.Queues["q"] = struct{ drivers.Queue }{f.Queues["q"]}
	add(a, 3*unit)
	checktest.OK(t, "the census", a.census(t.Context(), a.counts["q"]))
	f.counts("the counts", a, "map[eve:3]")
	checktest.Equal(t, "the count without a bound for payloads", withinDepth(bytesOf{"eve": 1 << 30}, 1, 0), bytesOf{"eve": 1 << 30})
}

func TestUnchangedBacklogIsListedRarely(t *testing.T) {
	const backlog = 100
	inBubble(t, func(t *testing.T, f fleet) {
		a, queue, pages := f.host("a"), f.Queues["q"], 0
		delay := func(n int) {
			for range n {
				sent := queue.Send(t.Context(), []drivers.Message{{Job: "job", Payload: payload, NotBefore: time.Now().Add(24 * time.Hour)}})
				checktest.OK(t, "the send", drivers.FirstError(sent))
			}
		}
		f.Queues["q"] = slowList{Queue: queue, before: func() error { pages++; return nil }}
		census := func(what string, after time.Duration, lists bool, want string) {
			t.Helper()
			pages = 0
			pass(after)
			checktest.OK(t, what, a.census(t.Context(), a.counts["q"]))
			checktest.Equal(t, what+" lists the queue", pages > 0, lists)
			f.counts(what, a, want)
		}
		delay(backlog)
		census("the first census", 0, true, "map[eve:100]")
		census("a census without a change", censusEvery, false, "map[eve:100]")
		delay(1)
		census("a census after a send that no host has counted", censusEvery, true, "map[eve:101]")
		add(a, unit)
		census("a census of a wrong count", censusEvery, true, "map[eve:101]")
		census("a census just before the listing is too old", backlog*trustPerMessage, false, "map[eve:101]")
		census("the next census", censusEvery, true, "map[eve:101]")
	})
}
