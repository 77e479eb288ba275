// Package deadquota is the feature that shares the room for dead letters among customers.
//
// A broker drops the oldest letters of a full queue. So with plans, the broker gets a higher bound, and the hosts keep dead.max
// themselves: they drop the oldest letters of the largest holder. New letters wait while the hosts are behind with that.
// Each host reads the letters once, at the latest when they may have reached half of a bound. If the broker's bound cannot be raised, as
// after a reload that has added the first plan, the hosts lower their own by the same margin, but by at most a quarter.
//
// A customer's letters also have a bound of their own in bytes (shares.go). Its default spares the letters from before it existed
// (upgrade.go).
package deadquota

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/chans"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/features/quota"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/store/fill"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/problems"
)

// Feature describes the rooms. It must be opened before brokerwatch, which completes the description of their gauges.
var Feature = feature.Feature{Open: open}

const (
	// lookEvery is the time between two looks at a queue in which messages die slowly.
	lookEvery = time.Second
	// idleLook is the time between two looks without a death. A host may have been killed before it made room, or a restore may have
	// brought letters back.
	idleLook = 30 * time.Second
	// admitTime is how long a batch of settlements waits for room. Then its dead letters step aside, and come again later.
	admitTime = 250 * time.Millisecond
)

type rooms struct {
	site    *feature.Site
	byQueue map[string]*room
	started time.Time
}

func open(_ context.Context, s *feature.Site) (feature.Part, error) {
	c := s.Config()
	if s.Host == nil || !c.Store.Handlers { // plans need the store, but a reload can add the first one
		return feature.Part{}, nil
	}
	rs := &rooms{site: s, byQueue: map[string]*room{}, started: time.Now()}
	waiting := func(plan string) int64 { return feature.Of[quota.Quota](s.Parts).Bound(plan) } // that feature is opened later
	for name, q := range c.Queues {
		if c.Brokers[q.Broker].Kind.Values {
			rs.byQueue[name] = newRoom(q.DeadMax, s.Stores.Add(fill.Store{Name: "dead letters", Place: name}),
				func(l drivers.DeadLetter) string {
					current := s.Config().Queues[name]
					return s.Owners.Of(current.Route(l.Job), l.Enqueued)
				})
			rs.byQueue[name].shares = &shares{site: s, queue: name, waiting: waiting, lost: map[origin]*loss{}}
		}
	}
	return feature.Part{Stages: []stage.Stage{{Place: stage.First, BeforeSettle: rs.admit, Settled: rs.settled}}, Run: rs.run,
		Problems: rs.problems}, nil
}

func (rs *rooms) problems(map[string]error) (all []problems.Problem) {
	for _, r := range rs.byQueue {
		all = append(all, r.shares.problems()...)
	}
	return all
}

// of returns the room in which an attempt's message is to become a dead letter, or nil.
func (rs *rooms) of(a *stage.Attempt) *room {
	if a.Decision().Verdict != drivers.Dead || len(rs.site.Config().Plans) == 0 {
		return nil
	}
	return rs.byQueue[a.Queue.Name]
}

var errNoRoom = errors.New("the dead letter waits until older ones have made room")

func (rs *rooms) admit(finishing []*stage.Attempt, deadline time.Time) (errs []error) {
	var patience time.Time
	for i, a := range finishing {
		r := rs.of(a)
		if r == nil {
			continue
		}
		if patience.IsZero() {
			patience = time.Now().Add(min(admitTime, time.Until(deadline)/2))
		}
		if r.admit(sizeOf(drivers.DeadLetter{Headers: a.Delivery.Headers, Payload: a.Delivery.Payload}), patience) {
			continue
		}
		if errs == nil {
			errs = make([]error, len(finishing))
		}
		errs[i] = errNoRoom
	}
	return errs
}

func (rs *rooms) settled(a *stage.Attempt) {
	if !a.Finished {
		return
	}
	if r := rs.of(a); r != nil {
		chans.Ring(r.died)
	}
}

func (rs *rooms) run(ctx context.Context) error {
	var running sync.WaitGroup
	for name, r := range rs.byQueue {
		running.Go(func() {
			for clock.Sleep(ctx, idleLook) {
				if len(rs.site.Config().Plans) > 0 {
					chans.Ring(r.died)
				}
			}
		})
		running.Go(func() {
			for r.await(ctx) {
				if err := rs.look(ctx, name, r); err != nil && ctx.Err() == nil {
					rs.site.Log.Warn("could not make room for dead letters; the broker may drop the oldest of any customer",
						logkey.Queue, name, logkey.Error, err)
					r.allow(amount{letters: unbounded, bytes: unbounded}) // no dead letter waits for a call that fails
					clock.Sleep(ctx, 10*lookEvery)
				}
			}
		})
	}
	running.Wait()
	return nil
}

func (rs *rooms) look(ctx context.Context, name string, r *room) error {
	q, err := rs.site.Queue(ctx, name)
	if err != nil {
		return err
	}
	letters, ok := q.(queue)
	if !ok || !q.Info().Caps.BrowseDead {
		r.allow(amount{letters: unbounded, bytes: unbounded})
		return nil
	}
	rs.learnUpgrade(ctx, name, r.shares)
	return r.look(ctx, letters)
}

// learnUpgrade sets shares.upgrade. The store may be at another broker, whose outage must not stop the work for the other bounds.
func (rs *rooms) learnUpgrade(ctx context.Context, queue string, sh *shares) {
	if !sh.upgrade.IsZero() || time.Since(sh.asked) < idleLook {
		return
	}
	var err error
	store := rs.site.Bucket(rs.site.Config().BucketBroker(queue), drivers.BucketOptions{Name: membership.Bucket})
	sh.upgrade, err = upgradeOf(ctx, store, rs.started)
	if err != nil && sh.asked.IsZero() && ctx.Err() == nil {
		rs.site.Log.Warn("the default bound on a customer's dead letters waits for the store", logkey.Queue, queue, logkey.Error, err)
	}
	sh.asked = time.Now()
}
