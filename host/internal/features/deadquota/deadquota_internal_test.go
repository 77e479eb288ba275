package deadquota

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/ownership"
	"github.com/guesthand/guesthand/host/internal/features/quota"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
)

func TestGateLetsOnlyItsAmountPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate()
		for allowed, want := range map[amount]int{{3, 100}: 3, {10, 20}: 2, {10, 21}: 3} {
			g.allow(allowed)
			passed := 0
			for range 5 {
				if g.admit(10, time.Now()) {
					passed++
				}
			}
			checktest.Equal(t, fmt.Sprintf("the letters of 10 bytes that pass with %+v", allowed), passed, want)
		}
		began := time.Now()
		time.AfterFunc(time.Second, func() { g.allow(amount{1, 1}) })
		checktest.Equal(t, "a letter that waits, and its wait", []any{g.admit(1, began.Add(time.Minute)), time.Since(began)},
			[]any{true, time.Second})
		checktest.Equal(t, "the next one", []any{g.admit(1, began.Add(time.Minute)), time.Since(began)}, []any{false, time.Minute})
	})
}

func TestWhenALookIsDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, began := newGate(), time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		await := func() []any { return []any{g.await(ctx), time.Since(began)} }
		chans.Ring(g.needed)
		checktest.Equal(t, "await() while a letter waits", await(), []any{true, time.Duration(0)})
		chans.Ring(g.died)
		time.AfterFunc(time.Second/2, func() { chans.Ring(g.died) })
		checktest.Equal(t, "await() after a death", await(), []any{true, time.Second})
		checktest.Equal(t, "await() after the second death", await(), []any{true, 2 * time.Second})
		checktest.Equal(t, "await() without a death", await(), []any{false, time.Minute})
	})
}

// rig is the feature on a host with plans, whose queue "q" keeps 100 dead letters. The job "eve" belongs to a customer.
type rig struct {
	*stagetest.Site
	site *feature.Site
	part feature.Part
}

func newRig(t *testing.T, q drivers.Queue) *rig {
	r := &rig{Site: stagetest.New(t, "", "dead = { max = 100 }")}
	r.Config.Store.Handlers, r.Config.Plans = true, map[string]config.Plan{"basic": {}}
	r.site = &feature.Site{Config: r.Host.Config, Log: r.Log.Logger(), Host: &feature.Host{},
		Owners: func(job string) ownership.Owner {
			return ownership.Owner{Customer: map[string]string{"eve": "eve"}[job]}
		},
		Bucket: func(string, drivers.BucketOptions) feature.Bucket { return emptyStore{} },
		Queue: func(context.Context, string) (drivers.Queue, error) {
			return q, map[bool]error{true: errDown}[q == nil]
		}}
	r.site.Parts = feature.Parts{checktest.Must(quota.Feature.Open(t.Context(), &feature.Site{Config: r.Host.Config}))(t)}
	r.part = checktest.Must(open(t.Context(), r.site))(t)
	return r
}

// emptyStore takes each new value, and keeps none.
type emptyStore struct{ feature.Bucket }

func (emptyStore) Get(context.Context, []byte) ([]byte, error) { return nil, drivers.ErrNotFound }

func (emptyStore) Create(context.Context, []byte, []byte, time.Duration) error { return nil }

func (r *rig) run() {
	var running sync.WaitGroup
	running.Go(func() {
		if err := r.part.Run(r.T.Context()); err != nil {
			r.T.Error(err)
		}
	})
	r.T.Cleanup(running.Wait)
}

func (r *rig) ended(end stage.End) *stage.Attempt {
	a := r.Attempt(drivers.Delivery{})
	a.SetEnd(end)
	return a
}

// admit returns the errors for a success and two dead letters, and how long they have waited.
func (r *rig) admit(within time.Duration) string {
	began, letter := time.Now(), r.ended(stage.DeadLetter("why"))
	errs := r.part.Stages[0].BeforeSettle([]*stage.Attempt{r.ended(stage.Success()), letter, letter}, began.Add(within))
	return fmt.Sprint(errs, time.Since(began))
}

func TestDeadLettersStepAsideWithoutRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, refused := newRig(t, nil), fmt.Sprint([]error{nil, errNoRoom, errNoRoom})
		checktest.Equal(t, "the batch", r.admit(time.Minute), refused+" 250ms")
		checktest.Equal(t, "a batch with little time", r.admit(100*time.Millisecond), refused+" 50ms")
		r.Config.Plans = nil
		checktest.Equal(t, "a batch without plans", r.admit(time.Minute), "[] 0s")
	})
}

func TestNoLetterWaitsForARoomThatCannotBeKept(t *testing.T) {
	for _, tc := range []struct {
		queue drivers.Queue
		log   string
	}{{nil, "could not make room for dead letters"}, {struct{ drivers.Queue }{}, ""}, {unsized{dead: 200, bound: 200}, ""}} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, tc.queue)
			r.run()
			checktest.Equal(t, "the batch", r.admit(time.Minute), "[] 0s")
			synctest.Wait()
			r.Log.Expect(t, tc.log)
			letter := r.ended(stage.DeadLetter("why"))
			letter.Finished = true
			r.part.Stages[0].Settled(letter)
			time.Sleep(10 * time.Second)
			r.Log.Expect(t, "")
			time.Sleep(2 * time.Second)
			r.Log.Expect(t, tc.log)
		})
	}
}

func TestHostMakesRoomASecondAfterADeath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFaulty(t, 110)
		b.letters[0].Job = "own"
		r := newRig(t, b)
		r.run()
		for _, tc := range []struct {
			end      stage.End
			finished bool
			left     int
		}{{stage.Success(), true, 109}, {stage.DeadLetter("why"), false, 109}, {stage.DeadLetter("why"), true, 99}} {
			a := r.ended(tc.end)
			a.Finished = tc.finished
			r.part.Stages[0].Settled(a)
			time.Sleep(time.Second)
			synctest.Wait()
			b.want("eve", tc.left, tc.left)
			b.want("own", 1, 1)
		}
		r.Log.Expect(t, "")
	})
}

func TestRoomsNeedAHostWithHandlersInTheStore(t *testing.T) {
	r := newRig(t, nil)
	r.Config.Store.Handlers = false
	checktest.Equal(t, "the part without handlers in the store", checktest.Must(open(t.Context(), r.site))(t), feature.Part{})
	r.Config.Store.Handlers, r.site.Host = true, nil
	checktest.Equal(t, "the part of a command", checktest.Must(open(t.Context(), r.site))(t), feature.Part{})
}

func TestHostMakesTheRoomThatAKilledHostHasNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFaulty(t, 110)
		newRig(t, b).run()
		time.Sleep(idleLook + lookEvery)
		synctest.Wait()
		b.want("eve", 100, 100)
	})
}
