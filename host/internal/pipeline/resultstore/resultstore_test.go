package resultstore_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

const (
	keep    = time.Hour
	maximum = 2 << 20
)

// store is a bucket that counts its reads, and that can be away.
type store struct {
	drivers.Bucket
	away atomic.Bool
	gets atomic.Int64
	// largest is the size of the largest value that it takes, if it is not 0.
	largest int
	// turn is held for slow by each write, if slow is not 0.
	turn chan struct{}
	slow atomic.Int64
	// large, if it is not nil, holds up each write of over 64 KiB until it is closed.
	large chan struct{}
}

var errAway = errors.New("the store is away")

func (s *store) Get(ctx context.Context, key []byte) ([]byte, error) {
	if s.gets.Add(1); s.away.Load() {
		return nil, errAway
	}
	return s.Bucket.Get(ctx, key)
}

func (s *store) Put(ctx context.Context, key, value []byte, ttl time.Duration) error {
	if s.away.Load() {
		return errAway
	}
	if slow := time.Duration(s.slow.Load()); slow > 0 {
		s.turn <- struct{}{}
		defer func() { <-s.turn }()
		select {
		case <-time.After(slow):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if s.large != nil && len(value) > 64<<10 {
		<-s.large
	}
	if s.largest > 0 && len(value) > s.largest {
		return drivers.ErrTooLarge
	}
	return s.Bucket.Put(ctx, key, value, ttl)
}

func newStore(t *testing.T) *store {
	d, err := memdriver.Open(t.Context(), memdriver.Options{})
	check(t, err)
	t.Cleanup(func() { check(t, d.Close(context.Background())) })
	b, err := d.OpenBucket(t.Context(), resultstore.BucketOptions(maximum))
	check(t, err)
	return &store{Bucket: b, turn: make(chan struct{}, 1)}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// host is a running Store.
type host struct {
	*resultstore.Store
	t     *testing.T
	stop  func()
	log   *checktest.Log
	board *fill.Board
}

// start starts a host with its data in dir. shared may be nil.
func start(t *testing.T, dir string, shared *store, change ...func(*resultstore.Options)) host {
	log, board := &checktest.Log{}, &fill.Board{}
	o := resultstore.Options{Keep: keep, Max: maximum, File: resultstore.NewFile(filepath.Join(dir, "results.db"), maximum, true), Broker: "b",
		Logger: log.Logger(), Gauge: board.Add(fill.Store{Place: "b"})}
	o.File.Gauge = board.Add(fill.Store{})
	if shared != nil {
		o.Bucket, o.Existing = shared, shared
	}
	for _, c := range change {
		c(&o)
	}
	s := resultstore.New(o)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx) })
	stop := sync.OnceFunc(func() {
		cancel()
		running.Wait()
		s.Close()
		check(t, o.File.Close())
	})
	t.Cleanup(stop)
	synctest.Wait()
	return host{s, t, stop, log, board}
}

// inBothPlaces runs a test with the file alone, and with a store.
func inBothPlaces(t *testing.T, test func(t *testing.T, shared *store)) {
	t.Run("file", func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, nil) }) })
	t.Run("store", func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, newStore(t)) }) })
}

func ref(ticket string) resultstore.Ref {
	return resultstore.Ref{Queue: "q", Job: "job", ID: "7", Ticket: ticket}
}

func (h host) finish(r resultstore.Ref, result []byte) {
	h.Keep([]resultstore.End{{Ref: r, Row: ledger.Row{ID: r.ID, Settlement: ledger.Acked, Result: result}}})
	h.Settled(r)
}

func (h host) end(r resultstore.Ref) *resultstore.End {
	h.t.Helper()
	end, err := h.End(h.t.Context(), r)
	check(h.t, err)
	return end
}

func (h host) wantResult(r resultstore.Ref, want []byte) {
	h.t.Helper()
	if end := h.end(r); end == nil || end.Lost || !bytes.Equal(end.Row.Result, want) {
		h.t.Fatalf("End(%v) = %.200v, want a result of %d bytes", r, fmt.Sprint(end), len(want))
	}
}

