package limit_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/store/limit"
)

const (
	lease      = 10 * time.Second
	maxEntries = 5000 // of the bucket
)

// fleet is a broker with the hosts that use it.
type fleet struct {
	*testing.T
	broker *memdriver.Driver
	// at counts the runs of each group, as the server would that all handlers call.
	mu      sync.Mutex
	at      map[string]int
	maximum map[string]int
}

func newFleet(t *testing.T) *fleet {
	d, err := memdriver.Open(t.Context(), memdriver.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close(context.Background()) })
	return &fleet{T: t, broker: d, at: map[string]int{}, maximum: map[string]int{}}
}

func (f *fleet) count(group string, n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.at[group] += n
	f.maximum[group] = max(f.maximum[group], f.at[group])
}

// host is one host. After kill it does nothing any more.
type host struct {
	*fleet
	*limit.Limiter
	ctx      context.Context
	kill     context.CancelFunc
	requests atomic.Int64
	away     atomic.Bool   // the bucket cannot be reached
	distance time.Duration // added to each request
	bucket   interface {
		drivers.Bucket
		drivers.Replacer
	}
}

var errAway = errors.New("no answer")

func (f *fleet) host(name string) *host {
	b, err := f.broker.OpenBucket(f.Context(), drivers.BucketOptions{Name: "limits", MaxKeys: maxEntries})
	if err != nil {
		f.Fatal(err)
	}
	h := &host{fleet: f}
	h.bucket = b.(interface {
		drivers.Bucket
		drivers.Replacer
	})
	h.ctx, h.kill = context.WithCancel(f.Context())
	h.Limiter = limit.New(limit.Options{Bucket: h, Host: name, Lease: lease, Logger: slog.New(slog.DiscardHandler)})
	return h
}

// start starts the host. The function ends it in order.
func (h *host) start() (stop func()) {
	ctx, cancel := context.WithCancel(h.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		h.Run(ctx)
	}()
	stop = func() { cancel(); <-done }
	h.Cleanup(stop)
	return stop
}

// reach takes as long as a request to a broker.
func (h *host) reach(ctx context.Context) error {
	h.requests.Add(1)
	time.Sleep(h.distance + time.Duration(rand.N(2000))*time.Microsecond)
	if h.ctx.Err() != nil || h.away.Load() {
		return errAway
	}
	return ctx.Err()
}

func (h *host) Get(ctx context.Context, key []byte) ([]byte, error) {
	if err := h.reach(ctx); err != nil {
		return nil, err
	}
	return h.bucket.Get(ctx, key)
}

func (h *host) Create(ctx context.Context, key, value []byte, ttl time.Duration) error {
	if err := h.reach(ctx); err != nil {
		return err
	}
	return h.bucket.Create(ctx, key, value, ttl)
}

func (h *host) Replace(ctx context.Context, key, old, value []byte, ttl time.Duration) error {
	if err := h.reach(ctx); err != nil {
		return err
	}
	return h.bucket.Replace(ctx, key, old, value, ttl)
}

func (h *host) Delete(ctx context.Context, key []byte) error {
	if err := h.reach(ctx); err != nil {
		return err
	}
	return h.bucket.Delete(ctx, key)
}

func message(tenant string) *drivers.Delivery {
	return &drivers.Delivery{Headers: drivers.Header{"Tenant": {tenant}}, EnqueuedAt: time.Now()}
}

var byTenant = limit.Key("header:Tenant")

// run runs one message of a tenant as soon as the limits allow it. It returns false if the host died or had to stop the run.
func (h *host) run(limits []limit.Limit, tenant string, takes time.Duration) bool {
	running, stop := context.WithCancel(h.ctx)
	defer stop()
	c := h.Claim("job", limits, message(tenant), stop)
	for {
		full, ok := c.Enter(h.ctx)
		if ok {
			break
		}
		if !c.Wait(h.ctx, full) {
			c.Quit()
			return false
		}
	}
	defer c.Leave()
	h.count(tenant, 1)
	h.count("all", 1)
	defer h.count(tenant, -1)
	defer h.count("all", -1)
	select {
	case <-time.After(takes):
		return true
	case <-running.Done():
		return false
	}
}

