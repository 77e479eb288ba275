package worker

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// lenient is a queue that renews everything, as brokers do that do not fence.
type lenient struct {
	broker
	caps  drivers.Caps
	asked map[string]int
}

func (l lenient) Info() drivers.Info { return drivers.Info{Lease: 30 * time.Second, Caps: l.caps} }

func (l lenient) Renew(_ context.Context, ds []*drivers.Delivery) []error {
	for _, d := range ds {
		l.asked[d.ID]++
	}
	return make([]error, len(ds))
}

// If a process was stopped for longer than its leases, the leases have ended. That holds even if the broker renews them,
// because it may have given the messages to other workers.
func TestLeaseThatRanOutIsNotRevived(t *testing.T) {
	for name, fenced := range map[string]bool{"fenced": true, "not fenced": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				q := lenient{caps: drivers.Caps{Renewable: true, Fenced: fenced}, asked: map[string]int{}}
				var lost []string
				l := newLeases(q, func(d *drivers.Delivery) { lost = append(lost, d.ID) }, func(int, int, error) {})
				hs := l.add([]*drivers.Delivery{
					{ID: "old", Received: time.Now().Add(-time.Minute)},
					{ID: "settling", Received: time.Now().Add(-time.Minute)},
					{ID: "new", Received: time.Now()}})
				hs[1].settling.Store(true)
				ctx, stop := context.WithCancel(t.Context())
				done := make(chan struct{})
				go func() { l.renewLoop(ctx); close(done) }()
				time.Sleep(time.Minute + time.Second)
				stop()
				<-done
				if old := hs[0].Lasts(time.Now()); old != fenced || len(lost) > 0 != !fenced || q.asked["old"] > 0 != fenced {
					t.Errorf("after its end, the lease lasts again: %t; lost %q and renewed %v, want it lost and not renewed", old, lost, q.asked)
				}
				if hs[1].Lasts(time.Now()) != fenced {
					t.Error("a lease that ended during a settlement was revived or reported as lost")
				}
				if !hs[2].Lasts(time.Now()) || q.asked["new"] != 6 {
					t.Errorf("the lease that never ended is lost or was not renewed; renewals: %v", q.asked)
				}
			})
		})
	}
}

// A lease that cannot be renewed is not asked for again, and ends by the local clock.
func TestLeaseThatCannotBeRenewedEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := lenient{asked: map[string]int{}}
		began, lost := time.Now(), time.Duration(0)
		l := newLeases(q, func(*drivers.Delivery) { lost = time.Since(began) }, nil)
		h := &l.add([]*drivers.Delivery{{ID: "1", Received: began}})[0]
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { l.renewLoop(ctx); close(done) }()
		time.Sleep(time.Minute)
		stop()
		<-done
		if lost != 30*time.Second || h.stopped != abi.LeaseLost || len(q.asked) > 0 {
			t.Errorf("lost after %s, stopped by %q, renewed %v", lost, h.stopped, q.asked)
		}
	})
}

// A lease ends in time even if the machine's clock is set back, or if the machine sleeps, which stops the process's own
// clock.
func TestLeaseEndsByEitherClock(t *testing.T) {
	now := time.Now()
	for name, change := range map[string]func(*leaseEnd){
		"set back": func(e *leaseEnd) { e.wall.Add(int64(time.Hour)) },
		"asleep":   func(e *leaseEnd) { e.monotonic.Add(int64(time.Hour)) },
	} {
		var e leaseEnd
		e.set(now.Add(time.Minute))
		change(&e)
		if e.passed(now) || !e.passed(now.Add(time.Minute)) {
			t.Errorf("%s: passed at once %t, after its time %t", name, e.passed(now), e.passed(now.Add(time.Minute)))
		}
	}
}

// silent is a queue whose broker does not answer renewals.
type silent struct{ lenient }

func (s silent) Renew(ctx context.Context, ds []*drivers.Delivery) []error {
	s.lenient.Renew(ctx, ds)
	<-ctx.Done()
	return slices.Repeat([]error{ctx.Err()}, len(ds))
}

// However many messages a host holds, their runs stop when the broker may give them to another host.
func TestManyLeasesEndInTime(t *testing.T) {
	for _, fenced := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			q := silent{lenient{caps: drivers.Caps{Renewable: true, Fenced: fenced}, asked: map[string]int{}}}
			began, lost, last := time.Now(), 0, time.Duration(0)
			l := newLeases(q, func(*drivers.Delivery) {
				lost++
				last = time.Since(began)
			}, func(int, int, error) {})
			received := make([]*drivers.Delivery, 4*renewBatch)
			for i := range received {
				received[i] = &drivers.Delivery{ID: "any", Received: began}
			}
			l.add(received)
			ctx, stop := context.WithTimeout(t.Context(), 5*time.Minute)
			defer stop()
			l.renewLoop(ctx)
			if lost != len(received) || last != 30*time.Second {
				t.Errorf("fenced %t: %d leases of 30s were lost, the last one after %s", fenced, lost, last)
			}
			if n := q.asked["any"]; n != 2*renewBatch {
				t.Errorf("fenced %t: asked for %d renewals, want only two batches", fenced, n)
			}
		})
	}
}
