package schedules

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/quota"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/problems"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

var errDown = errors.New("the store is down")

// inBubble is inWorld for a test that needs the bubble's own t.
func inBubble(t *testing.T, test func(*testing.T, *world)) {
	inWorld(t, func(w *world) { test(w.t, w) })
}

func (w *world) second(n int) time.Time { return w.began.Add(time.Duration(n) * time.Second).UTC() }

func (w *world) entry(name string) *entry {
	w.t.Helper()
	return checktest.Must(readEntry(w.t.Context(), w.bucket, name))(w.t)
}

// watched counts the reads of each key, and fails the calls that its fault refuses.
type watched struct {
	feature.Bucket
	mu    sync.Mutex
	reads map[string]int
	fault func(call, key string) error
}

// watch must come before the hosts.
func (w *world) watch() *watched {
	b := &watched{Bucket: w.bucket, reads: map[string]int{}}
	w.bucket = b
	return b
}

// fail makes one kind of call fail for one key. With a nil error, all calls work.
func (b *watched) fail(call, key string, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.fault = func(c, k string) error { return map[bool]error{true: err}[c == call && k == key] }
}

func (b *watched) note(call string, key []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if call == "Get" {
		b.reads[string(key)]++
	}
	if b.fault == nil {
		return nil
	}
	return b.fault(call, string(key))
}

// readsOf returns how often a key was read since the last call.
func (b *watched) readsOf(key string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer delete(b.reads, key)
	return b.reads[key]
}

func (b *watched) Get(ctx context.Context, key []byte) ([]byte, error) {
	if err := b.note("Get", key); err != nil {
		return nil, err
	}
	return b.Bucket.Get(ctx, key)
}

func (b *watched) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	if err := b.note("Replace", key); err != nil {
		return err
	}
	return b.Bucket.Replace(ctx, key, old, value, ttl)
}

func (b *watched) Delete(ctx context.Context, key []byte) error {
	if err := b.note("Delete", key); err != nil {
		return err
	}
	return b.Bucket.Delete(ctx, key)
}

func (b *watched) ListKeys(ctx context.Context, prefix []byte, after string, _ int) ([][]byte, string, error) {
	if err := b.note("ListKeys", nil); err != nil {
		return nil, "", err
	}
	return b.Bucket.ListKeys(ctx, prefix, after, 2)
}

func TestOnlyDueSchedulesAreTakenAndOnlyOnce(t *testing.T) {
	now := time.Now()
	due := &slot{next: now}
	s := &store{slots: map[string]*slot{"due": due, "later": {next: now.Add(1)}, "never": {}}}
	checktest.Equal(t, "takeDue()", s.takeDue(now), []*slot{due})
	checktest.Equal(t, "takeDue() while the schedule is running", s.takeDue(now), nil)
}

func TestHostWaitsForItsOwnSlowSend(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		b := w.watch()
		w.do(w.idle(), set, "s", `"every":"10s"`)
		w.onSend = func() { time.Sleep(8 * time.Second) }
		w.start()
		w.until(10.5)
		b.readsOf("schedule/s")
		w.until(17.5)
		checktest.Equal(t, "the reads during the send", b.readsOf("schedule/s"), 0)
		w.until(21)
		w.hasSent("s", "10 20")
	})
}

func TestStoreIsReadOnlyWhenATimeHasCome(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		b := w.watch()
		s, _ := w.start()
		w.do(s, set, "s", `"every":"100s"`)
		w.do(s, set, "paused", `"every":"1s"`)
		w.do(s, pausing(true), "paused", "")
		w.until(30)
		for _, key := range []string{"schedule/s", "schedule/paused", changesKey} {
			b.readsOf(key)
		}
		w.until(290)
		checktest.Equal(t, "the reads",
			[]int{b.readsOf("schedule/s"), b.readsOf("schedule/paused"), b.readsOf(changesKey)}, []int{2, 0, 130})
		w.hasSent("s", "100 200")
	})
}

func TestHostWorksOnFewSchedulesOfAQueueAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		s, release := w.idle(), make(chan struct{})
		var sending atomic.Int32
		s.site.Send = func(context.Context, string, []drivers.Message) ([]drivers.Sent, error) {
			sending.Add(1)
			<-release
			return []drivers.Sent{{}}, nil
		}
		for i := range 40 {
			w.do(s, set, fmt.Sprint("s", i), `"every":"10s"`)
		}
		go s.serveStored(t.Context())
		w.until(12)
		checktest.Equal(t, "the sends while the broker hangs", sending.Load(), 32)
		close(release)
		w.until(13)
		checktest.Equal(t, "the sends afterwards", sending.Load(), 40)
	})
}

func texts(all []problems.Problem) (list []string) {
	for _, p := range all {
		list = append(list, fmt.Sprint(p.Queue, " ", p.Count, " ", p.Text))
	}
	return list
}

