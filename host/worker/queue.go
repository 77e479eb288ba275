package worker

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/engine"
	"github.com/guesthand/guesthand/host/events"
	"github.com/guesthand/guesthand/host/internal/admit"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/cohort"
	"github.com/guesthand/guesthand/host/internal/kept"
	"github.com/guesthand/guesthand/host/internal/tree"
	"github.com/guesthand/guesthand/host/logkey"
	"github.com/guesthand/guesthand/host/metrics"
)

// queue is one queue's loop: a receiver, one goroutine for each slot, the leases of everything that was received,
// a waiting room, and a settler.
type queue struct {
	worker  *Worker
	name    string
	driver  drivers.Queue
	starts  drivers.StartRecorder // nil if the broker's delivery counts survive a crash of this process
	leases  *leases
	settle  *settler
	metrics *metrics.Queue
	// retention is the broker's. It is read once, since Info copies.
	retention time.Duration
	room      *admit.Room // has the messages that do not run yet
	marks     Marks
	cohorts   *cohort.Store // nil if the queue has no store
	kept      *kept.Store   // nil if no results are kept
	counters  *tree.Counters
	settings  atomic.Pointer[settings]
	// drainEnd is when runs are interrupted; nil until the queue stops.
	drainEnd atomic.Pointer[time.Time]
	// replyFailed is when a reply could last not be sent, in ticks.
	replyFailed atomic.Int64
	log         *slog.Logger
	meters      meters
}

func newQueue(w *Worker, c config.Queue, dq drivers.Queue, marks Marks) *queue {
	q := &queue{worker: w, name: c.Name, driver: dq, marks: marks, metrics: w.Metrics.Queue(c.Name),
		log: w.Logger.With(logkey.Queue, c.Name)}
	q.starts, _ = dq.(drivers.StartRecorder)
	info := dq.Info()
	q.retention = info.Retention
	q.leases = newLeases(dq, q.leaseLost, q.renewed)
	q.settle = newSettler(dq, q.leases, q.settled)
	q.settle.replace = q.replace
	if w.Cohorts != nil {
		q.cohorts = w.Cohorts(c.Name)
		q.settle.before = q.countMembers
	}
	if w.Kept != nil {
		q.kept = w.Kept(c.Name)
		q.settle.keep = q.keepEnds
	}
	q.counters = w.counters
	if w.Counters != nil {
		q.counters = w.Counters(c.Name)
	}
	q.openMeters(info.Lease)
	q.openRoom(c, info.Lease)
	return q
}

// config returns the queue's settings in force: a reload may change them.
func (q *queue) config() *config.Queue {
	all, s := q.worker.Config(), q.settings.Load()
	if s == nil || s.from != all {
		s = &settings{all, all.Queues[q.name]}
		q.settings.Store(s)
	}
	return &s.queue
}

// settings saves each message several lookups and copies. It is read-only.
type settings struct {
	from  *config.Config
	queue config.Queue
}

// run works until ctx ends, then drains.
func (q *queue) run(ctx context.Context) {
	// Leases are renewed until the last settlement.
	leaseCtx, endLeases := context.WithCancel(context.WithoutCancel(ctx))
	var renewing, working sync.WaitGroup
	renewing.Go(func() { q.leases.keep(leaseCtx) })
	working.Go(func() { q.receive(ctx) })
	working.Go(func() { q.room.Fetch(ctx) })
	for range q.config().Concurrency {
		working.Go(func() { q.work(ctx) })
	}
	<-ctx.Done()
	q.drain(&working)
	q.settle.close()
	endLeases()
	renewing.Wait()
}

// drain gives back what has not started, lets runs finish for the drain time, then interrupts them.
func (q *queue) drain(working *sync.WaitGroup) {
	end := time.Now().Add(q.worker.Config().Drain)
	q.settle.finishBy(end.Add(settleBudget))
	unstarted := q.room.Stop()
	q.drainEnd.Store(&end)
	held, _ := q.leases.snapshot()
	for _, d := range held {
		d.setDrainEnd(end)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for _, m := range unstarted {
			q.room.PutBack(m, 0)
		}
		working.Wait()
		q.room.Close()
	}()
	timer := time.NewTimer(time.Until(end))
	defer timer.Stop()
	select {
	case <-done:
		return
	case <-timer.C:
	}
	held, _ = q.leases.snapshot()
	for _, d := range held {
		d.stop(abi.Interrupted)
	}
	<-done
}