// No limit is exceeded while hosts are killed, and their slots come back.
func TestKilledHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		limits := []limit.Limit{{Running: 2, Key: byTenant}, {Running: 5}}
		var left atomic.Int64
		left.Store(3000)
		var working sync.WaitGroup
		work := func(h *host) {
			h.start()
			for i := range 8 {
				working.Go(func() {
					for h.ctx.Err() == nil && left.Load() > 0 {
						if h.run(limits, fmt.Sprint("tenant ", i%4), 20*time.Millisecond) {
							left.Add(-1)
						}
					}
				})
			}
		}
		hosts := []*host{f.host("0"), f.host("1"), f.host("2")}
		for _, h := range hosts {
			work(h)
		}
		for i := 3; i < 13; i++ {
			time.Sleep(time.Second)
			hosts[0].kill()
			hosts = append(hosts[1:], f.host(fmt.Sprint(i)))
			work(hosts[2])
		}
		working.Wait()
		for group, n := range f.maximum {
			if want := map[bool]int{true: 5, false: 2}[group == "all"]; n != want {
				t.Errorf("at most %d messages of %s ran at once, want %d", n, group, want)
			}
		}
	})
}

// A host that cannot reach the bucket stops its runs before another host gets their slots.
func TestLostLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		limits := []limit.Limit{{Running: 1, Key: byTenant}}
		a, b := f.host("a"), f.host("b")
		a.start()
		b.start()
		stopped := make(chan bool)
		go func() { stopped <- !a.run(limits, "x", time.Hour) }()
		time.Sleep(30 * time.Second) // a run may take longer than a lease
		a.away.Store(true)
		began := time.Now()
		if !b.run(limits, "x", time.Second) || time.Since(began) > 2*lease {
			t.Errorf("the slot came back after %s", time.Since(began))
		}
		if !<-stopped || f.maximum["x"] != 1 {
			t.Errorf("%d ran at once", f.maximum["x"])
		}
		a.away.Store(false)
		if !a.run(limits, "x", time.Second) {
			t.Error("the host does not work again")
		}
	})
}

// Over any time, no more messages start than the rate says, and hardly fewer.
func TestRate(t *testing.T) {
	for _, one := range []limit.Limit{
		{Starts: 100, Per: time.Minute}, {Starts: 500, Per: time.Second}, {Starts: 3, Per: time.Second, Key: byTenant},
	} {
		t.Run(one.Name(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				var starts atomic.Int64
				var working sync.WaitGroup
				for i := range 3 {
					h := f.host(fmt.Sprint(i))
					h.ctx = ctx
					h.start()
					for range 10 {
						working.Go(func() {
							for h.run([]limit.Limit{one}, "x", time.Millisecond) {
								starts.Add(1)
							}
						})
					}
				}
				working.Wait()
				want := float64(one.Starts) * time.Minute.Seconds() / one.Per.Seconds()
				burst := max(1, float64(one.Starts)/one.Per.Seconds()/10)
				if n := float64(starts.Load()); n > want+burst+1 || n < 0.9*want {
					t.Errorf("%v started in a minute, want %v", n, want)
				}
			})
		})
	}
}

// The messages of a group start in the order in which they were sent.
func TestOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		h := f.host("a")
		h.start()
		limits := []limit.Limit{{Running: 1, Key: byTenant}}
		var mu sync.Mutex
		var order []int
		var working sync.WaitGroup
		for i := range 50 {
			time.Sleep(time.Millisecond)
			working.Go(func() {
				h.run(limits, "x", 10*time.Millisecond)
				mu.Lock()
				defer mu.Unlock()
				order = append(order, i)
			})
		}
		working.Wait()
		if len(order) != 50 || !slices.IsSorted(order) {
			t.Errorf("order %v", order)
		}
	})
}

// A busy group costs few requests, and an idle host none. Many groups leave nothing behind.
func TestRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		h := f.host("a")
		stop := h.start()
		limits := []limit.Limit{{Running: 4, Key: byTenant}}
		var working sync.WaitGroup
		for range 8 {
			working.Go(func() {
				for range 500 {
					h.run(limits, "x", 20*time.Millisecond)
				}
			})
		}
		working.Wait()
		if n := h.requests.Load(); n > 100 {
			t.Errorf("%d requests for 4000 runs", n)
		}
		for i := range 2000 {
			h.run(limits, fmt.Sprint(i), 0)
		}
		if n := h.requests.Load(); n > 7000 {
			t.Errorf("%d requests for 2000 groups", n)
		}
		time.Sleep(time.Minute)
		before := h.requests.Load()
		time.Sleep(time.Hour)
		if n := h.requests.Load() - before; n > 0 {
			t.Errorf("%d requests while idle", n)
		}
		stop()
	})
}