// send stamps a message, and notes it as the broker has answered.
func (h host) send(m drivers.Message, answer drivers.Sent) drivers.Sent {
	h.t.Helper()
	m, err := resultstore.Stamp(m)
	check(h.t, err)
	sent := []drivers.Sent{answer}
	h.Sent(h.t.Context(), "q", []drivers.Message{m}, sent, time.Now())
	return sent[0]
}

func TestResultsOutlastTheHostUntilTheyExpire(t *testing.T) {
	inBothPlaces(t, func(t *testing.T, shared *store) {
		dir := t.TempDir()
		h := start(t, dir, shared)
		results := map[string][]byte{"empty": nil, "lines": []byte("a\n\xff\n"), "parts": bytes.Repeat([]byte("0123456"), 50_000)}
		for ticket, result := range results {
			h.finish(ref(ticket), result)
		}
		h.finish(ref("huge"), make([]byte, maximum/2))
		h.stop()

		h = start(t, dir, shared)
		for ticket, result := range results {
			h.wantResult(ref(ticket), result)
		}
		if end := h.end(ref("huge")); end == nil || !end.Lost {
			t.Errorf("End(huge) = %v, want an end whose result is lost", end)
		}
		otherJob := ref("lines")
		otherJob.Job = "other"
		if end := h.end(otherJob); end != nil {
			t.Errorf("End() of another job with the same ticket = %v, want nil", end)
		}
		time.Sleep(keep + 2*time.Second)
		if end := h.end(ref("lines")); end != nil {
			t.Errorf("End() after the time to keep it = %v, want nil", end)
		}
	})
}

// The oldest results make room, also those of a host that has stopped.
func TestFullStoreDropsTheOldest(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it only repeats one call until a store is large")
	}
	for _, size := range []int{10, 20_000, 300_000} {
		t.Run(strconv.Itoa(size), func(t *testing.T) {
			inBothPlaces(t, func(t *testing.T, shared *store) {
				dir, result := t.TempDir(), make([]byte, size)
				n := 3 * maximum / (size + 400)
				h := start(t, dir, shared)
				for i := range n {
					if i%(n/4) == 0 {
						h.stop()
						h = start(t, dir, shared)
					}
					h.finish(ref(strconv.Itoa(i)), result)
					time.Sleep(5 * time.Millisecond)
				}
				if end := h.end(ref("0")); end != nil && !end.Lost {
					t.Errorf("the first of %d results is still kept", n)
				}
				if shared != nil { // it must not have gone to the file
					h = start(t, t.TempDir(), shared)
				}
				for i := n - n/8; i < n; i++ {
					h.wantResult(ref(strconv.Itoa(i)), result)
				}
			})
		})
	}
}

func TestDroppingSparesWhatWasWrittenAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := start(t, t.TempDir(), newStore(t))
		h.finish(ref("again"), []byte("first"))
		for i := range 25 {
			time.Sleep(time.Second)
			if i == 15 {
				h.finish(ref("again"), []byte("second"))
			}
			h.finish(ref(strconv.Itoa(i)), make([]byte, 100_000))
		}
		if h.end(ref("0")) != nil {
			t.Fatal("nothing was dropped")
		}
		h.wantResult(ref("again"), []byte("second"))
	})
}

func TestEndIsHiddenUntilItIsSettled(t *testing.T) {
	inBothPlaces(t, func(t *testing.T, shared *store) {
		h := start(t, t.TempDir(), shared)
		h.Keep([]resultstore.End{{Ref: ref("a")}})
		if end := h.end(ref("a")); end != nil {
			t.Errorf("End() before Settled = %v, want nil", end)
		}
		h.Settled(ref("a"))
		h.wantResult(ref("a"), nil)
	})
}

func TestWaitersAreWokenByOtherHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := newStore(t)
		waiting, running := start(t, t.TempDir(), shared), start(t, t.TempDir(), shared)
		const n = 1000
		var waiters sync.WaitGroup
		for i := range n {
			waiters.Go(func() {
				r := ref(strconv.Itoa(i))
				pause, stop := waiting.Watch(r)
				defer stop()
				for waiting.end(r) == nil {
					pause(t.Context())
				}
			})
		}
		time.Sleep(time.Second)
		before := shared.gets.Load()
		time.Sleep(2 * time.Second)
		if reads := shared.gets.Load() - before; reads > 30 {
			t.Errorf("%d waiters read the store %d times in 2 s, want at most 30", n, reads)
		}
		began := time.Now()
		for i := range n {
			running.finish(ref(strconv.Itoa(i)), nil)
		}
		running.stop()
		if waiters.Wait(); time.Since(began) > 500*time.Millisecond {
			t.Errorf("the waiters returned %s after the ends, want at most 500ms", time.Since(began))
		}
	})
}

func TestResultsReachAStoreThatWasAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared, dir := newStore(t), t.TempDir()
		h, other := start(t, dir, shared), start(t, t.TempDir(), shared)
		shared.away.Store(true)
		h.finish(ref("a"), []byte("tea"))
		h.wantResult(ref("a"), []byte("tea"))
		h.stop()
		h = start(t, dir, shared)
		h.finish(ref("b"), []byte("cake"))
		shared.away.Store(false)
		time.Sleep(5 * time.Second)
		other.wantResult(ref("a"), []byte("tea"))
		other.wantResult(ref("b"), []byte("cake"))
		h.finish(ref("c"), []byte("milk"))
		other.wantResult(ref("c"), []byte("milk"))

		shared.away.Store(true) // this time the host keeps running
		h.finish(ref("d"), []byte("salt"))
		shared.away.Store(false)
		time.Sleep(5 * time.Second)
		other.wantResult(ref("d"), []byte("salt"))
	})
}

// The store can take only a few entries in the time of one write. Meanwhile nothing waits for it, and the host reports it.
func TestResultsReachASlowStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := newStore(t)
		h, other := start(t, t.TempDir(), shared), start(t, t.TempDir(), shared)
		shared.away.Store(true)
		for i := range 100 {
			h.finish(ref(strconv.Itoa(i)), []byte("tea"))
		}
		shared.slow.Store(int64(400 * time.Millisecond))
		shared.away.Store(false)
		time.Sleep(2500 * time.Millisecond) // the host is in the middle of a copy
		began := time.Now()
		h.finish(ref("0"), []byte("cake"))
		if waited := time.Since(began); waited > 0 {
			t.Errorf("a result has waited %s for the copy of earlier ones", waited)
		}
		if outage := h.Outage(); outage == nil || !outage.Since.Before(began) {
			t.Errorf("Outage() = %v, want one from before %s", outage, began)
		}
		time.Sleep(10 * time.Minute)
		other.wantResult(ref("0"), []byte("cake"))
		other.wantResult(ref("99"), []byte("tea"))
		if outage := h.Outage(); outage != nil {
			t.Errorf("Outage() = %v after the store has all results, want nil", outage)
		}
	})
}

// A NATS server with a small max_payload refuses large values permanently. That must not keep later results from the store.
func TestStoreRefusesALargeValue(t *testing.T) {
	for _, size := range []int{100_000, 300_000} {
		t.Run(strconv.Itoa(size), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				shared := newStore(t)
				shared.largest = 64 << 10
				h, other := start(t, t.TempDir(), shared), start(t, t.TempDir(), shared)
				h.finish(ref("large"), make([]byte, size))
				h.finish(ref("small"), []byte("tea"))
				other.wantResult(ref("small"), []byte("tea"))
				if end := other.end(ref("large")); end == nil || !end.Lost {
					t.Errorf("End(large) = %.200v, want an end whose result is lost", fmt.Sprint(end))
				}
			})
		})
	}
}

func TestDamagedFileIsReplaced(t *testing.T) {
	for name, from := range map[string]int{"header": 0, "tables": 4096} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dir := t.TempDir()
				h := start(t, dir, nil)
				h.finish(ref("a"), []byte("tea"))
				h.stop()
				path := filepath.Join(dir, "results.db")
				content, err := os.ReadFile(path)
				check(t, err)
				copy(content[from:], bytes.Repeat([]byte("?"), len(content)))
				check(t, os.WriteFile(path, content, 0o600))

				h = start(t, dir, nil)
				h.finish(ref("b"), []byte("cake"))
				h.wantResult(ref("b"), []byte("cake"))
			})
		})
	}
}

func TestErasureDeletesADamagedFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "results.db")
	check(t, os.WriteFile(path, bytes.Repeat([]byte("?"), 8192), 0o600))
	f := resultstore.NewFile(path, maximum, true)
	for _, dryRun := range []bool{true, false} {
		_, err := f.Erase(t.Context(), resultstore.Erasure{DryRun: dryRun})
		check(t, err)
		if _, err := os.Stat(path); (err == nil) != dryRun {
			t.Errorf("with DryRun %v, a look at the file has the error %v; want the file only after a dry run", dryRun, err)
		}
	}
	check(t, f.Close())
}

func TestLabelsLeadToTheLatestSend(t *testing.T) {
	inBothPlaces(t, func(t *testing.T, shared *store) {
		h := start(t, t.TempDir(), shared)
		h.send(drivers.Message{ID: "7", Job: "a"}, drivers.Sent{})
		a := h.send(drivers.Message{ID: "7", Job: "a", Key: "k"}, drivers.Sent{})
		b := h.send(drivers.Message{Job: "b", Headers: drivers.Header{"ce-id": {"7"}}}, drivers.Sent{})
		h.send(drivers.Message{ID: "7", Job: "b"}, drivers.Sent{Err: errAway})
		none := h.send(drivers.Message{ID: "7", Job: "b", Headers: drivers.Header{abi.HeaderResult: {"none"}}}, drivers.Sent{})
		if a.Ticket == "" || a.Ticket == b.Ticket || none.Ticket != "" {
			t.Fatalf("the tickets are %q, %q and %q, want two different ones and none", a.Ticket, b.Ticket, none.Ticket)
		}
		for _, named := range []string{"", "7"} {
			duplicate := h.send(drivers.Message{ID: "8", Job: "a", Key: "k"}, drivers.Sent{ID: named, Duplicate: true})
			if duplicate.ID != "7" || duplicate.Ticket != a.Ticket {
				t.Errorf("a duplicate of message %q is %+v, want the id 7 and the ticket %s", named, duplicate, a.Ticket)
			}
		}
		if foreign := h.send(drivers.Message{Job: "a", Key: "k"}, drivers.Sent{ID: "9", Duplicate: true}); foreign.Ticket != "" {
			t.Errorf("a duplicate of another producer's message is %+v, want no ticket", foreign)
		}
		for job, want := range map[string]string{"": b.Ticket, "a": a.Ticket, "b": b.Ticket} {
			if l, err := h.Latest(t.Context(), "q", job, "7"); err != nil || l == nil || l.Ticket != want {
				t.Errorf("Latest(job %q) = %+v, %v, want the ticket %s", job, l, err, want)
			}
		}
		if l, err := h.Latest(t.Context(), "q", "c", "7"); l != nil || err != nil {
			t.Errorf("Latest(job c) = %+v, %v, want nil", l, err)
		}
	})
}

func TestStampRefusesAnUnknownWish(t *testing.T) {
	_, err := resultstore.Stamp(drivers.Message{Headers: drivers.Header{abi.HeaderResult: {"false"}}})
	if !errors.Is(err, drivers.ErrInvalid) {
		t.Errorf("Stamp() = %v, want ErrInvalid", err)
	}
}

func TestDelayedSendsLeaveRoomForResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared := newStore(t)
		h := start(t, t.TempDir(), shared)
		for range 5000 { // more than the bucket has keys
			h.send(drivers.Message{Job: "job", NotBefore: time.Now().Add(100 * keep)}, drivers.Sent{})
			time.Sleep(time.Millisecond)
		}
		time.Sleep(2 * keep)
		const n = 1500
		for i := range n {
			h.finish(ref(strconv.Itoa(i)), nil)
			time.Sleep(time.Millisecond)
		}
		other := start(t, t.TempDir(), shared)
		for i := range n {
			other.wantResult(ref(strconv.Itoa(i)), nil)
		}
	})
}
