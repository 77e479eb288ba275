package worker

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/clock"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/config/events"
	"github.com/guesthand/guesthand/host/internal/pipeline/admit"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
)

// queue handles the messages of one queue. It has a goroutine that receives, and one goroutine for each slot. Its other parts
// renew the leases, hold the messages that may not run yet, and send the settlements.
type queue struct {
	stage.Queue // the part that stages see
	worker      *Worker
	driver      drivers.Queue
	starts      drivers.StartRecorder // nil if the broker's delivery counts survive a crash of this process
	leases      *leases
	room        *admit.Room // has the messages whose runs have not begun
	settler     *settler
	metrics     *metrics.Queue
	meters      meters
	backlogs    backlogs
	marks       Marks
	cached      atomic.Pointer[cachedSettings]
	// drainEnd is the time at which runs will be interrupted. It is nil until the queue stops.
	drainEnd atomic.Pointer[time.Time]
	// replyFailed is the last time at which a reply could not be sent, in clock.Ticks.
	replyFailed atomic.Int64
}

func newQueue(w *Worker, c config.Queue, driver drivers.Queue, marks Marks) *queue {
	q := &queue{worker: w, driver: driver, marks: marks, metrics: w.Metrics.Queue(c.Name)}
	q.starts, _ = driver.(drivers.StartRecorder)
	q.leases = newLeases(driver, q.leaseLost, q.renewed)
	q.settler = newSettler(driver, q.leases, settleHooks{before: q.beforeSettle, refused: q.retryRefused, done: q.settled})
	q.Queue = stage.Queue{Host: &w.host, Name: c.Name, Config: q.settings, Info: driver.Info(), Send: metered{driver, q}.Send,
		Log: w.Logger.With(logkey.Queue, c.Name), Deadline: q.settler.deadline,
		Warn: func(key, text string, args ...any) { w.warnings.warn(q.Log, key, text, args...) }}
	q.Control, _ = driver.(drivers.TaskControl)
	q.openMeters()
	q.openRoom(c)
	q.openBacklogs()
	return q
}

// settings returns the queue's settings in force. A reload may change them.
func (q *queue) settings() *config.Queue {
	all := q.worker.Config()
	cached := q.cached.Load()
	if cached == nil || cached.from != all {
		cached = &cachedSettings{all, all.Queues[q.Name]}
		q.cached.Store(cached)
	}
	return &cached.queue
}

// cachedSettings has a queue's settings from one configuration, so that messages need not look them up and copy them. It is read-only.
type cachedSettings struct {
	from  *config.Config
	queue config.Queue
}

// run handles messages until ctx ends, and then drains the queue.
func (q *queue) run(ctx context.Context) {
	// Leases are renewed until the last settlement.
	leaseCtx, endLeases := context.WithCancel(context.WithoutCancel(ctx))
	var renewing, working sync.WaitGroup
	renewing.Go(func() { q.leases.renewLoop(leaseCtx) })
	working.Go(func() { q.receive(ctx) })
	working.Go(func() { q.room.Fetch(ctx) })
	working.Go(func() { q.room.Wake(ctx, q.driver) })
	working.Go(func() { q.watchBacklog(ctx) })
	for range q.Config().Concurrency {
		working.Go(func() { q.work(ctx) })
	}
	<-ctx.Done()
	q.drain(&working)
	q.settler.close()
	endLeases()
	renewing.Wait()
}

// drain puts back the messages whose runs have not begun. It lets runs finish for the configured drain time, and then interrupts
// the remaining runs.
func (q *queue) drain(working *sync.WaitGroup) {
	end := time.Now().Add(q.worker.Config().Drain)
	q.settler.finishBy(end.Add(settleBudget))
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

// receive moves messages from the broker to the waiting room until ctx ends.
func (q *queue) receive(ctx context.Context) {
	wait := time.Second
	for ctx.Err() == nil {
		if !q.mayReceive(ctx) {
			q.meters.receiving.Store(false)
			continue
		}
		want := q.room.Want()
		if want == 0 {
			return
		}
		if q.worker.rooms.AwaitsSuspect() { // a suspected poison message arrived while this queue waited for a free slot
			continue
		}
		want, answered := q.room.Ask(ctx, want)
		if want == 0 {
			q.meters.receiving.Store(false)
			continue
		}
		q.meters.receiving.Store(true)
		ds, err := q.receiveUntilPaused(ctx, want)
		if len(ds) > 0 {
			q.meters.receiving.Store(false)
			q.meters.receive.Succeeded()
			q.backlogs.noteBatch(len(ds) == want)
			q.room.SetJobs(ds)
			if marks, ok := q.marks.(claimer); ok {
				marks.Received(q.Name, ds)
			}
			q.room.Add(ds)
		}
		answered()
		switch {
		case err == nil:
			wait = time.Second
		case ctx.Err() != nil:
			return
		default:
			q.meters.receive.Failed(time.Now(), err.Error())
			q.Log.Error("receive failed, trying again", logkey.Error, err)
			clock.Sleep(ctx, wait+rand.N(wait/2))
			wait = min(2*wait, 30*time.Second)
		}
	}
}

// receiveUntilPaused calls the driver's Receive. If other programs read the queue too, a pause of the queue cancels that call.
// Otherwise the host would receive a message and put it back, and the other programs might not be able to get it afterwards.
func (q *queue) receiveUntilPaused(ctx context.Context, want int) ([]*drivers.Delivery, error) {
	if q.Config().Format == "" {
		return q.driver.Receive(ctx, want)
	}
	var watcher sync.WaitGroup
	defer watcher.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	watcher.Go(func() {
		for clock.Sleep(ctx, resumeTick) {
			if q.worker.Pauses.left(q.Name, q.Config().Handler, time.Now()) > 0 {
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

// mayReceive reports whether the queue may take messages now. It waits for a moment before it returns false.
func (q *queue) mayReceive(ctx context.Context) bool {
	if q.worker.rooms.AwaitsSuspect() {
		clock.Sleep(ctx, 10*time.Millisecond)
		return false
	}
	job := q.Config().Handler
	if d := q.worker.Pauses.left(q.Name, job, time.Now()); d > 0 {
		clock.Sleep(ctx, min(d, resumeTick))
		return false
	}
	if job == "" {
		return true
	}
	// If the queue's only handler cannot run here, this host leaves the messages to other hosts.
	p, _ := q.worker.Plugins.Acquire(job)
	if p == nil {
		_, _ = q.worker.Plugins.Demand(job) // only an idle handler has an error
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

// leaseLost is called once for each delivery whose lease has ended before its settlement.
func (q *queue) leaseLost(d *drivers.Delivery) {
	q.metrics.LeaseLost.Inc()
	q.worker.Events.Emit(events.Event{Kind: events.LeaseLost, Queue: q.Name, Job: q.route(d.Job), ID: d.ID,
		Attempt: d.Carry.Attempt()})
	q.Log.Warn("lease lost", logkey.ID, d.ID, logkey.Job, d.Job, logkey.Attempt, d.Carry.Attempt())
}

// renewed is called after each batch of renewals, with the numbers of renewed and of unanswered leases.
func (q *queue) renewed(n, failed int, err error) {
	q.metrics.Renewed.Add(float64(n))
	if n > 0 {
		q.meters.renew.Succeeded()
	} else if failed > 0 {
		q.meters.renew.Note(time.Now(), err)
	}
	if failed > 0 {
		q.metrics.NotRenewed.Add(float64(failed))
		q.Log.Warn("could not renew leases", logkey.Count, failed, logkey.Error, err)
	}
}