func TestFailingScheduleRestsLongerEachTime(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		s, log := w.idle(), &checktest.Log{}
		s.site.Log, s.broker = log.Logger(), "b"
		w.do(s, set, "s", `"every":"10s"`)
		w.until(10)
		sl := s.store.slots["s"]
		w.failure = errDown
		for n := 1; n <= 31; n++ {
			s.work(t.Context(), sl)
			checktest.Equal(t, "the rest", time.Until(sl.next), time.Duration(min(n, 30))*time.Second)
			checktest.Equal(t, "the problems", len(s.problems(nil)), min(n-1, 1))
		}
		checktest.Equal(t, "the warnings", strings.Count(log.String(), "could not send a scheduled message"), 1)
		checktest.Equal(t, "the problem", texts(s.problems(nil)),
			[]string{"q 1 schedules cannot send their messages: s: the store is down"})
		checktest.Equal(t, "the problems while the broker is away", s.problems(map[string]error{"b": errDown}), nil)
		w.failure = quota.ErrFull
		s.work(t.Context(), sl)
		checktest.Equal(t, "the problems of a customer's backlog", s.problems(nil), nil)
		w.failure = nil
		s.work(t.Context(), sl)
		checktest.Equal(t, "the slot after a success", []any{sl.failures, sl.failure, sl.next.UTC(), sl.last.UTC()},
			[]any{0, nil, w.second(20), w.second(10)})
	})
}

func TestHeldScheduleIsLookedAtRarely(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		s := w.idle()
		w.do(s, set, "s", `"every":"100s"`)
		s.site.Known = func(string) error { return drivers.ErrNotFound }
		for _, tc := range []struct {
			ofPlan    bool
			now, next int
			err       string
		}{{false, 0, 100, "<nil>"}, {false, 160, 190, "<nil>"}, {false, 161, 161, "this host has no queue q"}, {true, 161, 191, "<nil>"}} {
			e := w.entry("s")
			e.OfPlan = tc.ofPlan
			next, err := s.hold(e, w.second(tc.now))
			checktest.Equal(t, fmt.Sprintf("hold() with %+v", tc), fmt.Sprint(next.UTC(), err), fmt.Sprint(w.second(tc.next), " ", tc.err))
		}
	})
}

func TestFirstLookAtAnEntry(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.do(w.idle(), set, "s", `"every":"10s"`)
		now := w.second(5)
		for name, tc := range map[string]struct {
			change func(*entry)
			want   time.Time
		}{
			"a new one":        {func(*entry) {}, w.second(10)},
			"one that has run": {func(e *entry) { e.State.Last = w.second(10) }, w.second(20)},
			"a paused one":     {func(e *entry) { e.Paused = now }, time.Time{}},
			"one with a debt":  {func(e *entry) { e.Paused, e.Owed = now, []time.Time{w.second(1)} }, now},
			"a claimed one":    {func(e *entry) { e.State.Claim = &schedule.Claim{} }, now},
		} {
			e := w.entry("s")
			tc.change(e)
			checktest.Equal(t, "nextLook() of "+name, e.nextLook(now).UTC(), tc.want)
		}
	})
}

func TestWhichTimesAreMissed(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	for name, tc := range map[string]struct {
		claimed int64
		skip    bool
		claim   *schedule.Claim
		want    time.Time
	}{
		"no host has tried lately":  {939, false, nil, at(940)},
		"a host has sent lately":    {940, false, nil, at(500)},
		"the schedule may skip":     {990, true, nil, at(940)},
		"a recent time is claimed":  {990, false, &schedule.Claim{Due: at(950)}, at(940)},
		"an old time is still sent": {990, false, &schedule.Claim{Due: at(600)}, at(600).Add(-1)},
	} {
		e := entry{Claimed: at(tc.claimed), State: schedule.State{Last: at(500), Claim: tc.claim}, parsed: schedule.Schedule{Skip: tc.skip}}
		checktest.Equal(t, "missedUntil() if "+name, e.missedUntil(at(1000)), tc.want)
	}
}

func TestSchedulesAreNotSearchedUntilOneIsDue(t *testing.T) {
	now := time.Now()
	first, hidden := &slot{next: now.Add(10 * time.Second)}, &slot{next: now}
	s := &store{slots: map[string]*slot{"first": first, "later": {next: now.Add(time.Hour)}}}
	checktest.Equal(t, "takeDue()", s.takeDue(now), nil)
	s.slots["hidden"] = hidden // only a search can find it
	checktest.Equal(t, "takeDue() before the first time", s.takeDue(first.next.Add(-1)), nil)
	delete(s.slots, "hidden")
	checktest.Equal(t, "takeDue() at the first time", s.takeDue(first.next), []*slot{first})
}