// A host that always has work shares its slots with another one.
func TestBusyHostShares(t *testing.T) {
	for _, slots := range []int{1, 6} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t)
			busy, other := f.host("busy"), f.host("other")
			busy.start()
			other.start()
			limits := []limit.Limit{{Running: slots}}
			end := time.Now().Add(time.Minute)
			var working sync.WaitGroup
			for range 10 {
				working.Go(func() {
					for time.Now().Before(end) {
						busy.run(limits, "x", 100*time.Millisecond)
					}
				})
			}
			time.Sleep(10 * time.Second)
			began := time.Now()
			other.run(limits, "y", time.Second)
			if took := time.Since(began); took > 8*time.Second {
				t.Errorf("with %d slots, the message of the other host took %s", slots, took)
			}
			working.Wait()
			if f.maximum["all"] != slots {
				t.Errorf("%d runs at once, want %d", f.maximum["all"], slots)
			}
		})
	}
}

// Groups that are used once leave nothing behind, neither in the host nor in the bucket, which has a quota here.
func TestManyGroups(t *testing.T) {
	groups := 4000
	if os.Getenv("GUESTHAND_FLEET_SOAK") != "" {
		groups = 1_000_000
	}
	synctest.Test(t, func(t *testing.T) {
		h := newFleet(t).host("a")
		h.start()
		limits := []limit.Limit{{Running: 5, Key: byTenant}, {Starts: 100, Per: time.Minute, Key: byTenant}}
		for i := range groups {
			c := h.Claim("job", limits, message(fmt.Sprint(i)), func() {})
			if _, ok := c.Enter(t.Context()); !ok {
				t.Fatalf("no room for group %d", i)
			}
			c.Leave()
		}
		if n := h.Groups(); n > maxEntries {
			t.Errorf("the host remembers %d groups", n)
		}
	})
}

// A host returns the slots of new groups as fast as its runs take them, even if the broker is far away.
func TestManyGroupsOfADistantBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFleet(t).host("a")
		h.distance = 40 * time.Millisecond
		h.start()
		var working sync.WaitGroup
		for i := range 4000 {
			time.Sleep(time.Millisecond)
			working.Go(func() { h.run([]limit.Limit{{Running: 5, Key: byTenant}}, fmt.Sprint(i), 0) })
		}
		if n := h.Groups(); n > 2300 {
			t.Errorf("the host remembers %d groups", n)
		}
		working.Wait()
	})
}

// Runs that start one after the other get many slots with few requests. The spare ones go to other hosts.
func TestGrowingGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		enter := func(h *host, n int) {
			h.start()
			for i := range n {
				if _, ok := h.Claim("job", []limit.Limit{{Running: 1000}}, message("x"), func() {}).Enter(t.Context()); !ok {
					t.Fatalf("no room for run %d of %d", i, n)
				}
			}
			if requests := h.requests.Load(); requests > 50 {
				t.Errorf("%d requests for %d slots", requests, n)
			}
		}
		enter(f.host("a"), 800)
		time.Sleep(time.Second)
		enter(f.host("b"), 200)
	})
}

// A message that asks again is not told that it waits behind itself.
func TestOthersThatWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFleet(t).host("a")
		limits := []limit.Limit{{Running: 1}}
		first, second := h.Claim("job", limits, message("x"), nil), h.Claim("job", limits, message("x"), nil)
		first.Wait(t.Context(), 0)
		if own, other := first.Group(0).Waiting, second.Group(0).Waiting; own != 0 || other != 1 {
			t.Errorf("the message in the line sees %d others, and a new one %d", own, other)
		}
		first.Quit()
	})
}

// A message that waits for a slot does not use up the starts of its rate.
func TestRateBehindFullSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFleet(t).host("a")
		h.start()
		limits := []limit.Limit{{Starts: 1, Per: time.Hour, Key: byTenant}, {Running: 1}}
		began := time.Now()
		var working sync.WaitGroup
		for _, tenant := range []string{"x", "y", "z"} {
			working.Go(func() { h.run(limits, tenant, 3*time.Second) })
		}
		working.Wait()
		if took := time.Since(began); took > 15*time.Second {
			t.Errorf("three runs of 3 s took %s", took)
		}
	})
}

// A customer that has used up its own rate waits for that, and not in the line of the whole job.
func TestOwnRateIsBlamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFleet(t).host("a")
		h.start()
		limits := []limit.Limit{{Starts: 10, Per: time.Minute, Key: byTenant}, {Starts: 1, Per: time.Second}}
		h.run(limits, "x", time.Millisecond)
		c := h.Claim("job", limits, message("x"), func() {})
		if full, ok := c.Enter(t.Context()); ok || c.Group(full).Limit != limits[0] {
			t.Errorf("entered: %v, waits for %+v", ok, c.Group(full))
		}
	})
}