// receive fills the room until ctx ends.
func (q *queue) receive(ctx context.Context) {
	wait := time.Second
	for ctx.Err() == nil {
		if !q.mayReceive(ctx) {
			q.meters.asks.Store(false)
			continue
		}
		want := q.room.Want()
		if want == 0 {
			return
		}
		if q.worker.rooms.AwaitsSuspect() { // a suspect came while this queue waited for a slot
			continue
		}
		q.meters.asks.Store(true)
		ds, err := q.receiveUntilPaused(ctx, want)
		if len(ds) > 0 {
			q.meters.asks.Store(false)
			q.meters.receive.Succeeded()
			q.room.Add(ds)
		}
		switch {
		case err == nil:
			wait = time.Second
		case ctx.Err() != nil:
			return
		default:
			q.meters.receive.Failed(time.Now(), err.Error())
			q.log.Error("receive failed, trying again", logkey.Error, err)
			clock.Sleep(ctx, wait+rand.N(wait/2))
			wait = min(2*wait, 30*time.Second)
		}
	}
}

// receiveUntilPaused is the driver's Receive. On a queue that other programs read too, a pause ends it, because a message
// that the host puts back may stay out of their reach.
func (q *queue) receiveUntilPaused(ctx context.Context, want int) ([]*drivers.Delivery, error) {
	if q.config().Format == "" {
		return q.driver.Receive(ctx, want)
	}
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watcher.Go(func() {
		for clock.Sleep(ctx, resumeTick) {
			if q.worker.Pauses.left(q.name, q.config().Handler, time.Now()) > 0 {
				cancel()
			}
		}
	})
	ds, err := q.driver.Receive(ctx, want)
	if ctx.Err() != nil {
		return ds, nil
	}
	return ds, err
}

// resumeTick is how soon a paused queue notices that it was resumed.
const resumeTick = 200 * time.Millisecond

// mayReceive reports whether the queue may take messages now. If not, it first waits for a moment.
func (q *queue) mayReceive(ctx context.Context) bool {
	if q.worker.rooms.AwaitsSuspect() {
		clock.Sleep(ctx, 10*time.Millisecond)
		return false
	}
	job := q.config().Handler
	if d := q.worker.Pauses.left(q.name, job, time.Now()); d > 0 {
		clock.Sleep(ctx, min(d, resumeTick))
		return false
	}
	if job == "" {
		return true
	}
	// With a single handler that cannot run, leave the messages to other hosts.
	p, _ := q.worker.Plugins.Acquire(job)
	if p == nil {
		clock.Sleep(ctx, 100*time.Millisecond)
		return false
	}
	defer p.Release()
	if d := q.worker.rooms.Paused(p.Handler(), time.Now()); d > 0 {
		clock.Sleep(ctx, min(d, resumeTick))
		return false
	}
	return true
}

// work runs one message after another in one slot until the queue stops.
func (q *queue) work(ctx context.Context) {
	var call engine.Call
	slot := q.room.NewSlot()
	for m := slot.Next(); m != nil; m = slot.Next() {
		q.process(ctx, slot, deliveryOf(m), &call)
	}
}

// leaseLost is called by leases once for each lost delivery.
func (q *queue) leaseLost(d *drivers.Delivery) {
	q.metrics.LeaseLost.Inc()
	q.worker.Events.Emit(events.Event{Kind: events.LeaseLost, Queue: q.name, Job: q.route(d.Job), ID: d.ID,
		Attempt: d.Carry.Attempt()})
	q.log.Warn("lease lost", logkey.ID, d.ID, logkey.Job, d.Job, logkey.Attempt, d.Carry.Attempt())
}

// renewed is called after each batch of renewals.
func (q *queue) renewed(n, failed int, err error) {
	q.metrics.Renewed.Add(float64(n))
	if n > 0 {
		q.meters.renew.Succeeded()
	} else if failed > 0 {
		q.meters.renew.Note(time.Now(), err)
	}
	if failed > 0 {
		q.metrics.NotRenewed.Add(float64(failed))
		q.log.Warn("could not renew leases", logkey.Count, failed, logkey.Error, err)
	}
}
